// SPDX-License-Identifier: Apache-2.0

/// The removals and invalidations of a cache that have not reached its tier.
///
/// Each has a number. A call of the tier settles only those that were pending when it began, because a later one may
/// concern a value that was written after the call. Too many are replaced by an invalidation of everything.
struct PendingInvalidations: Sendable {
    private(set) var keys: [String: UInt64] = [:]
    private(set) var scopes: [InvalidationScope: UInt64] = [:]
    /// The number of the last one that was added.
    private(set) var last: UInt64 = 0

    /// The number of keys, tags and prefixes.
    var count: Int { self.keys.count + self.scopes.count }

    /// Adds the removal of a key.
    mutating func add(key: String) {
        guard self.scopes[.all] == nil, self.keys.count < CacheLimits.maximumPendingKeys || self.keys[key] != nil else {
            return self.add(.all)
        }
        self.last += 1
        self.keys[key] = self.last
    }

    /// Adds an invalidation.
    mutating func add(_ scope: InvalidationScope) {
        self.last += 1
        self.scopes[scope] = self.last
        guard self.scopes[.all] != nil || self.scopes.count > CacheLimits.maximumPendingScopes else { return }
        (self.keys, self.scopes) = ([:], [.all: self.last])
    }

    /// Records that keys were removed or replaced by a call that began after the given number.
    mutating func settle(keys: [String], upTo number: UInt64) {
        for key in keys where self.keys[key, default: .max] <= number { self.keys[key] = nil }
    }

    /// Records that entries were invalidated by a call that began after the given number.
    mutating func settle(_ scope: InvalidationScope, upTo number: UInt64) {
        if self.scopes[scope, default: .max] <= number { self.scopes[scope] = nil }
    }

    /// Whether an entry of the tier is one of those that have to go.
    func covers(_ key: String, tags: [String]) -> Bool {
        self.keys[key] != nil
            || self.scopes.keys.contains { scope in
                switch scope {
                case .all: true
                case .tag(let tag): tags.contains(tag) || tags.contains(CacheLimits.anyTag)
                case .prefix(let prefix): UnicodeNormalization.forms(prefix).contains { key.utf8.starts(with: $0.utf8) }
                }
            }
    }
}
