// SPDX-License-Identifier: Apache-2.0

import Glibc

/// The wall clock, which is used only to describe the age of nodes.
enum WallClock {
    /// The time in milliseconds since 1970.
    static var milliseconds: Int64 {
        var time = timespec()
        unsafe clock_gettime(CLOCK_REALTIME, &time)
        return Int64(time.tv_sec) * 1000 + Int64(time.tv_nsec) / 1_000_000
    }
}
