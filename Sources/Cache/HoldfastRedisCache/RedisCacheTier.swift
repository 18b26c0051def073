// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
public import HoldfastRedisClient
public import HoldfastTiers
import Synchronization

/// A cache tier that stores entries in Redis: on one server, a master behind Sentinel, or a cluster.
///
/// An entry is one string key, `<prefix><namespace>:<key>`. Its value is a short head with version and token, followed
/// by the envelope (see `Docs/Internals/Formats.md`). A value of another program at such a key counts as absent, with version 0.
/// Only removals and writes with the condition ``TierWrite/Condition/always`` or `version(0)` overwrite it.
///
/// **Repeated calls.** If a connection fails before the reply arrives, the call is sent again within the configured
/// timeout. A removal or invalidation can therefore take effect twice, which is harmless. A conditional write is not
/// refused because of its own first copy, which it recognises by an id or its fencing token. No copy takes effect after
/// the call has ended: the server refuses one that is late, and the call lasts until then, also if it is cancelled.
///
/// **Round trips.** A read costs one, and one more if the entry has tags. The read of a missing key also claims
/// it, so a load adds only the write, and one more for a stale or invalidated entry. Behind a proxy or a tier of your
/// own, a load adds three.
///
/// **Late commands.** The server refuses a change that arrives more than 500 ms late, and a call that still waits sends
/// it again with twice that time. This relies on the server's clock not being set back meanwhile. A `set` or `update`
/// whose reply was lost throws `tierUnavailable` if the entry no longer shows whether it took effect.
///
/// **Eviction.** The server may evict any key, under any policy. This costs loads, and never makes a removed or
/// invalidated value valid again: lost generations are replaced by higher ones, and a loaded value is stored only while
/// its key has the version that the load has read. A lock service refuses such a server, but the tier keeps the
/// locks of loads itself.
///
/// **A server that evicts nothing** counts as full at nine tenths of its `maxmemory`, which leaves room for locks and
/// sessions. The tier then refuses new values. Removals, expiries and invalidations work, and a value that
/// could not be replaced is removed.
///
/// **Failovers and restarts.** A new master can lack the latest changes, because replication is asynchronous. If it lacks
/// one that a running process has made or has heard of, or has started from a snapshot, caches load their entries again.
/// So they do if a process that has not seen the failover is the first to use them afterwards.
/// With ``RedisConfiguration/replicas``, a change returns only when that many replicas have it. Otherwise it throws
/// `tierUnavailable`, although the master has it.
///
/// The Redis user needs only the permissions of ``RedisCachePermissions/rules(prefix:channel:isCluster:)``.
///
/// ### How a lost change is detected
///
/// A process remembers the replication id and offset after the changes that it has made, or has heard of on a
/// ``RedisCacheBus`` of the same connection. It compares them with each new master before it uses an entry from there.
/// An idle process does so within 200 ms after it has lost its connection.
///
/// - After a start from an append-only file, entries stay unless the key of one of the last 32 changes is older, or is
///   missing although this process wrote it. Without `INFO`, only an older key shows a loss or a snapshot.
/// - A new process recognises a snapshot too, unless the server has since turned on `appendonly` or been replaced.
/// - After `CONFIG RESETSTAT`, a promoted replica looks like a snapshot. Its entries stay if a cache has used it between
///   the promotion and the reset, and it has kept its scripts.
/// - Of several shards, only the affected one is loaded again, unless it records the invalidations.
/// - Values that cannot be loaded again, such as sessions, stay as the server has them.
/// - Other processes can read the old value until one that knows of the loss reaches the new master. With a bus on
///   another server, the value then stays in their memory for up to `revalidationInterval`.
/// - The offset is read up to 200 ms after a change. Until then only its key can show the loss, and not after another
///   process has written that key on the new master.
///
/// ### Confirmed reads
///
/// A read at the level `.confirmed` throws `tierUnavailable` if its server may have been replaced.
///
/// - Behind Sentinel, most Sentinels of the URL must answer and name that server.
/// - In a cluster, a master that is cut off stops answering after `cluster-node-timeout`. This does not protect reads
///   with `cluster-allow-reads-when-down`, nor for that time after a `FORCE` or `TAKEOVER`.
/// - At one address, `INFO` must show a master that meets its `min-replicas-to-write` and has heard from `replicas=`
///   replicas in the last 3 s. Without either setting, or without `INFO`, an isolated former master is not recognised.
///
/// ### Changes that too few replicas confirm
///
/// - The other processes still drop the entry. A call that timed out behind others was not sent, and its message says
///   so.
/// - The service repeats a removal or invalidation once, and again if the master changes. After a `set` it removes the
///   key. An `update` and the commands of operators are not repeated.
/// - The health check reports `tier` for 10 s, and `invalidation` until the replicas have the change.
/// - Write-through throws although the source has the change. Its lock is not confirmed either, so `lockOutage`
///   applies.
/// - Write-behind returns. The entry stays until the writer has been called for the key, and is then removed.
/// - Loaded values, load locks, saved keys, usage and reports never wait for replicas.
///
/// ### Reads from replicas
///
/// A process compares offsets ten times in `replica-lag`. After a change it reads the key on the master until the next
/// comparison; after the invalidation of a prefix or of everything, all keys. The master also gets refreshes, reads
/// under a lock, the generations of tags, and all reads while the bus is not connected.
///
/// At most 16 replicas are used. One is skipped if it has `replica-announced no`, lags, loads its data, has lost its
/// master, was promoted, refuses the read, or has not answered within `replica-timeout`. In a cluster, a cache reads
/// replicas only while the master with its generations has a usable one.
public final class RedisCacheTier: CacheTier, BatchInvalidatingTier, ClaimingTier {
    /// The default prefix of keys, after the prefix of the connections.
    public static let defaultPrefix = "hfc:"
    /// The maximum size of an envelope, in bytes.
    ///
    /// A reply of more than 16 MB closes the connection.
    public static let maximumPayload = 8 << 20

    /// The maximum length of a prefix, in bytes.
    private static let longestPrefix = 128
    /// The longest lifetime of a key.
    private static let longest: Duration = .seconds(10 * 365 * 24 * 60 * 60)

    /// `redis`.
    public var name: String { "redis" }
    /// The timeout of the connections.
    public var timeout: Duration? { self.connection.configuration.timeout }
    /// The prefix of all keys.
    public let prefix: String
    /// The number of the database and the prefix.
    public var keyspace: String { self.losses.keyspace }
    /// The connections.
    public let connection: RedisCacheConnection

    /// Counts and measures its keys for operators, and reads replicas if it is configured to.
    public var traits: TierTraits {
        var traits = TierTraits(server: self) { server in
            server.counter = self
            server.gauge = self
            server.retention = self
            server.trimmer = self
            server.hasNodePerCache = self.isCluster
        }
        traits.readsVersions = true
        traits.claims = self
        traits.batches = self
        traits.restarts = self
        traits.replicas = self.connection.configuration.readsFromReplicas ? self : nil
        return traits
    }

    /// Whether the tier keeps the locks of loads; `true` unless it was set.
    public let keepsLoadLocks: Bool

    package var claims: (any TierClaimStore)? {
        self.isCluster || self.hasAllKeys.load(ordering: .relaxed) ? self.visibleClaims : nil
    }
    package var visibleClaims: (any TierClaimStore)? { RedisClaims(tier: self) }

    package func claimedKeys() async throws -> [ClaimedKey] { try await RedisClaims(tier: self).claimedKeys() }

    var isCluster: Bool { self.connection.configuration.cluster != nil }

    /// Whether a load has found that one script can reach all keys, which it cannot behind some proxies.
    private let hasAllKeys = Atomic(false)
    /// Those of the masters of a cluster.
    let breakers = ShardBreakers(clock: ContinuousClock())
    private let allowance = MemoryAllowance()
    let losses: LossDetector
    let restores: RestoreCheck
    /// When this tier has changed the keys of entries and generations, which a replica must have.
    let changes = RecentChanges()

    /// The current generations of namespaces as of their last read, and whether a cache has read them.
    let seen = Mutex<[[UInt8]: (generation: UInt64, isCache: Bool)]>([:])

    /// Creates a tier with connections that others can use too.
    ///
    /// - Parameters:
    ///   - connection: The connections.
    ///   - prefix: The prefix of all keys, which must not contain braces or start the keys of another program. By default it
    ///     is the ``RedisConfiguration/prefix`` of the connections and ``defaultPrefix``, such as `staging:hfc:`.
    ///   - keepsLoadLocks: Whether the tier keeps the locks of loads, which works on a server that evicts keys too.
    ///     Otherwise the lock service guards the loads, or each process loads for itself.
    /// - Throws: `CacheError` with code `invalidArgument` if the prefix is invalid.
    public init(_ connection: RedisCacheConnection, prefix: String? = nil, keepsLoadLocks: Bool = true)
        throws(CacheError)
    {
        let prefix = prefix ?? connection.prefix + Self.defaultPrefix
        // A prefix from a URL may have the full length before the default prefix is appended.
        let isShort = prefix.utf8.count <= Self.longestPrefix || prefix == connection.prefix + Self.defaultPrefix
        guard isShort, !prefix.utf8.contains(where: { $0 == UInt8(ascii: "{") || $0 == UInt8(ascii: "}") }) else {
            throw CacheError(
                .invalidArgument,
                "the prefix of a cache has a brace or is longer than \(Self.longestPrefix) bytes"
            )
        }
        self.connection = connection
        self.prefix = prefix
        self.keepsLoadLocks = keepsLoadLocks
        self.losses = LossDetector(connection, prefix: prefix)
        self.restores = RestoreCheck(connection, prefix: prefix, losses: self.losses)
    }

    /// Creates a tier with its own connections, without connecting yet.
    ///
    /// - Parameters:
    ///   - configuration: The address and options of the servers.
    ///   - prefix: The prefix of all keys, as for ``init(_:prefix:keepsLoadLocks:)``.
    /// - Throws: `CacheError` with code `invalidArgument` if a setting is out of its range.
    public convenience init(configuration: RedisConfiguration, prefix: String? = nil) throws(CacheError) {
        try self.init(try RedisCacheConnection(configuration: configuration), prefix: prefix)
    }

    var client: RedisClient { self.connection.client }

    func keys(_ namespace: String) -> CacheKeys {
        CacheKeys(prefix: self.prefix, namespace: namespace, isInCluster: self.isCluster)
    }

    /// Checks once whether the server accepts commands, and returns; see ``CacheTier/run()``.
    ///
    /// - Throws: `CacheError` with code `tierRefused` if the server refuses the connection. A server that cannot be
    ///   reached or accepts no writes for now is not an error.
    public func run() async throws { try await self.connection.check() }

    /// Finds out before the first load whether its claim can be beside its entry.
    func locateClaims() async {
        if !self.hasAllKeys.load(ordering: .relaxed), await self.client.hasAllKeys() {
            self.hasAllKeys.store(true, ordering: .relaxed)
        }
    }

    // MARK: - Entries

    /// Writes entries; see ``CacheTier/write(_:in:)``.
    ///
    /// Runs one script for each entry, all at the same time. The keys must differ, because the order of the writes is
    /// undefined.
    ///
    /// - Parameters:
    ///   - writes: The writes, with envelopes of at most ``maximumPayload`` bytes.
    ///   - namespace: The namespace.
    /// - Returns: A reply for each write, in order.
    /// - Throws: `CacheError`; any of the writes may have taken effect then.
    public func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try await self.write(writes, in: namespace, endsClaims: false).map { try $0.write.get() }
    }

    /// Writes entries; with `endsClaims`, each write ends the claim that has its token.
    func write(_ writes: [TierWrite], in namespace: String, endsClaims: Bool) async throws
        -> [ClaimedWriteReply]
    {
        try CacheLimits.check(writes.map(\.key), in: namespace)
        for write in writes where write.payload.count > Self.maximumPayload {
            throw CacheError(
                .invalidArgument,
                "the redis tier takes at most \(Self.maximumPayload) bytes per entry, not \(write.payload.count)"
            )
        }
        let names = self.keys(namespace)
        return try await withCacheErrors(prefix: self.prefix) { () async throws(LockError) in
            try await self.client.atOnce(writes) { write throws(LockError) in
                do throws(LockError) {
                    return try await self.onMaster(of: write.key, in: names) { () async throws(LockError) in
                        try await self.write(one: write, in: namespace, endsClaim: endsClaims && write.token != 0)
                    }
                } catch {
                    guard writes.count > 1, let outage = error.outageOfMaster else { throw error }
                    return ClaimedWriteReply(failure: outage)
                }
            }
        }
    }

    private func write(one write: TierWrite, in namespace: String, endsClaim: Bool) async throws(LockError)
        -> ClaimedWriteReply
    {
        let names = self.keys(namespace)
        let key = names.entry(write.key)
        var minimum =
            write.purpose == .storage ? self.restores.minimum(in: namespace) : self.losses.minimum(in: namespace)
        if case .version(let seen) = write.condition, seen > 0, write.purpose != .storage {
            // The master may have lost a removal that came after the writer's read.
            minimum = try await self.losses.minimum(in: namespace, checking: [key])
            guard seen >= minimum else { return ClaimedWriteReply(.refused(version: seen)) }
        }
        let condition =
            switch write.condition {
            case .always: "always"
            case .version(let version): CacheRecord.digits(version, width: 16)
            }
        let token = CacheRecord.digits(write.token, width: 20)
        let ttl = Self.milliseconds(write.timeToLive)
        let content =
            CacheRecord.times(of: write.payload[...]).map { $0.fresh > .zero ? "fresh" : "expired" } ?? "other"
        let master = self.connection.access.knownMaster(of: key)
        let asksForRoom =
            content == "fresh" && write.purpose != .storage
            && !self.allowance.take(key.utf8.count + write.payload.count, on: master)
        let id = WriteID(of: write)
        let step = Step(
            key: key,
            namespace: namespace,
            keptFor: write.timeToLive,
            isExpendable: write.purpose == .expendable
        )
        let outcome = try await id.send { [minimum] guarded throws(LockError) in
            try await self.send(step) { encoder, isKnown, window in
                CacheScripts.write.begin(&encoder, keys: endsClaim ? 2 : 1, arguments: 12, isKnown: isKnown)
                encoder.part(key)
                if endsClaim { encoder.part(names.claim(write.key)) }
                encoder.part(condition)
                encoder.part(token)
                encoder.part(ttl)
                encoder.part(write.payload)
                encoder.part(content)
                encoder.part(Int64(id.number))
                encoder.part(Int64(clamping: minimum))
                encoder.part(write.tombstoneTTL.millisecondsRoundedUp)
                encoder.part(guarded(window))
                encoder.part(asksForRoom ? "1" : "0")
                window.encode(&encoder)
            }
        }
        let answer = outcome.answer
        guard let result = outcome.reply else { throw CacheFailure.unreadable }
        guard case .written(let version) = result else { return ClaimedWriteReply(result) }
        if asksForRoom, let room = answer.reply.elements?.dropFirst(2).first, case .integer(let bytes) = room {
            self.allowance.note(room: Int(clamping: bytes), on: master)
        }
        let isAwaited = endsClaim && (answer.isRepeat || answer.reply.elements?.last == .integer(1))
        let reply = ClaimedWriteReply(result, isAwaited: isAwaited)
        self.note(step, version: version, by: answer)
        // A session that is lost has ended, so its creation needs no checkpoint.
        if write.purpose == .storage, write.condition != .version(0) {
            try await self.restores.record(version, in: namespace, by: answer)
        }
        guard !step.isExpendable, write.purpose != .queuedChange else { return reply }
        if answer.reply.elements?.first == .integer(0), self.connection.configuration.replicas > 0 {
            // The first copy of the call took effect, but its reply was lost, and with it the confirmations.
            throw self.shortfall(0, of: UnconfirmedChange())
        }
        try self.requireConfirmations(of: [answer])
        return reply
    }

    /// Removes entries; see ``CacheTier/remove(_:in:keepFor:)``.
    ///
    /// Runs one script for each key, all at the same time. A new tombstone stays at least as long as the one it
    /// replaces, and outlives an entry that is written over it and ends earlier.
    ///
    /// - Parameters:
    ///   - keys: The keys.
    ///   - namespace: The namespace.
    ///   - keepFor: How long the tombstones stay.
    /// - Returns: The versions of the tombstones, in order.
    /// - Throws: `CacheError`; any of the keys may have been removed then.
    public func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try CacheLimits.check(keys, in: namespace)
        let (names, ttl) = (self.keys(namespace), Self.milliseconds(keepFor))
        return try await withCacheErrors(prefix: self.prefix) { () async throws(LockError) in
            let answers = try await self.client.atOnce(keys) { key throws(LockError) in
                let step = Step(key: names.entry(key), namespace: namespace, keptFor: keepFor)
                let answer = try await self.onMaster(of: key, in: names) { () async throws(LockError) in
                    try await self.send(step) { encoder, isKnown, window in
                        CacheScripts.remove.begin(&encoder, keys: 1, arguments: 3, isKnown: isKnown)
                        encoder.part(step.key)
                        encoder.part(ttl)
                        window.encode(&encoder)
                    }
                }
                guard let version = answer.reply.version else { return answer }
                self.note(step, version: version, by: answer)
                try await self.restores.record(version, in: namespace, by: answer)
                return answer
            }
            let versions = answers.compactMap(\.reply.version)
            guard versions.count == keys.count else { throw CacheFailure.unreadable }
            try self.requireConfirmations(of: answers, removing: keys)
            return versions
        }
    }

    // MARK: - Generations

    /// Invalidates entries by a new generation; see ``CacheTier/invalidate(_:in:keepFor:)``.
    ///
    /// Runs one script. See `CacheLimits.maximumPrefixes` for the limit of prefixes.
    ///
    /// - Parameters:
    ///   - scope: The entries.
    ///   - namespace: The namespace.
    ///   - keepFor: How long the generation is kept.
    /// - Returns: The new generation.
    /// - Throws: `CacheError`; the generation may have been set then.
    public func invalidate(
        _ scope: InvalidationScope,
        in namespace: String,
        keepFor: Duration
    ) async throws -> UInt64 {
        try await self.invalidate(all: [scope], in: namespace, keepFor: keepFor)[0]
    }

    /// Few enough for a script of some milliseconds.
    package var maximumInvalidations: Int { 64 }

    package func invalidate(all scopes: [InvalidationScope], in namespace: String, keepFor: Duration) async throws
        -> [UInt64]
    {
        let names = self.keys(namespace)
        var tagKeys: [String] = []
        var arguments = [String(Self.milliseconds(keepFor))]
        var steps: [Step] = []
        for scope in scopes {
            try CacheLimits.check(scope, in: namespace)
            let (keys, words): ([String], [String]) =
                switch scope {
                case .all: ([], ["all", ""])
                case .prefix(let prefix): ([], ["prefix", prefix])
                case .tag(let tag): (names.tag(tag), ["tag", tag])
                }
            tagKeys += keys
            arguments += words
            steps.append(Step(key: keys.first ?? names.generations, namespace: namespace, keptFor: keepFor))
        }
        guard let first = steps.first else { return [] }
        let keys = [names.generations, names.index] + tagKeys + (tagKeys.isEmpty ? [] : [names.invalidatedTags])
        defer { for step in steps.dropFirst() { self.changes.note(step.key) } }
        return try await withCacheErrors(prefix: self.prefix) { [arguments, steps] () async throws(LockError) in
            let answer = try await self.send(first) { encoder, isKnown, window in
                let script = CacheScripts.invalidate
                script.begin(&encoder, keys: keys.count, arguments: arguments.count + 2, isKnown: isKnown)
                for part in keys + arguments { encoder.part(part) }
                window.encode(&encoder)
            }
            let generations = answer.reply.elements?.compactMap(\.version) ?? []
            guard generations.count == steps.count else { throw CacheFailure.unreadable }
            for (step, generation) in zip(steps, generations) { self.note(step, version: generation, by: answer) }
            try await self.restores.record(generations.max() ?? 0, in: namespace, by: answer)
            try self.requireConfirmations(of: [answer])
            return generations
        }
    }

    // MARK: - One change

    /// The change of one key on the server.
    private struct Step: Sendable {
        let key: String
        let namespace: String
        /// How long the key stays at least.
        let keptFor: Duration
        /// Whether its loss would only cost a load.
        var isExpendable = false
        let start = ContinuousClock.now
    }

    /// Runs the script of a change.
    private func send(_ step: Step, encode: @escaping RedisClient.ExpiringCommand) async throws(LockError)
        -> RedisClient.Answer
    {
        // A call that fails may have taken effect too.
        defer { self.changes.note(step.key) }
        let slot = RedisSlot(of: step.key)
        return try await self.client.sendExpiring(
            to: .slot(slot),
            awaitsReplicas: !step.isExpendable,
            encode
        )
    }

    /// Remembers a change that a failover must not undo.
    private func note(_ step: Step, version: UInt64, by answer: RedisClient.Answer) {
        guard !step.isExpendable else { return }
        let end = step.start + min(step.keptFor, Self.longest)
        self.losses.note(
            .init(key: step.key, version: version, server: answer.server, keptUntil: end),
            in: step.namespace
        )
    }

    private static func milliseconds(_ duration: Duration) -> Int64 {
        max(1, min(duration, self.longest).millisecondsRoundedUp)
    }
}

extension RedisReply {
    /// The reply as a version or generation.
    var version: UInt64? { self.number.flatMap { UInt64(exactly: $0) } }
}

extension RedisClient {
    /// Sends a command for each item, all at the same time, so that commands of one connection share packets.
    ///
    /// - Parameters:
    ///   - items: The items.
    ///   - body: Sends the command of one item.
    /// - Returns: A reply for each item, in order.
    /// - Throws: The first error, after all commands have ended.
    func atOnce<Item: Sendable, Reply: Sendable>(
        _ items: [Item],
        send body: @escaping @Sendable (Item) async throws(LockError) -> Reply
    ) async throws(LockError) -> [Reply] {
        if items.count == 1 { return [try await body(items[0])] }
        let outcomes = await withTaskGroup(of: (Int, Result<Reply, LockError>).self) { group in
            for (index, item) in items.enumerated() {
                group.addTask {
                    // Create the result before the tuple; an optimised build can lose the first element otherwise. See
                    // `MultiAcquisition`.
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
