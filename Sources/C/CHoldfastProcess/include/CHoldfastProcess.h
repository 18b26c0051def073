// SPDX-License-Identifier: Apache-2.0
//
// Process control for the `holdfast` command: signals, and a child under guard.
//
// The child of `holdfast run` must not outlive the lock. It therefore gets a guard: a process of its own, forked without
// exec, that is the child's parent and runs nothing but the loop in guard.c. The guard kills the command
//   - when holdfast dies, however it dies: the guard's socket then reads as closed;
//   - when the deadline in shared memory passes, even if holdfast is stopped or stuck by then;
//   - when holdfast asks for it.
// If the guard itself is killed, the kernel kills the child (PR_SET_PDEATHSIG) and holdfast kills the rest.
//
// On a terminal the command stays in holdfast's process group, as it would under flock: terminal, pipelines, Ctrl-C and
// Ctrl-Z then work by themselves, and the guard finds the command's processes by their parents. Elsewhere the command has
// a process group of its own.
//
// Not covered: daemons, that is processes whose parent ended after they had left the session; holdfast and guard killed
// in one instant (the child dies then too, its own children live); a command that changes its user id, which only root
// may stop (holdfast is told: HF_CHILD_REFUSED).
#pragma once
#include <signal.h>
#include <stdint.h>
#include <stddef.h>
#include <sys/types.h>
#include "HoldfastJob.h"

/// What is said about a child, in order: one `started` or `execFailed`, any number of `stopped`, one `ended`.
enum hf_child_event {
    HF_CHILD_STARTED = 1,    ///< value: the pid
    HF_CHILD_EXEC_FAILED,    ///< value: errno of exec; the last event
    HF_CHILD_STOPPED,        ///< it is stopped, and holdfast is not; value: the pid
    HF_CHILD_EXITED,         ///< value: the exit code; the last event
    HF_CHILD_SIGNALED,       ///< value: the signal that ended it; the last event
    HF_CHILD_DEADLINE,       ///< the guard killed the command since the deadline passed; the end follows
    HF_CHILD_GUARD_LOST,     ///< the guard was killed; the command was killed too; the last event
    HF_CHILD_REFUSED,        ///< value: a process of the command that this user may not signal
};

typedef void (*hf_signal_callback)(int signal, void *context);
typedef void (*hf_child_callback)(int event, int value, void *context);

/// Remembers how signals were found, for children. Call first in main.
void hf_signals_prepare(void);
/// Takes the signals that holdfast handles: a thread of its own calls `callback` for each, for as long as the process
/// lives. Signals that were ignored stay ignored. Returns 0 or an errno.
int hf_signals_start(hf_signal_callback callback, void *context);
/// Ends the process by this signal, as if it had never been handled.
_Noreturn void hf_signals_die(int signal);
/// Stops the process as Ctrl-Z does, and returns when it is continued; at once when there is nobody who would do that.
void hf_signals_stop(void);
/// Whether Ctrl-Z stops this process: a shell above it controls its job.
int hf_is_job(void);

struct hf_child;
/// Starts a command under guard.
///
/// `argv` and `environment` end in NULL and are copied by the fork. `output` replaces the child's stdout unless it is -1.
/// With `joins_job`, the command stays in holdfast's process group if there is a terminal; otherwise it gets a group of
/// its own. `deadline` is on CLOCK_BOOTTIME in nanoseconds; INT64_MAX for none. `callback` is called on a thread of its
/// own. Returns NULL and sets errno on failure.
struct hf_child *hf_child_start(char *const argv[], char *const environment[], int output, int joins_job,
                                int64_t deadline, hf_child_callback callback, void *context);
/// Moves the deadline; one in the past kills the command now, by the guard or, if that is stopped, from here. Any thread.
void hf_child_set_deadline(struct hf_child *child, int64_t deadline);
/// Sends a signal to all processes of the command. Any thread.
void hf_child_signal(struct hf_child *child, int signal);
/// Passes on a signal that this process got, unless the command got it too. Any thread.
void hf_child_pass(struct hf_child *child, int signal);
/// Frees the handle, after the last event was delivered.
void hf_child_free(struct hf_child *child);

/// Whether this process has a terminal.
int hf_has_terminal(void);
/// Stops this process since the command has stopped; returns when it is continued. Does nothing unless the two are the
/// foreground job of a shell: nobody would continue it.
void hf_stop_with(pid_t command);
/// CLOCK_BOOTTIME in nanoseconds: the clock of all deadlines here.
int64_t hf_boot_time(void);
/// CPU time that this process has used so far, in nanoseconds.
int64_t hf_cpu_time(void);
/// The process' environment.
char *const *hf_environment(void);
