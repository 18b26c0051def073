// SPDX-License-Identifier: Apache-2.0

/// The capacity of a cache's memory.
public struct CacheCapacity: Sendable, Hashable {
    /// What a capacity counts.
    package enum Unit: String, Sendable {
        case entries, weight, bytes
    }

    /// The sum of weights that fits.
    public let limit: Int
    /// What ``limit`` counts.
    package let unit: Unit

    package init(limit: Int, unit: Unit) {
        self.limit = limit
        self.unit = unit
    }

    /// Whether entries have weights of their own, instead of 1 each.
    public var isWeighed: Bool { self.unit != .entries }
    /// Whether the weight of an entry is the memory that it takes.
    public var isBytes: Bool { self.unit == .bytes }

    /// A number of entries.
    ///
    /// - Parameter limit: 1 or more.
    /// - Returns: The capacity.
    public static func entries(_ limit: Int) -> CacheCapacity { CacheCapacity(limit: limit, unit: .entries) }

    /// A total weight of all entries: bytes, or whatever unit the weigher uses.
    ///
    /// - Parameter limit: 1 or more.
    /// - Returns: The capacity.
    public static func weight(_ limit: Int) -> CacheCapacity { CacheCapacity(limit: limit, unit: .weight) }

    /// The memory that all entries take: keys, values, and the tables of the cache.
    ///
    /// Each entry is measured once, when it is stored, as by ``estimatedHeapBytes(of:)``. If the cache has a
    /// ``CacheConfiguration/weigher``, that returns the bytes of the key and the value instead.
    ///
    /// - Parameter limit: 1 or more.
    /// - Returns: The capacity.
    public static func bytes(_ limit: Int) -> CacheCapacity { CacheCapacity(limit: limit, unit: .bytes) }
}
