// SPDX-License-Identifier: Apache-2.0
//
// holdfast's side of a guarded child.
#define _GNU_SOURCE
#include "internal.h"
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

struct hf_child {
    struct hf_shared *shared;
    int control;
    int wake;  // an eventfd: the deadline came nearer
    pid_t guard;
    int joins_job;          // whether the command is in this process' group
    _Atomic pid_t command;  // 0 before it runs and after the last event; also the number of its group if it has its own
    hf_child_callback callback;
    void *context;
};

static int is_last(int kind) {
    return kind == HF_CHILD_EXITED || kind == HF_CHILD_SIGNALED || kind == HF_CHILD_EXEC_FAILED;
}

/// How long after the deadline the guard may still be at it before this process kills the group itself.
static const int64_t guard_grace = 50 * 1000 * 1000;

/// Kills the command from here, since its guard does not.
///
/// `root` is the process that its orphans are handed to: the guard, or this process when the guard is gone.
static void kill_command(const struct hf_child *child, pid_t command, pid_t root) {
    if (command <= 0) return;
    // This process has other children, too, unless it is there for one command in a job.
    if (child->joins_job || root != getpid()) {
        struct hf_process *table = hf_process_table();
        int count = hf_read_below(table, root, getsid(0), command);
        for (int i = 0; i < count; i++) {
            if (!table[i].is_daemon) kill(table[i].pid, SIGKILL);
        }
        if (count == 0 && root != getpid()) kill(command, SIGKILL);
        hf_free_process_table(table);
    }
    if (!child->joins_job) kill(-command, SIGKILL);
}

/// Waits for the guard to say something. When the deadline passes and it says nothing, it may be stopped: kill the command
/// from here. Its number is still its own then, since only the guard can reap it.
static void wait_for_guard(struct hf_child *child) {
    struct pollfd waits[2] = {{child->control, POLLIN, 0}, {child->wake, POLLIN, 0}};
    for (;;) {
        int64_t deadline = atomic_load(&child->shared->deadline);
        int timeout = -1;
        if (deadline != INT64_MAX) {
            int64_t left = (deadline + guard_grace - hf_boot_time()) / 1000000 + 1;
            timeout = left < 20 ? 20 : left > 60 * 1000 ? 60 * 1000 : (int)left;
        }
        if (poll(waits, 2, timeout) < 0 && errno != EINTR) return;
        if (waits[0].revents) return;
        uint64_t count;
        if (waits[1].revents && read(child->wake, &count, sizeof count) < 0) continue;
        deadline = atomic_load(&child->shared->deadline);
        if (deadline == INT64_MAX || hf_boot_time() <= deadline + guard_grace) continue;
        kill_command(child, atomic_load(&child->command), child->guard);
    }
}

static void *relay(void *argument) {
    struct hf_child *child = argument;
    struct hf_message message;
    struct hf_message last = {HF_CHILD_GUARD_LOST, SIGKILL};
    for (;;) {
        wait_for_guard(child);
        ssize_t count = recv(child->control, &message, sizeof message, 0);
        // A guard that ends before it has read all that it was sent resets the connection. That is told once, and before
        // what the guard had said, which is still there: its last word is how the command ended.
        if (count < 0 && (errno == EINTR || errno == ECONNRESET)) continue;
        if (count != sizeof message) break;
        if (message.kind == HF_CHILD_STARTED) atomic_store(&child->command, message.value);
        if (is_last(message.kind)) {
            last = message;
            break;
        }
        child->callback(message.kind, message.value, child->context);
    }
    pid_t command = atomic_exchange(&child->command, 0);
    if (last.kind == HF_CHILD_GUARD_LOST) kill_command(child, command, getpid());
    while (waitpid(child->guard, NULL, 0) < 0 && errno == EINTR) {}
    child->callback(last.kind, last.value, child->context);
    return NULL;
}

/// Forks the guard. Returns 0 or an errno.
static int fork_guard(struct hf_child *child, const struct hf_plan *plan) {
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) return errno;
    child->control = pair[0];
    // The guard starts with all signals blocked: a handler of ours must not run in it.
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    child->guard = fork();
    if (child->guard == 0) {
        close(pair[0]);
        hf_guard_main(plan, child->shared, pair[1]);
    }
    int problem = child->guard < 0 ? errno : 0;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    close(pair[1]);
    if (problem != 0) close(pair[0]);
    return problem;
}

static void discard(struct hf_child *child) {
    if (child->wake >= 0) close(child->wake);
    if (child->shared != MAP_FAILED) munmap(child->shared, sizeof *child->shared);
    free(child);
}

struct hf_child *hf_child_start(char *const argv[], char *const environment[], int output, int joins_job,
                                int64_t deadline, hf_child_callback callback, void *context) {
    struct hf_child *child = calloc(1, sizeof *child);
    if (child == NULL) return NULL;
    child->callback = callback;
    child->context = context;
    child->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    child->shared = mmap(NULL, sizeof *child->shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (child->shared == MAP_FAILED || child->wake < 0) {
        discard(child);
        return NULL;
    }
    atomic_store(&child->shared->deadline, deadline);
    child->joins_job = joins_job && hf_has_terminal();
    // When the guard is killed, the command's processes are handed to us: nothing else tells them from the rest of the job.
    if (child->joins_job) prctl(PR_SET_CHILD_SUBREAPER, 1);
    struct hf_plan plan = {argv, environment, output, child->joins_job};
    int problem = fork_guard(child, &plan);
    pthread_t thread;
    if (problem == 0 && (problem = pthread_create(&thread, NULL, relay, child)) != 0) {
        close(child->control);  // the guard kills what it started
        while (waitpid(child->guard, NULL, 0) < 0 && errno == EINTR) {}
    }
    if (problem != 0) {
        discard(child);
        errno = problem;
        return NULL;
    }
    pthread_detach(thread);
    return child;
}

static void order(const struct hf_child *child, enum hf_order kind, int value) {
    struct hf_message message = {(int32_t)kind, value};
    send(child->control, &message, sizeof message, MSG_NOSIGNAL | MSG_DONTWAIT);
}

void hf_child_set_deadline(struct hf_child *child, int64_t deadline) {
    if (atomic_exchange(&child->shared->deadline, deadline) <= deadline) return;
    uint64_t one = 1;
    ssize_t ignored = write(child->wake, &one, sizeof one);
    (void)ignored;
    order(child, HF_ORDER_WAKE, 0);
}

void hf_child_signal(struct hf_child *child, int number) { order(child, HF_ORDER_SEND, number); }

void hf_child_pass(struct hf_child *child, int number) { order(child, HF_ORDER_PASS, number); }

void hf_child_free(struct hf_child *child) {
    close(child->control);
    discard(child);
}
