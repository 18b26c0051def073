// SPDX-License-Identifier: Apache-2.0

package import HoldfastSystem

/// The bytes of a cache in its tier.
package struct TierSizes: Sendable {
    /// The number of entries in ``largest``.
    package static let maximumLargest = 10

    /// The name of the cache.
    package let cache: String
    /// Which entries were measured.
    package var coverage = Coverage(.complete)
    /// The number of entries that were measured.
    package private(set) var entries = 0
    /// Their bytes.
    package private(set) var bytes = 0
    /// The largest ones, the largest first.
    package private(set) var largest: [MemoryProfile.Entry] = []
    private var sizes = GroupSizes()

    /// Creates the sizes of no entries.
    package init(cache: String) { self.cache = cache }

    /// Whether all entries were measured.
    package var isComplete: Bool { self.coverage.kind == .complete }

    /// The key groups, the one with most bytes first.
    package var groups: [MemoryProfile.Group] { self.sizes.groups }

    /// Adds an entry.
    package mutating func add(_ key: String, bytes: Int) {
        self.add(group: KeyGroup.name(of: key), entries: 1, bytes: bytes)
        self.rank(key, bytes: bytes)
    }

    /// Adds the sums of a group.
    package mutating func add(group: String, entries: Int, bytes: Int) {
        self.entries &+= entries
        self.bytes &+= bytes
        self.sizes.add(group, entries: entries, bytes: bytes)
    }

    /// Adds the sizes on another server.
    package mutating func add(_ other: TierSizes) {
        for group in other.groups { self.add(group: group.name, entries: group.entries, bytes: group.bytes) }
        for entry in other.largest { self.rank(entry.key, bytes: entry.bytes) }
        if !other.isComplete, self.coverage.kind != .partial { self.coverage = other.coverage }
    }

    /// Lists an entry if it is among the largest.
    package mutating func rank(_ key: String, bytes: Int) {
        guard self.largest.count < Self.maximumLargest || bytes > self.largest[Self.maximumLargest - 1].bytes else {
            return
        }
        let index = self.largest.firstIndex { $0.bytes < bytes } ?? self.largest.count
        self.largest.insert(MemoryProfile.Entry(key: key, bytes: bytes), at: index)
        if self.largest.count > Self.maximumLargest { self.largest.removeLast() }
    }

    /// The sizes for scripts.
    package var json: JSONValue {
        .object([
            "cache": .string(self.cache), "entries": .integer(Int64(self.entries)),
            "bytes": .integer(Int64(self.bytes)),
            "coverage": self.coverage.json, "complete": .bool(self.isComplete),
            "groups": .array(self.groups.map(\.json)),
            "largest": .array(self.largest.map(\.json)),
        ])
    }
}
