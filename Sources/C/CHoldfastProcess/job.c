// SPDX-License-Identifier: Apache-2.0
#include "HoldfastJob.h"

/// How long a signal waits for the witness. Whoever signals several processes does so within microseconds, unless the
/// scheduler interrupts him.
static const int64_t passing_window = 50 * 1000 * 1000;

void hf_passing_received(struct hf_passing *passing, int number, int64_t now) {
    if (number < 1 || number >= HF_SIGNAL_COUNT || passing->since[number] != 0) return;
    passing->since[number] = now;
}

int64_t hf_passing_next(const struct hf_passing *passing) {
    int64_t next = INT64_MAX;
    for (int number = 1; number < HF_SIGNAL_COUNT; number++) {
        int64_t since = passing->since[number];
        if (since != 0 && since + passing_window < next) next = since + passing_window;
    }
    return next;
}

struct hf_verdict hf_passing_take(struct hf_passing *passing, int64_t now, const int64_t *witnessed) {
    int first = 0;
    for (int number = 1; number < HF_SIGNAL_COUNT; number++) {
        int64_t since = passing->since[number];
        if (since == 0 || since + passing_window > now) continue;
        if (first == 0 || since < passing->since[first]) first = number;
    }
    if (first == 0) return (struct hf_verdict){0, 0};
    int64_t since = passing->since[first];
    passing->since[first] = 0;
    return (struct hf_verdict){first, witnessed[first] != 0 && witnessed[first] >= since - passing_window};
}

int hf_select_below(struct hf_process *table, int count, pid_t root, pid_t session, pid_t leader) {
    int kept = 0;
    // A table is in the order of process ids, and a child may stand before its parent: look until nothing is added.
    for (int before = -1; before != kept;) {
        before = kept;
        for (int i = kept; i < count; i++) {
            struct hf_process process = table[i];
            int is_below = process.parent == root;
            process.is_daemon = is_below && process.session != session && process.pid != leader;
            for (int j = 0; j < kept && !is_below; j++) {
                is_below = table[j].pid == process.parent;
                process.is_daemon = is_below && table[j].is_daemon;
            }
            if (!is_below) continue;
            table[i] = table[kept];
            table[kept++] = process;
        }
    }
    return kept;
}
