// SPDX-License-Identifier: Apache-2.0

import HoldfastCache

/// A cache implementation that `holdfast bench` can measure.
package enum CachePeer: String, Sendable, CaseIterable {
    /// The cache of Holdfast.
    case holdfast
    /// A simple LRU cache with one lock.
    case nodeLRU = "mutex-lru"
    /// An optimised LRU cache with one lock.
    case flatLRU = "mutex-lru-flat"
}

/// A cache in memory that can be measured.
package protocol BenchedMemory: Sendable {
    /// The value of a key, which counts as a use; `nil` if there is none.
    func cached(_ key: Int) -> Int?
    /// Stores a value.
    func put(_ value: Int, for key: Int)
}

/// The cache of Holdfast.
struct HoldfastMemory: BenchedMemory {
    let cache: Cache<Int, Int>

    func cached(_ key: Int) -> Int? { self.cache.cached(key) }

    func put(_ value: Int, for key: Int) { try? self.cache.set(value, for: key) }
}
