// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The limits of caches.
public enum CacheLimits {
    /// The maximum length of a key in a shared tier, in bytes.
    package static let maximumKey = 1024
    /// The maximum length of a namespace, in bytes.
    package static let maximumNamespace = 128
    /// The maximum length of a tag, in bytes.
    package static let maximumTag = 128
    /// The maximum number of tags of an entry.
    ///
    /// Each read of an entry checks all of its tags.
    package static let maximumTags = 32
    /// The maximum number of keys in one call of a tier.
    ///
    /// Longer commands would delay other clients of the server.
    public static let maximumBatch = 512
    /// The maximum number of groups with statistics of their own.
    ///
    /// Each group is a series of every metric.
    package static let maximumGroups = 64
    /// The group of all keys beyond ``maximumGroups``.
    package static let otherGroup = "other"
    /// The maximum number of scheduled invalidations of a cache.
    package static let maximumScheduled = 1024
    /// The maximum number of keys of a cache whose removal has failed and is repeated.
    ///
    /// More count as an invalidation of the prefix that they share, which can be empty.
    package static let maximumPendingKeys = 10_000
    /// The same for tags and prefixes.
    ///
    /// More count as an invalidation of everything, or for the change feed of PostgreSQL of their table.
    package static let maximumPendingScopes = 10_000
    /// The maximum length of a message on a bus, in bytes.
    ///
    /// Instead of a longer message, the other processes are told to check their entries against the tier.
    package static let maximumMessage = 32 * 1024
    /// The maximum number of prefixes whose invalidations are remembered one by one.
    ///
    /// A further one is shortened until it replaces another, at worst to the empty prefix of everything. In a
    /// `PythonCacheTier` it invalidates everything. A prefix is remembered for up to 31 days.
    package static let maximumPrefixes = 64
    /// The memory of a cache with the default capacity, in bytes.
    package static let defaultMaximumMemory = 256 << 20
    /// The default limit for a value in a shared tier, in bytes.
    ///
    /// It is checked before a value is decoded, because decoding can take twenty times as much memory.
    package static let defaultMaximumValue = 1 << 20
    /// The largest value that ``CacheConfiguration/maximumSharedValue`` may allow, in bytes.
    ///
    /// Larger values would delay other clients of the server.
    package static let largestValue = 8 << 20
    /// The maximum TTL of an entry in a shared tier, stale time included.
    package static let longestLife: Duration = .seconds(30 * 24 * 60 * 60)
    /// How long a tier keeps the generation of an invalidation at most: longer than the TTL of any entry.
    package static let markLife: Duration = .seconds(31 * 24 * 60 * 60)
    /// The number of attempts to change one entry of a tier that others change at the same time.
    package static let maximumAttempts = 100
    /// The number of attempts when a tier switches to another store meanwhile.
    ///
    /// A tier switches once a second at most.
    package static let maximumSwitchAttempts = 3
    /// The number of attempts to change one entry in memory that others change at the same time, about 10 ms in all.
    package static let maximumSwaps = 10_000
    /// The highest first version of changes of a source.
    ///
    /// The limit leaves room to count versions up, and is above all fencing tokens.
    package static let highestVersion: UInt64 = 1 << 62
    /// The pauses between attempts to change one entry of a tier.
    package static let pausesBetweenAttempts = RetrySchedule(base: .milliseconds(1), cap: .milliseconds(20))
    /// The pauses between attempts to send a message or to repeat a removal.
    package static let pausesOfRecovery = RetrySchedule(base: .milliseconds(50), cap: .seconds(1))
    /// The tag of entries whose tags are not known, which the invalidation of any tag makes invalid.
    package static let anyTag = "holdfast:any"
    /// The tag of the entries of shared caches that are made of tagged entries of local caches, and so are not shared.
    package static let localTag = "holdfast:local"
    /// The beginning of the tag of the entries that one process has made of tagged values of shared caches.
    package static let sourceTagPrefix = "holdfast:shared/"
    /// How long a load waits for a response of the lock service, unless the tier has a timeout of its own.
    package static let longestWait: Duration = .seconds(1)
    /// The longest ``CacheOptions/hardTimeout``.
    package static let longestLoad: Duration = .seconds(60 * 60)
    /// How long a removal blocks writes of values that were loaded before it: longer than any load takes.
    package static let tombstoneTTL: Duration = longestLoad + .seconds(60)
    /// How long after its timeout the write of a load can still reach the tier.
    package static let latestWrite: Duration = .seconds(30)
}

/// The checks that each tier makes first.
extension CacheLimits {
    /// Whether an entry of a shared tier can carry a tag.
    package static func isShareable(tag: String) -> Bool { (1...self.maximumTag).contains(tag.utf8.count) }

    /// Validates a namespace and keys.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``, which names the limit.
    public static func check(_ keys: some Collection<String>, in namespace: String) throws(CacheError) {
        guard (1...self.maximumNamespace).contains(namespace.utf8.count) else {
            throw CacheError(.invalidArgument, "a namespace must have 1 to \(self.maximumNamespace) bytes")
        }
        guard keys.count <= self.maximumBatch else {
            throw CacheError(.invalidArgument, "at most \(self.maximumBatch) keys fit into one call, not \(keys.count)")
        }
        for key in keys where key.utf8.count > self.maximumKey {
            throw CacheError(
                .invalidArgument,
                "a key must have at most \(self.maximumKey) bytes, this one has \(key.utf8.count); use a digest of it"
            )
        }
    }

    /// Validates a namespace and tags.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``, which names the limit.
    public static func check(tags: some Collection<String>, in namespace: String) throws(CacheError) {
        try self.check([], in: namespace)
        guard tags.count <= self.maximumBatch else {
            throw CacheError(.invalidArgument, "at most \(self.maximumBatch) tags fit into one call, not \(tags.count)")
        }
        for tag in tags where tag.utf8.count > self.maximumTag {
            throw CacheError(
                .invalidArgument,
                "a tag must have at most \(self.maximumTag) bytes, this one has \(tag.utf8.count)"
            )
        }
    }

    /// Validates the scope of an invalidation.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``, which names the limit.
    public static func check(_ scope: InvalidationScope, in namespace: String) throws(CacheError) {
        switch scope {
        case .all: try self.check([], in: namespace)
        case .tag(let tag): try self.check(tags: [tag], in: namespace)
        case .prefix(let prefix): try self.check([prefix], in: namespace)
        }
    }

    /// Validates a message of a bus.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``, which names the limit.
    public static func check(message: [UInt8]) throws(CacheError) {
        guard message.count <= self.maximumMessage else {
            throw CacheError(
                .invalidArgument,
                "a message must have at most \(self.maximumMessage) bytes, this one has \(message.count)"
            )
        }
    }
}

extension Array {
    /// The elements in groups that fit into one call of a tier, in order.
    package var batches: [[Element]] { self.chunked(by: CacheLimits.maximumBatch) }
}
