// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Counts the memory allocations of a thread, if the program was started with the counter in
/// `Benchmarks/allocations.c`.
struct AllocationCount: Sendable {
    private let count: @convention(c) () -> UInt64

    /// Finds the counter; `nil` if the program was started without it.
    init?() {
        guard let symbol = dlsym(nil, "hf_allocations") else { return nil }
        self.count = unsafeBitCast(symbol, to: (@convention(c) () -> UInt64).self)
    }

    /// The allocations of the calling thread since it began.
    var ofThread: UInt64 { self.count() }
}
