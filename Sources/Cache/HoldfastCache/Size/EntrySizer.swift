// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Measures the entries of one cache.
///
/// Calls code of the user, so never use it under a lock.
final class EntrySizer<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    /// The mean bytes of an entry in the last sample.
    struct Mean: Sendable {
        var bytes = 0.0
        /// The number of entries, and the time, when the sample was taken.
        var entries = 0
        var time: Int64 = 0
    }

    let capacity: CacheCapacity
    let group: (@Sendable (Key) -> String)?
    let mean = Mutex(Mean())
    private let weigher: (@Sendable (Key, Value) -> Int)?
    private let keyLayout = TypeLayout.of(Key.self)
    private let valueLayout = TypeLayout.of(Value.self)
    /// The bytes of an entry in the tables of the cache, without its lifetime and tags.
    private let overhead = MemoryLayout<MemoryEntry<Key, Value>?>.stride + EntryTable.bytesOfEntry

    init(_ configuration: CacheConfiguration<Key, Value>) {
        self.capacity = configuration.capacity
        self.group = configuration.group
        self.weigher = configuration.capacity.isBytes ? configuration.weigher : nil
    }

    /// The bytes of an entry without its lifetime and tags; `value` is `nil` if the key has none.
    func bytes(_ key: Key, value: Value?, walk: inout HeapWalk) -> Int {
        if let weigher = self.weigher, let value {
            return self.overhead + HeapWalk.whole(Double(max(0, weigher(key, value))))
        }
        var bytes = walk.bytes(of: key, layout: self.keyLayout)
        if let value { bytes += walk.bytes(of: value, layout: self.valueLayout) }
        return self.overhead + HeapWalk.whole(bytes)
    }

    /// Whether a key or a value can refer to the heap.
    var canBeLarge: Bool { !self.keyLayout.parts.isEmpty || !self.valueLayout.parts.isEmpty }

    /// The number of entries for which one counts in a cache with the default capacity, so that this has a ceiling in bytes.
    func defaultWeight(_ key: Key, value: Value) -> Int {
        var walk = HeapWalk()
        let bytes = walk.bytes(of: key, layout: self.keyLayout) + walk.bytes(of: value, layout: self.valueLayout)
        return 1 + HeapWalk.whole(bytes) / (CacheLimits.defaultMaximumMemory / self.capacity.limit)
    }

    /// The weight of an entry in a cache whose capacity is in bytes.
    func weight(_ key: Key, value: Value?) -> Int {
        var walk = HeapWalk()
        return self.bytes(key, value: value, walk: &walk)
    }
}
