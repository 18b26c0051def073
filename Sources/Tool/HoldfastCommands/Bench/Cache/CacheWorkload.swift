// SPDX-License-Identifier: Apache-2.0

/// A workload of `holdfast bench` for caches.
package enum CacheWorkload: String, Sendable, CaseIterable {
    /// Reads only, on a warm cache.
    case read100
    /// Three reads to one write.
    case r75w25
    /// A read, and a write after each miss.
    case through
    /// Tasks that await `value(for:)` with strings as keys, structures as values and a time to live; all are hits.
    case value100
    /// Tasks that await `value(for:)` of new keys in memory, with a loader that returns a structure at once.
    case miss
    /// The same in a shared cache.
    case cold

    /// Whether each key is new, so that there is no trace.
    package var isOfMisses: Bool { self == .miss || self == .cold }

    /// The number of different keys.
    package static let keys = 1_000_000
    /// The capacity of the cache in entries.
    package static let capacity = 100_000
    /// The number of requests in the trace.
    package static let requests = 4_000_000
    /// The exponent of the Zipf distribution of the requests.
    package static let exponent = 0.99
}
