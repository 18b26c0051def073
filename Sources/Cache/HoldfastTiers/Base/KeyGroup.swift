// SPDX-License-Identifier: Apache-2.0

/// The groups of keys in profiles of caches without ``CacheConfiguration/group``, and in those of a tier.
package enum KeyGroup {
    /// The maximum length of the name of a group, in bytes.
    package static let longestName = 64

    /// The text before the first `/` or `:` of a key; ``CacheLimits/otherGroup`` if there is none.
    package static func name(of key: String) -> String {
        let end = key.utf8.firstIndex { $0 == UInt8(ascii: "/") || $0 == UInt8(ascii: ":") }
        guard let end, end > key.startIndex else { return CacheLimits.otherGroup }
        return String(decoding: key.utf8[..<end].prefix(Self.longestName + 1), as: UTF8.self).cut(to: Self.longestName)
    }
}

/// Adds up entries and bytes by group, in bounded memory.
package struct GroupSizes: Sendable {
    /// The number of groups that are told apart while adding.
    private static let maximumNames = 4096
    private var sizes: [String: MemoryProfile.Group] = [:]

    /// Creates empty sums.
    package init() {}

    /// Adds entries to a group.
    package mutating func add(_ group: String, entries: Int = 1, bytes: Int) {
        let name = self.sizes[group] != nil || self.sizes.count < Self.maximumNames ? group : CacheLimits.otherGroup
        var sum = self.sizes[name] ?? MemoryProfile.Group(name: name, entries: 0, bytes: 0)
        sum.entries &+= entries
        sum.bytes &+= bytes
        self.sizes[name] = sum
    }

    /// The ``CacheLimits/maximumGroups`` groups with the most bytes, and then ``CacheLimits/otherGroup`` with the rest.
    package var groups: [MemoryProfile.Group] {
        let named = self.sizes.values.filter { $0.name != CacheLimits.otherGroup }
            .sorted { $0.bytes != $1.bytes ? $0.bytes > $1.bytes : $0.name < $1.name }
        var rest = self
        for group in named.dropFirst(CacheLimits.maximumGroups) {
            rest.add(CacheLimits.otherGroup, entries: group.entries, bytes: group.bytes)
        }
        return named.prefix(CacheLimits.maximumGroups) + [rest.sizes[CacheLimits.otherGroup]].compactMap { $0 }
    }
}

extension String {
    /// The longest beginning that has at most a number of bytes.
    package func cut(to bytes: Int) -> String {
        guard self.utf8.count > bytes else { return self }
        var end = self.utf8.index(self.startIndex, offsetBy: bytes)
        while UTF8.isContinuation(self.utf8[end]) { end = self.utf8.index(before: end) }
        return String(decoding: self.utf8[..<end], as: UTF8.self)
    }
}
