// SPDX-License-Identifier: Apache-2.0
// The number of the processor that this thread runs on, or -1. Only HoldfastSystem imports this module.

#pragma once

#ifdef __APPLE__
#include <pthread.h>

static inline int holdfast_current_processor(void) {
    size_t number = 0;
    return pthread_cpu_number_np(&number) == 0 ? (int)number : -1;
}
#else
static inline int holdfast_current_processor(void) {
    // <sched.h> declares it only for GNU sources, which Swift's module of the C library is not.
    extern int sched_getcpu(void);
    return sched_getcpu();
}
#endif
