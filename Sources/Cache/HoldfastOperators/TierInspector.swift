// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
package import HoldfastCore
import HoldfastSystem

/// Reads entries of a cache in its tier for operators, without knowing the type of its values.
///
/// It applies the same rules as services, and changes nothing.
package struct TierInspector: Sendable {
    /// The tier.
    package let tier: any CacheTier
    /// The name of the cache.
    package let namespace: String
    /// The names of typed keys and tags; `nil` if they are used as they are.
    package internal(set) var names: HiddenNames?

    /// Creates an inspector of a cache.
    ///
    /// - Parameters:
    ///   - tier: The tier.
    ///   - namespace: The name of the cache.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` when a cache cannot have this name.
    package init(_ tier: any CacheTier, namespace: String) throws(CacheError) {
        try CacheService.check(namespace)
        self.tier = tier
        self.namespace = namespace
    }

    /// The entry of a key.
    package struct Inspection: Sendable {
        /// The name of the key in the tier.
        package let key: String
        /// The version of the entry or tombstone; 0 if there is neither.
        package let version: UInt64
        /// How long ago it was written, by the clock of the tier.
        package let age: Duration
        /// The size in bytes, including metadata.
        package let size: Int
        /// The content.
        package let content: EntryVerdict
        /// The rest of the hold-off of a write-through; `nil` without one.
        package var holdOff: Duration?

        /// Whether there is an entry, valid or not.
        package var isThere: Bool {
            switch self.content {
            case .nothing, .tombstone: false
            case .unreadable, .entry: true
            }
        }

        /// The entry; `nil` if it is invalid.
        package var valid: Envelope? { self.content.valid }

        /// The entry, even if it is invalid.
        package var envelope: Envelope? { self.content.envelope }

        /// How services use the entry; `nil` without a valid one.
        package var standing: EntryFreshness? {
            self.valid.map { EntryFreshness(EntryMetadata($0), age: self.age.nanoseconds) }
        }

        /// Whether services serve the entry without waiting for a load.
        package var isGiven: Bool { self.standing == .fresh || self.standing == .revalidating }
    }

    /// The number of entries that are read at once: fewer if they are large.
    package struct Batch: Sendable {
        /// The approximate number of bytes to read at once.
        private static let bytes = 4 << 20

        /// The number of entries.
        package private(set) var size = 32

        /// Creates the first batch.
        package init() {}

        /// Adapts the number of entries to the size of the last batch.
        package mutating func adapt(to bytes: Int) {
            if bytes > Self.bytes { self.size = max(1, self.size / 2) }
            if bytes < Self.bytes / 4 { self.size = min(CacheLimits.maximumBatch, self.size * 2) }
        }
    }

    /// Reads keys.
    ///
    /// Needs one round trip, and one more where entries have tags.
    ///
    /// - Parameter keys: The keys, at most ``CacheLimits/maximumBatch``.
    /// - Returns: The entry of each key, in order.
    /// - Throws: ``CacheError``.
    package func inspect(_ keys: [String]) async throws -> [Inspection] {
        try await self.tier.retryingOnFailover { try await self.inspectOnce(keys) }
    }

    /// Reads a key that a person has typed: its common Unicode form, or the form as typed if only that has an entry.
    ///
    /// If neither has one, the entry with the UUIDs of the key in the other case is returned, if there is one.
    ///
    /// - Parameter key: The key.
    /// - Returns: The entry.
    /// - Throws: ``CacheError``.
    package func find(_ key: String) async throws -> Inspection? {
        let spellings = [key, TypedName.otherCase(of: key)].compactMap(\.self).flatMap(UnicodeNormalization.forms)
        let names = spellings.flatMap { self.box($0).hidden?.names ?? [$0] }
        let found = try await self.inspect(names)
        return found.first(where: \.isThere) ?? found.first
    }

    /// Returns a typed key as services spell it: with its UUIDs in the other case if only that has an entry.
    package func spelling(of key: String) async throws -> String {
        let key = UnicodeNormalization.nfc(key)
        guard let other = TypedName.otherCase(of: key) else { return key }
        let found = try await self.inspect(keys: [key, other])
        return found.map(\.isThere) == [false, true] ? other : key
    }

    /// Reads a few entries, which show the settings of the services.
    ///
    /// - Parameters:
    ///   - key: A key to leave out.
    ///   - deadline: When to stop looking among the keys of other caches.
    /// - Returns: The entries, none if the cache is empty; `nil` if none was found in time.
    /// - Throws: ``CacheError``.
    package func sample(besides key: String? = nil, until deadline: ContinuousClock.Instant) async throws
        -> [Inspection]?
    {
        var cursor: String?
        repeat {
            let page = try await self.samplePage(besides: key, after: cursor)
            let found = page.entries.filter { $0.envelope != nil }
            if !found.isEmpty || page.next == nil { return found }
            cursor = page.next
        } while ContinuousClock.now < deadline
        return nil
    }

    /// Reads a few entries of one page of keys, including unreadable ones.
    package func samplePage(besides key: String? = nil, after cursor: String?) async throws -> (
        entries: [Inspection], next: String?
    ) {
        let page = try await self.tier.keys(in: self.namespace, prefix: "", after: cursor)
        let keys = Array(page.keys.filter { $0 != key }.shuffled().prefix(Self.sampleSize))
        return (keys.isEmpty ? [] : try await self.inspect(keys).filter(\.isThere), page.next)
    }

    private static let sampleSize = 16

    /// How long the server keeps a key; `nil` if it does not tell, or does not have the key.
    package func remainder(of key: String) async throws -> KeyRemainder? {
        let servers = self.tier.traits.servers
        guard servers.count == 1 else { return nil }
        return try await servers[0].gauge?.lifetime(of: key, in: self.namespace)
    }

    /// The claim of a key in the tier, as the lock that it stands for.
    package func lockInTier(of key: String) async throws -> ResourceStatus {
        try await ClaimLocator(tier: self.tier).status(of: key, in: self.namespace)
    }

    private func inspectOnce(_ keys: [String]) async throws -> [Inspection] {
        let reading = try await self.tier.read(keys, in: self.namespace, for: .inspection)
        let verdicts = try await reading.verdicts(on: keys, in: KnownCache(self.namespace)) {
            try await self.tier.marks(of: $0, in: self.namespace)
        }
        return zip(zip(keys, reading.entries), verdicts).map { read, verdict in
            let (key, entry) = read
            let size = entry.payload?.count ?? 0
            return Inspection(
                key: key,
                version: entry.version,
                age: entry.age,
                size: size,
                content: verdict,
                holdOff: entry.holdOff
            )
        }
    }
}
