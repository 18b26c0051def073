// SPDX-License-Identifier: Apache-2.0

/// What fills the memory of one cache.
///
/// ```swift
/// for profile in caches.memoryProfiles() { print(profile) }
/// ```
///
/// Bytes are estimates of keys, values and the tables of the cache; see ``estimatedHeapBytes(of:)``.
///
/// A profile measures up to 10,000 entries at random, and fewer if they have many parts. It copies them in steps of 512
/// and measures them without a lock. A sample can miss a few very large entries, unless the capacity is in bytes. Loads
/// in flight, queued writes, records of tags and unused room of tables are left out. Beyond 4,096 groups in a sample,
/// the later ones are added to `other`.
public struct MemoryProfile: Sendable, Hashable {
    /// The entries of a group of keys.
    public struct Group: Sendable, Hashable {
        /// The result of ``CacheConfiguration/group``, or the text before the first `/` or `:` of the keys.
        public var name: String
        /// The number of entries.
        public var entries: Int
        /// Their bytes.
        public var bytes: Int

        /// Creates a group.
        package init(name: String, entries: Int, bytes: Int) {
            self.name = name
            self.entries = entries
            self.bytes = bytes
        }
    }

    /// One entry.
    public struct Entry: Sendable, Hashable {
        /// The first 256 bytes of the key's text, or of its description if it is not a ``CacheKey``.
        public var key: String
        /// Its bytes.
        public var bytes: Int

        /// Creates an entry.
        package init(key: String, bytes: Int) {
            self.key = key.cut(to: 256)
            self.bytes = bytes
        }
    }

    /// The largest number of entries in ``largest``.
    package static let maximumLargest = 100
    /// The largest number of entries that are measured at random.
    package static let sampleSize = 10_000

    /// The name of the cache.
    public var cache: String
    /// The number of entries.
    public var entries = 0
    /// The bytes of all entries.
    public var bytes = 0
    /// The capacity of the cache.
    public var capacity: CacheCapacity
    /// The number of entries that were measured.
    public var examined = 0
    /// How many of these have parts that could not be measured, and are therefore counted too small.
    ///
    /// ``MemorySized`` says which parts these are, and how to count them.
    public var incomplete = 0
    /// The `CacheLimits.maximumGroups` groups with the most bytes, and then `CacheLimits.otherGroup` with the rest.
    public var groups: [Group] = []
    /// The largest of the entries that were measured, the largest first.
    ///
    /// In a cache with a capacity by weight or in bytes, the heaviest entries are always measured.
    public var largest: [Entry] = []

    /// Creates the profile of a cache of which nothing is measured yet.
    package init(cache: String, capacity: CacheCapacity) {
        self.cache = cache
        self.capacity = capacity
    }

    /// Whether the figures come from a sample of the entries.
    public var isSampled: Bool { self.examined < self.entries }
}
