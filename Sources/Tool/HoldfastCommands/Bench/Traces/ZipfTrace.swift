// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// Requests with a Zipf distribution: the key of rank r has the weight 1 / r^exponent.
package enum ZipfTrace {
    /// Creates a trace.
    ///
    /// - Parameters:
    ///   - count: The number of requests.
    ///   - keys: The number of different keys, in random order over 0 ..< keys.
    ///   - exponent: The exponent of the distribution.
    ///   - seed: The seed; the same seed gives the same trace.
    /// - Returns: The keys.
    package static func make(count: Int, keys: Int, exponent: Double, seed: UInt64) -> [UInt32] {
        var generator = SplitMix64(seed: seed)
        var sums: [Double] = []
        sums.reserveCapacity(keys)
        var sum = 0.0
        for rank in 1...keys {
            sum += 1 / pow(Double(rank), exponent)
            sums.append(sum)
        }
        var names = Array(0..<UInt32(keys))
        names.shuffle(using: &generator)
        return (0..<count).map { _ in
            let draw = Double.random(in: 0..<sum, using: &generator)
            var (low, high) = (0, keys - 1)
            while low < high {
                let middle = (low + high) / 2
                if sums[middle] > draw { high = middle } else { low = middle + 1 }
            }
            return names[low]
        }
    }
}
