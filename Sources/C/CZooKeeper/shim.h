// SPDX-License-Identifier: Apache-2.0
// In zookeeper.h, THREADED reveals the synchronous calls and hides the event loop's; no struct depends on it.
#ifndef THREADED
#define THREADED 1
#endif
#include <fcntl.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <zookeeper/zookeeper.h>

// Swift 6 refuses the mutable globals of the header.
static inline const struct ACL_vector *hf_zk_acl_open(void) { return &ZOO_OPEN_ACL_UNSAFE; }
static inline const struct ACL_vector *hf_zk_acl_creator(void) { return &ZOO_CREATOR_ALL_ACL; }

// The library (3.8) opens its pipe and its connections without close-on-exec: programs that this process starts would
// inherit them, and could write into the session.

#define HF_ZK_DESCRIPTORS 4096

/// Notes which of the first descriptors are in use: one byte for each.
static inline void hf_zk_note_descriptors(unsigned char *used) {
    for (int fd = 0; fd < HF_ZK_DESCRIPTORS; fd++) used[fd] = fcntl(fd, F_GETFD) >= 0;
}

/// Has pipes that were opened since then close when another program is started.
static inline void hf_zk_close_new_pipes(const unsigned char *used) {
    for (int fd = 3; fd < HF_ZK_DESCRIPTORS; fd++) {
        struct stat info;
        if (!used[fd] && fcntl(fd, F_GETFD) == 0 && fstat(fd, &info) == 0 && S_ISFIFO(info.st_mode)) {
            fcntl(fd, F_SETFD, FD_CLOEXEC);
        }
    }
}

/// Has connections to a port close when another program is started.
static inline void hf_zk_close_connections(int port) {
    for (int fd = 3; fd < HF_ZK_DESCRIPTORS; fd++) {
        struct sockaddr_storage peer;
        socklen_t length = sizeof peer;
        if (fcntl(fd, F_GETFD) != 0 || getpeername(fd, (struct sockaddr *)&peer, &length) != 0) continue;
        int found = -1;
        if (peer.ss_family == AF_INET) found = ntohs(((struct sockaddr_in *)&peer)->sin_port);
        if (peer.ss_family == AF_INET6) found = ntohs(((struct sockaddr_in6 *)&peer)->sin6_port);
        if (found == port) fcntl(fd, F_SETFD, FD_CLOEXEC);
    }
}
