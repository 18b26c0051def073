// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
public import HoldfastRedisCache
import HoldfastRedisClient
public import HoldfastTiers
import NIOPosix

/// A cache tier that stores plain values as a Python cache library does, so that Python and Swift programs share them.
///
/// ```swift
/// let redis = try RedisCacheConnection(url: "redis://cache.internal/1")
/// let django = PythonPartner.djangoRedis(prefix: "shop")
/// let caches = try CacheService(tier: PythonCacheTier(redis, partner: django), bus: RedisCacheBus(redis), locks: locks)
/// let products = try caches.sharedCache("products", of: Product.self, keyedBy: Int.self, codec: django.codec())
/// // In Python: cache.get("products:42"), cache.set("products:42", {…}), cache.delete("products:42")
/// ```
///
/// The value has the key, the bytes and the expiry of the partner. What only Holdfast knows, such as versions and tags, is in
/// a small note at a key of its own, which names the digest of the value. A value without a note that matches was written by
/// the partner. ``guarantees`` and ``partnerGuarantees`` say what holds between whom.
///
/// A value is on the server only while it is fresh, because the partner knows no stale values. Stale ones stay in the memory
/// of each process.
///
/// A note needs about 300 bytes. Clusters are not supported.
///
/// **Eviction.** A value that is being loaded is not stored if the server loses its note or the generations meanwhile: by
/// eviction, or by `FLUSHDB`, which `cache.clear()` of Django sends. A value whose note was evicted looks like one of the
/// partner, so on a server that has evicted keys, the invalidation of a tag also deletes the values of the partner. Without
/// ``deletesInvalidated``, a server that may evict keys is refused unless `RedisConfiguration/allowsEviction` is set.
///
/// Notes are at keys that begin with `hfp:`. Any invalidation removes all negative entries.
public final class PythonCacheTier: CacheTier {
    /// What a tier guarantees about the changes of a program.
    public struct Guarantees: OptionSet, Sendable, Hashable {
        /// The bits.
        public let rawValue: Int

        /// Creates a set.
        public init(rawValue: Int) { self.rawValue = rawValue }

        /// A value that was loaded or computed before the change never replaces it.
        public static let winsOverEarlierLoads = Guarantees(rawValue: 1 << 0)
        /// This holds also if the key had no value before the change and has none after it.
        public static let rejectsLoadsOfMissingKeys = Guarantees(rawValue: 1 << 1)
        /// Entries can be invalidated by tag and prefix.
        public static let invalidates = Guarantees(rawValue: 1 << 2)
        /// The change reaches the memory of Holdfast processes at once, if they have a bus.
        ///
        /// Otherwise it reaches them when the value in memory ends or is checked against the tier.
        public static let reachesMemory = Guarantees(rawValue: 1 << 3)
    }

    /// What holds for changes by Holdfast.
    public static let guarantees: Guarantees = [
        .winsOverEarlierLoads, .rejectsLoadsOfMissingKeys, .invalidates, .reachesMemory,
    ]
    /// What holds for changes by the partner.
    public static let partnerGuarantees: Guarantees = [.winsOverEarlierLoads]
    /// The maximum size of a value on the server, in bytes.
    ///
    /// A larger value of the partner counts as missing and is never replaced by a loaded one.
    public static let maximumValue = 8 << 20

    /// `python`.
    public var name: String { "python" }
    /// The timeout of the connections.
    public var timeout: Duration? { self.configuration.timeout }
    /// The number of the database and the prefix of the partner.
    public var keyspace: String { "\(self.configuration.database)/python/\(self.partner.keys.prefix)" }
    /// How the partner stores its entries.
    public let partner: PythonPartner
    /// Whether ``invalidate(_:in:keepFor:)`` deletes the entries from the server.
    public let deletesInvalidated: Bool

    let seal: ValueSeal
    private let configuration: RedisConfiguration
    private let access: RedisConnections

    /// Creates a tier with a connection of its own, which opens at the first use.
    ///
    /// - Parameters:
    ///   - connection: The address and options of the server. The prefix of keys is that of the partner.
    ///   - partner: How the partner stores its entries.
    ///   - deletesInvalidated: Whether an invalidation by tag or prefix also deletes the entries, so that the partner does not
    ///     read them any more. This lists all keys of the database. Without it, only Holdfast processes see an invalidation.
    /// - Throws: `CacheError` with code `invalidArgument` for a cluster, or a setting that is out of its range.
    public init(
        _ connection: RedisCacheConnection,
        partner: PythonPartner,
        deletesInvalidated: Bool = true
    ) throws(CacheError) {
        self.configuration = connection.configuration
        guard self.configuration.cluster == nil else {
            throw CacheError(
                .invalidArgument,
                "a cache that is shared with Python needs one Redis server, not a cluster"
            )
        }
        self.partner = partner
        self.deletesInvalidated = deletesInvalidated
        self.seal = ValueSeal(rule: partner.values)
        var configuration = connection.configuration
        // An invalidated value that stays on the server is valid again when its note is evicted.
        if deletesInvalidated { configuration.allowsEviction = true }
        // Changes do not wait for replicas here.
        configuration.replicas = 0
        do throws(LockError) {
            self.access = try RedisConnections(
                configuration,
                loop: MultiThreadedEventLoopGroup.singleton.any(),
                channel: connection.channel,
                tracksKeys: false
            ) { _ in }
        } catch {
            throw CacheError(.invalidArgument, error.message, underlying: error)
        }
    }

    deinit { self.access.close() }

    var client: RedisClient { self.access.client }

    /// Sends reading commands, and no others in between.
    func readInOrder(_ commands: [[String]], isConfirmed: Bool) async throws(LockError) -> [RedisReply] {
        guard case .one(let master) = self.access.servers else { return [] }
        let replies = try await self.client.read(on: master, commands, isConfirmed: isConfirmed)
        for case .error(let line) in replies {
            let error = RedisErrorLine(line)
            // A value of another type belongs to the partner and is no entry of a cache.
            if error.kind != "WRONGTYPE" { throw error.error }
        }
        return replies
    }

    func keys(_ namespace: String) -> PythonKeys { PythonKeys(self.partner.keys, cache: namespace) }

    /// Checks once whether the server accepts commands, and returns; see `CacheTier/run()`.
    ///
    /// - Throws: `CacheError` with code `tierRefused` if the server refuses the connection. A server that cannot be reached
    ///   or accepts no writes for now is no error.
    public func run() async throws {
        do throws(LockError) {
            _ = try await self.client.run(["PING"])
        } catch  where error.isLastingRefusal {
            throw error.cacheError
        } catch {
            // Each call reports an unreachable server by itself.
        }
    }

    // MARK: - Entries

    /// Writes entries; see `CacheTier/write(_:in:)`.
    ///
    /// A write is also refused if something was invalidated since the value was loaded. A write of a stale value removes the
    /// key.
    ///
    /// - Parameters:
    ///   - writes: The writes of a shared cache with ``PythonPartner/codec()``.
    ///   - namespace: The namespace.
    /// - Returns: A reply for each write, in order.
    /// - Throws: `CacheError`, with code `invalidArgument` if the cache has another codec, or settings that a plain value
    ///   cannot carry; any of the writes may have taken effect otherwise.
    public func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try CacheLimits.check(writes.map(\.key), in: namespace)
        var plain: [PlainWrite] = []
        for write in writes { plain.append(try PlainWrite(write, in: namespace, tier: self)) }
        let keys = self.keys(namespace)
        return try await withCacheErrors { () async throws(LockError) in
            try await self.client.concurrently(plain) { write throws(LockError) in
                let outcome = try await write.id.send { guarded throws(LockError) in
                    try await self.client.sendExpiring(to: .any) { encoder, isKnown, window in
                        PythonTierScripts.write.begin(&encoder, keys: 3, arguments: 12, isKnown: isKnown)
                        for key in [write.key, keys.note(write.key), keys.generations] { encoder.part(key) }
                        write.encode(&encoder)
                        encoder.part(guarded(window))
                        window.encode(&encoder)
                    }
                }
                guard let reply = outcome.reply else { throw .unreadableReply }
                return reply
            }
        }
    }

    /// Removes entries; see `CacheTier/remove(_:in:keepFor:)`.
    ///
    /// - Parameters:
    ///   - keys: The keys.
    ///   - namespace: The namespace.
    ///   - keepFor: How long values that were loaded before are rejected.
    /// - Returns: The versions of the removals, in order.
    /// - Throws: `CacheError`; any of the keys may have been removed then.
    public func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try CacheLimits.check(keys, in: namespace)
        let names = self.keys(namespace)
        return try await withCacheErrors { () async throws(LockError) in
            try await self.client.concurrently(keys) { key throws(LockError) in
                let valueKey = names.value(key)
                let answer = try await self.client.sendExpiring(to: .any) { encoder, isKnown, window in
                    PythonTierScripts.remove.begin(&encoder, keys: 2, arguments: 3, isKnown: isKnown)
                    encoder.part(valueKey)
                    encoder.part(names.note(valueKey))
                    encoder.part(keepFor.redisMilliseconds)
                    window.encode(&encoder)
                }
                guard let version = answer.reply.version else { throw .unreadableReply }
                return version
            }
        }
    }

    // MARK: - Generations

    /// Invalidates entries by a new generation, and deletes them if ``deletesInvalidated`` is set; see
    /// `CacheTier/invalidate(_:in:keepFor:)`.
    ///
    /// Values that the partner has written carry no tags.
    ///
    /// - Parameters:
    ///   - scope: The entries.
    ///   - namespace: The namespace.
    ///   - keepFor: How long the generation stays.
    /// - Returns: The new generation.
    /// - Throws: `CacheError`; the generation may have been set then.
    public func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
        try CacheLimits.check(scope, in: namespace)
        let names = self.keys(namespace)
        let (keys, word, prefix) =
            switch scope {
            case .all: ([names.generations], "all", "")
            case .prefix(let prefix): ([names.generations], "prefix", prefix)
            case .tag(let tag): ([names.generations, names.tag(tag)], "tag", "")
            }
        return try await withCacheErrors { () async throws(LockError) in
            let answer = try await self.client.sendExpiring(to: .any) { encoder, isKnown, window in
                PythonTierScripts.invalidate.begin(&encoder, keys: keys.count, arguments: 5, isKnown: isKnown)
                for key in keys { encoder.part(key) }
                encoder.part(word)
                encoder.part(keepFor.redisMilliseconds)
                encoder.part(prefix)
                window.encode(&encoder)
            }
            guard let generation = answer.reply.version else { throw .unreadableReply }
            if self.deletesInvalidated { try await self.delete(scope, in: namespace) }
            return generation
        }
    }

    /// Reads the generations of tags; see `CacheTier/marks(of:in:)`.
    ///
    /// - Parameters:
    ///   - tags: The tags.
    ///   - namespace: The namespace.
    /// - Returns: The generation of each tag, in order; 0 for a tag that was never invalidated.
    /// - Throws: `CacheError`.
    public func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try CacheLimits.check(tags: tags, in: namespace)
        guard !tags.isEmpty else { return [] }
        let names = self.keys(namespace)
        return try await withCacheErrors { () async throws(LockError) in
            let reply = try await self.client.run(["MGET"] + tags.map { names.tag($0) })
            guard let generations = reply.elements, generations.count == tags.count else { throw .unreadableReply }
            return generations.map { generation in
                if case .null = generation { return 0 }
                // A damaged generation makes all entries with the tag invalid.
                return generation.text.flatMap { UInt64($0) } ?? TierMarks.unreadable
            }
        }
    }
}

extension Duration {
    /// The longest TTL of a key.
    private static let longest: Duration = .seconds(10 * 365 * 24 * 60 * 60)

    /// The duration as Redis takes it.
    var redisMilliseconds: Int64 { max(1, min(self, Self.longest).millisecondsRoundedUp) }
}

extension RedisReply {
    /// The reply as a version or generation.
    var version: UInt64? { self.number.flatMap { UInt64(exactly: $0) } }
}

extension RedisClient {
    /// Sends a command for each item, all at the same time, so that they share packets.
    ///
    /// - Parameters:
    ///   - items: The items.
    ///   - body: Sends the command of one item.
    /// - Returns: A reply for each item, in order.
    /// - Throws: The first error, after all commands have ended.
    func concurrently<Item: Sendable, Reply: Sendable>(
        _ items: [Item],
        send body: @escaping @Sendable (Item) async throws(LockError) -> Reply
    ) async throws(LockError) -> [Reply] {
        if items.count == 1 { return [try await body(items[0])] }
        let outcomes = await withTaskGroup(of: (Int, Result<Reply, LockError>).self) { group in
            for (index, item) in items.enumerated() {
                group.addTask {
                    // The result is named before the tuple, which an optimised build can lose parts of otherwise.
                    let outcome: Result<Reply, LockError>
                    do throws(LockError) {
                        outcome = .success(try await body(item))
                    } catch {
                        outcome = .failure(error)
                    }
                    return (index, outcome)
                }
            }
            var outcomes = [Result<Reply, LockError>?](repeating: nil, count: items.count)
            for await (index, outcome) in group { outcomes[index] = outcome }
            return outcomes
        }
        var replies: [Reply] = []
        for outcome in outcomes { if let reply = try outcome?.get() { replies.append(reply) } }
        return replies
    }
}

extension PythonCacheTier {
    /// Its keys belong to the partner, so that Holdfast keeps no records of its own there.
    public var traits: TierTraits { TierTraits(server: self) { $0.hasForeignKeys = true } }
}
