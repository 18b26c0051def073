// SPDX-License-Identifier: Apache-2.0
//
// The guard's decisions, without I/O: which signals it passes on, and which processes belong to the command.
#pragma once
#include <stdint.h>
#include <sys/types.h>

enum { HF_SIGNAL_COUNT = 65 };

/// Signals that holdfast got and that the command may need, too.
///
/// Ctrl-C, `kill %1`, timeout and systemd signal every process of a job or a unit: the command has its own then, and
/// must not get another from holdfast. `kill PID` hits holdfast alone. So a signal waits for a moment, in which it turns
/// out whether a witness beside the command got it as well; what comes twice within that moment counts as one.
struct hf_passing {
    int64_t since[HF_SIGNAL_COUNT];  ///< when holdfast got it; 0 for none
};

/// What to do about a signal whose moment is over.
struct hf_verdict {
    int number;   ///< the signal; 0 when none is due
    int reached;  ///< whether the command got it by itself
};

/// holdfast got a signal.
void hf_passing_received(struct hf_passing *passing, int number, int64_t now);
/// When the next signal is due; INT64_MAX for never.
int64_t hf_passing_next(const struct hf_passing *passing);
/// Takes the first signal that is due. `witnessed` says when the witness got each signal last.
struct hf_verdict hf_passing_take(struct hf_passing *passing, int64_t now, const int64_t *witnessed);

struct hf_process {
    pid_t pid, parent, group, session;
    int is_daemon;  ///< it, or one above it, has left the session and the command behind
};

/// Moves the processes below `root` to the front of a table of processes and says which are daemons: those that were
/// handed to `root` by the end of their parent and have a session of their own, and all below them. The `leader` is none.
/// Returns how many there are.
int hf_select_below(struct hf_process *table, int count, pid_t root, pid_t session, pid_t leader);
