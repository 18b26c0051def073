// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastKeyValue
public import HoldfastTiers
import Synchronization

/// A cache tier that stores entries in Memcached, on one server or several.
///
/// ```swift
/// let tier = try MemcachedTier(url: "memcached://cache-1.internal,cache-2.internal?prefix=shop:")
/// let service = try CacheService(tier: tier)
/// ```
///
/// **Evictions and restarts** cost loads, and never make a removed or invalidated value valid again:
///
/// - Versions and generations are made of the start time of the server and its CAS values, so they always grow.
/// - A read at a key without an entry leaves a placeholder. The value that is loaded then is written only if the
///   placeholder is still there.
/// - All generations of a namespace are in one item. If it is lost, all entries of the namespace are invalid.
///
/// If nothing is at a key, and this process does not remember a read there, a conditional write is accepted only by a
/// server that has never evicted an item.
///
/// **Several servers** have the keys that `MemcachedConfiguration.placement` gives them. A process that finds another list in use
/// before it invalidates the whole namespace. While a server is down, calls for its keys fail, and the other keys are not affected. The generations of a
/// namespace are on one server; without it, keys of the namespace can only be removed.
///
/// **Times** have the resolution of the server, one second. An entry that should live for less than a second is not
/// stored, and none lives longer than 30 days.
///
/// **Other programs** may share the servers. A value that they write at the key of an entry counts as no entry, and the
/// next load replaces it. Their `delete` invalidates an entry, but does not stop a value that is being loaded to replace
/// it.
///
/// A cache on this tier applies every message on its bus. Applications with caches of the same name need different
/// buses or subjects, or cause each other additional reads.
public final class MemcachedTier: CacheTier {
    /// The first part of all keys, after the prefix of the configuration.
    public static let defaultPrefix = "hfc:"

    /// How often a change of an item is tried.
    private static let maximumAttempts = 100
    /// The number of namespaces whose generation tables are remembered.
    static let maximumNamespaces = 1024

    struct State: Sendable {
        /// The generation tables as of their last read.
        var tables: [[UInt8]: CachedGenerations] = [:]
        /// Whether generation tables were forgotten because there were too many.
        var hasForgotten = false
        /// The first process of each server that answered, by the index of the server.
        var first: [Int: MemcachedProcess] = [:]
        /// The servers that have lost items since then.
        var lossy: Set<Int> = []
        /// The namespaces for which the list of servers was checked, by the names of their items.
        var checkedLists: Set<String> = []
    }

    /// `memcached`.
    public var name: String { "memcached" }
    /// Counts its keys for operators.
    public var traits: TierTraits { TierTraits(counting: self) }
    /// The timeout of the connections.
    public var timeout: Duration? { self.client.configuration.timeout }
    /// `true`: the tier lets one process load a key for all.
    public var keepsLoadLocks: Bool { true }
    /// Two seconds, because the times of the write and of the read are whole seconds.
    public var timeUncertainty: Duration { .seconds(2) }
    /// The prefix of all keys.
    public let prefix: String
    /// Empty, so that no message is ignored: processes that share entries may spell and order their servers differently.
    public let keyspace = ""
    /// The connections.
    package let client: MemcachedClient

    /// A digest of the keys that each server has.
    let shares: [[UInt8]]
    let clock = ContinuousClock()
    let state = Mutex(State())
    let recentMisses = Mutex(RecentMisses())
    let invalidations = InvalidationBatcher()
    /// Orders the calls of this process that keep losing the race for an item, whose work would grow with their square.
    private let contended = KeyedLock<String>()
    /// Which servers are down; `nil` with one server, which the cache itself watches over.
    let breakers: ShardBreakers?

    /// Creates a tier with connections that others can use too.
    ///
    /// Keys start with the prefix of the configuration, followed by ``defaultPrefix``.
    ///
    /// - Parameter client: The connections.
    package init(_ client: MemcachedClient) {
        self.client = client
        self.shares = Self.shares(in: client.ring)
        self.prefix = client.configuration.prefix + Self.defaultPrefix
        let names = client.ring.nodes.map { "server '\($0.name)'" }
        self.breakers = names.count > 1 ? ShardBreakers(names, clock: self.clock) : nil
    }

    /// Creates a tier with its own connections, without connecting yet.
    ///
    /// - Parameter url: A URL as for `MemcachedConfiguration.init(url:)`. Errors never quote it.
    /// - Throws: `CacheError` with code `invalidArgument` if the URL is invalid.
    public convenience init(url: String) throws(CacheError) {
        let client: MemcachedClient
        do throws(MemcachedError) {
            client = try MemcachedClient(try MemcachedConfiguration(url: url))
        } catch {
            throw CacheFailure.error(error)
        }
        self.init(client)
    }

    func names(_ namespace: String) -> ItemNames { ItemNames(prefix: self.prefix, namespace: namespace) }

    /// Checks once whether the servers accept commands, and returns; see ``CacheTier/run()``.
    ///
    /// - Throws: `CacheError` with code `tierRefused` if a server refuses the connection. A server that cannot be reached
    ///   is no error.
    public func run() async throws {
        for pool in self.client.pools {
            do throws(MemcachedError) {
                _ = try await pool.send([.noOperation])
            } catch {
                let error = CacheFailure.error(error)
                if error.code == .tierRefused { throw error }
            }
        }
    }

    /// Reads entries and generations; see ``CacheTier/read(_:in:)``.
    ///
    /// Needs one round trip, in which the server of the generations usually only confirms that they have not changed.
    /// After an invalidation it needs a second one with servers before 1.6.40, and up to two more with several servers.
    ///
    /// - Parameters:
    ///   - keys: The keys. Those on a server that is down have no entry, if other keys do.
    ///   - namespace: The namespace.
    /// - Returns: An entry for each key, in order, and generations that are not newer than the entries.
    /// - Throws: `CacheError` if the server of the generations is down, or all those with the keys.
    public func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try CacheLimits.check(keys, in: namespace)
        if TierReadPurpose.unnamed != .inspection { try await self.checkServerList(for: namespace) }
        return try await MemcachedRead(of: keys, in: namespace, on: self).run()
    }

    // MARK: - Changes

    /// Writes entries; see ``CacheTier/write(_:in:)``.
    ///
    /// Needs one round trip for entries that are based on the last read of this process at a key without an entry, and
    /// two for others.
    ///
    /// - Parameters:
    ///   - writes: The writes. The servers limit the size of an item, by default to 1 MiB.
    ///   - namespace: The namespace.
    /// - Returns: A reply for each write, in order.
    /// - Throws: `CacheError`; any of the writes may have taken effect then.
    public func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try CacheLimits.check(writes.map(\.key), in: namespace)
        guard !writes.isEmpty else { return [] }
        try await self.checkServerList(for: namespace)
        let names = self.names(namespace)
        let epoch = try await self.recentTable(namespace, names: names).epoch
        let now = self.clock.now
        let changes = writes.map { write in
            let name = names.entry(write.key)
            var miss: RecentMisses.Miss?
            if case .version(let version) = write.condition {
                miss = self.recentMisses.withLock { $0.take(name.text, version: version) }
            }
            return ItemChange(name, purpose: .write(write, epoch: epoch), miss: miss, now: now)
        }
        return try await self.carryOut(changes)
    }

    /// Removes entries; see ``CacheTier/remove(_:in:keepFor:)``.
    ///
    /// Needs two round trips.
    ///
    /// - Parameters:
    ///   - keys: The keys.
    ///   - namespace: The namespace.
    ///   - keepFor: How long the tombstones stay, up to 30 days.
    /// - Returns: The versions of the tombstones, in order.
    /// - Throws: `CacheError`; any of the keys may have been removed then.
    public func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try CacheLimits.check(keys, in: namespace)
        try await self.checkServerList(for: namespace)
        let names = self.names(namespace)
        let (timeToLive, now) = (StoredItem.seconds(keepFor), self.clock.now)
        let changes = keys.map { ItemChange(names.entry($0), purpose: .remove(timeToLive: timeToLive), now: now) }
        return try await self.carryOut(changes).map { reply in
            switch reply {
            case .written(let version), .refused(let version): version
            }
        }
    }

    /// Carries out changes of different items, all at the same time.
    ///
    /// The error of one server is thrown after the changes on the others have ended.
    private func carryOut(_ changes: [ItemChange]) async throws(CacheError) -> [TierWriteReply] {
        var changes = changes
        var failure: CacheError?
        var failed: Set<Int> = []
        var lock: KeyedLock<String>.Request?
        defer { if let lock { self.contended.release(lock) } }
        var pauses = CacheLimits.pausesBetweenAttempts
        var generator = SystemRandomNumberGenerator()
        for attempt in 0..<(Self.maximumAttempts * 3) {
            let open = changes.indices.filter { changes[$0].reply == nil && !failed.contains($0) }
            if open.isEmpty {
                if let failure { throw failure }
                return changes.compactMap(\.reply)
            }
            // A pause between a read and its write would let others change the item.
            let hasLost = attempt > 2 && open.allSatisfy { changes[$0].readsNext }
            if hasLost {
                do {
                    if lock == nil {
                        let request = self.contended.request([changes[open[0]].name.text])
                        lock = request
                        try await self.contended.wait(for: request)
                    } else {
                        try await self.clock.sleep(for: pauses.next(using: &generator))
                    }
                } catch {
                    throw CacheError(
                        .tierUnavailable,
                        "the call was cancelled; it may have taken effect",
                        underlying: error
                    )
                }
            }
            let groups = Dictionary(grouping: open) { self.client.ring.index(of: changes[$0].name.text) }
            let steps = groups.map { server, indices in (server, indices, indices.map { changes[$0] }) }
            if let step = steps.first, steps.count == 1 {
                for (index, change) in zip(step.1, try await self.advance(step.2, on: step.0)) {
                    changes[index] = change
                }
                continue
            }
            let results = await withTaskGroup(of: Advance.self) { group in
                for (server, indices, part) in steps {
                    group.addTask {
                        do throws(CacheError) {
                            let next = try await self.advance(part, on: server)
                            return Advance(indices: indices, result: .success(next))
                        } catch {
                            return Advance(indices: indices, result: .failure(error))
                        }
                    }
                }
                return await group.reduce(into: []) { $0.append($1) }
            }
            for advance in results {
                switch advance.result {
                case .success(let next): for (index, change) in zip(advance.indices, next) { changes[index] = change }
                case .failure(let error):
                    failure = failure ?? error
                    failed.formUnion(advance.indices)
                }
            }
        }
        throw CacheError(.conflict, "others changed an entry during each attempt to write it")
    }

    /// The next state of changes on one server.
    private struct Advance: Sendable {
        let indices: [Int]
        let result: Result<[ItemChange], CacheError>
    }

    /// Makes the next step of changes on one server, with one round trip.
    private func advance(_ changes: [ItemChange], on server: Int) async throws(CacheError) -> [ItemChange] {
        var changes = changes
        let unclear = changes.contains { if case .confirm = $0.step { true } else { false } }
        if unclear {
            let process = changes.lazy.compactMap(\.process).first
            let hasLostNothing = try await self.hasLostNothing(server, process: process)
            for index in changes.indices { changes[index].confirm(hasLostNothing: hasLostNothing) }
        }
        // CAS values are valid for one process only.
        let latest = changes.lazy.compactMap(\.process).max { $0.startedAt < $1.startedAt }
        for index in changes.indices where changes[index].process != nil && changes[index].process != latest {
            changes[index].restart()
        }
        let open = changes.indices.filter { changes[$0].command != nil }
        guard !open.isEmpty else { return changes }
        guard let answer = try await self.send(open.compactMap { changes[$0].command }, to: server, only: latest) else {
            for index in open { changes[index].restart() }
            return changes
        }
        do throws(MemcachedError) {
            for (index, reply) in zip(open, answer.replies) { try changes[index].receive(reply, from: answer.process) }
        } catch {
            throw self.failure(ofCommand: error)
        }
        return changes
    }

    // MARK: - Losses

    /// Remembers the process of a server.
    func note(_ process: MemcachedProcess, of server: Int) {
        self.state.withLock { state in
            guard let first = state.first[server] else {
                state.first[server] = process
                return
            }
            if first != process { state.lossy.insert(server) }
        }
    }

    /// Whether a server has kept all its items since this tier knows it.
    ///
    /// - Parameters:
    ///   - server: The index of the server.
    ///   - process: The process that reported that there is no item.
    /// - Returns: Whether it has.
    /// - Throws: `CacheError` if the server does not answer.
    private func hasLostNothing(_ server: Int, process: MemcachedProcess?) async throws(CacheError) -> Bool {
        if self.state.withLock({ $0.lossy.contains(server) }) { return false }
        let answer = try await self.send([.statistics("")], to: server)
        let counts = answer.replies.first?.statistics ?? [:]
        let losses = ["evictions", "cmd_flush", "slab_reassign_evictions_nomem", "slab_reassign_busy_deletes"]
        // A count that is missing is unknown, apart from those of options.
        let hasLost = losses.contains { (counts[$0] ?? "0") != "0" } || counts["evictions"] == nil
        return self.state.withLock { state in
            if hasLost { state.lossy.insert(server) }
            return !state.lossy.contains(server) && answer.process == process
        }
    }
}
