// SPDX-License-Identifier: Apache-2.0

/// Counts the most frequent keys of a stream in bounded memory.
///
/// A count is too low by the length of the stream divided by the capacity at most. Source: Misra, Gries, "Finding
/// repeated elements", 1982.
struct FrequentKeys<Key: Hashable & Sendable>: Sendable {
    private let capacity: Int
    private(set) var counts: [Key: Int] = [:]

    init(capacity: Int) { self.capacity = capacity }

    mutating func count(_ key: Key) {
        if let index = self.counts.index(forKey: key) {
            self.counts.values[index] += 1
        } else if self.counts.count < self.capacity {
            self.counts[key] = 1
        } else {
            self.counts = self.counts.compactMapValues { $0 > 1 ? $0 - 1 : nil }
        }
    }

    /// Halves all counts, so that recent keys weigh more.
    mutating func halve() { self.counts = self.counts.compactMapValues { $0 > 1 ? $0 / 2 : nil } }

    /// Returns the counts, and resets them.
    mutating func take() -> [Key: Int] {
        defer { self.counts = [:] }
        return self.counts
    }
}
