// SPDX-License-Identifier: Apache-2.0
// In zookeeper.h, THREADED reveals the synchronous calls and hides the event loop's; no struct depends on it.
#ifndef THREADED
#define THREADED 1
#endif
#include <fcntl.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>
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

// The library has no function that returns its socket or leaves a server. A handle begins with a pointer to a zsock_t,
// which the public header describes. ZooKeeperClientVersion refuses the versions for which nobody has checked that.

/// Returns the descriptor of a handle's socket, or -1. The library's thread can close it at any time.
static inline int hf_zk_socket(zhandle_t *handle) {
    zsock_t *socket = *(zsock_t **)handle;
    return __atomic_load_n(&socket->sock, __ATOMIC_SEQ_CST);
}

/// Has the connection of a handle close when another program is started.
static inline void hf_zk_close_socket_on_exec(zhandle_t *handle) { fcntl(hf_zk_socket(handle), F_SETFD, FD_CLOEXEC); }

/// Shuts the socket of a handle down. The library takes that for a lost connection, and keeps the session.
static inline void hf_zk_shut_socket_down(zhandle_t *handle) {
    int number = hf_zk_socket(handle);
    int copy = fcntl(number, F_DUPFD_CLOEXEC, 0);
    if (copy < 0) return;
    // If the library has closed its socket meanwhile, the number may have become that of another one.
    if (hf_zk_socket(handle) == number) shutdown(copy, SHUT_RDWR);
    close(copy);
}
