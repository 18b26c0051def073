// SPDX-License-Identifier: Apache-2.0
#include <stdlib.h>

// A plain `swift test`, as editors run it, would start all tests at once. They would hold each other up for longer than
// the limits that end a test that hangs.
__attribute__((constructor)) static void limit_width(void) {
    setenv("SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH", "6", 0);
}

// Defined in TestOutput.swift. Swift Testing has no hook that runs before the first test.
void holdfast_capture_log(void);

__attribute__((constructor)) static void capture_log(void) { holdfast_capture_log(); }
