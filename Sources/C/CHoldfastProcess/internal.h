// SPDX-License-Identifier: Apache-2.0
#pragma once
#include "CHoldfastProcess.h"
#include <stdatomic.h>
#include <sys/syscall.h>

// Headers before Linux 5.9 lack the number, which is the same on x86-64 and arm64. Older kernels answer ENOSYS.
#ifndef SYS_close_range
#define SYS_close_range 436
#endif

/// How holdfast found its signals: what its children get back.
struct hf_inherited {
    int known;
    sigset_t mask;
    struct sigaction pipe;
    struct sigaction child;
    int *descriptors;  // those above stderr that a command gets, in ascending order
    int descriptor_count;
};
extern struct hf_inherited hf_inherited;
/// Lets exec close every descriptor that holdfast was not started with. Async-signal-safe.
void hf_close_own_on_exec(void);
/// Shows another command line in `ps`, and to `pkill -f`, from now on. Async-signal-safe.
void hf_rename_process(const char *name);

enum { HF_HANDLED_COUNT = 9 };
/// The signals that holdfast takes.
extern const int hf_handled[HF_HANDLED_COUNT];

/// What holdfast tells the guard; the value is a signal.
enum hf_order {
    HF_ORDER_WAKE = 0,  ///< the deadline came nearer
    HF_ORDER_SEND,      ///< to everything that belongs to the command
    HF_ORDER_PASS,      ///< holdfast got it: the command's group gets it unless it has it already
};

/// From the guard to holdfast (an event) or back (an order).
struct hf_message {
    int32_t kind;
    int32_t value;
};

/// In memory that holdfast and the guard share.
struct hf_shared {
    _Atomic int64_t deadline;
    _Atomic int64_t witnessed[HF_SIGNAL_COUNT];  // when the witness got a signal last
};

struct hf_plan {
    char *const *argv;
    char *const *environment;
    int output;
    int joins_job;  // whether the command stays in holdfast's process group
};

/// Room for all processes of the machine; NULL when there is none.
struct hf_process *hf_process_table(void);
void hf_free_process_table(struct hf_process *table);
/// Reads the living processes below `root` into a table; see hf_select_below(). Returns how many there are.
int hf_read_below(struct hf_process *table, pid_t root, pid_t session, pid_t leader);
/// Reads a file of /proc/PID. Returns its length, or -1.
ssize_t hf_read_proc(pid_t pid, const char *name, char *text, size_t size);
int hf_is_stopped(pid_t pid);
/// The signals that a process has not taken yet: bit n - 1 for signal n.
uint64_t hf_pending_signals(pid_t pid);

/// The guard's main function. Calls only what is safe after a fork of a process with threads.
_Noreturn void hf_guard_main(const struct hf_plan *plan, struct hf_shared *shared, int control);
