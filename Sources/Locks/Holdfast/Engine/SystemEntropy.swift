// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Random numbers from the kernel.
enum SystemEntropy {
    /// Reads random words from the kernel.
    ///
    /// - Parameter count: The number of words.
    /// - Returns: The words, or `nil` when the kernel returns an error.
    static func words(_ count: Int) -> [UInt64]? {
        var words = [UInt64](repeating: 0, count: count)
        // `getentropy` returns at most 256 bytes per call.
        let perCall = 32
        var filled = 0
        while filled < count {
            let take = min(perCall, count - filled)
            let status = words.withUnsafeMutableBytes { bytes in
                unsafe getentropy(
                    bytes.baseAddress.map { unsafe $0 + filled * MemoryLayout<UInt64>.stride },
                    take * MemoryLayout<UInt64>.stride
                )
            }
            guard status == 0 else { return nil }
            filled += take
        }
        return words
    }
}
