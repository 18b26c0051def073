// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastKeyValue
import HoldfastTiers
import NIOCore
import Synchronization

/// One read of entries, together with the generations that say whether they are valid.
///
/// The generations of a namespace are in one item, its generation table. Each process caches that table. The rule of a
/// read is that **no entry may be older than the generations it is returned with**, so the table is read first. A server
/// answers in order, so the table and the entries on its server fit into one round trip. Different servers answer in any
/// order. There are three ways, and the first that works is taken:
///
/// 1. ``readWithCachedGenerations(_:)``, the usual one: ask all servers at once, and let the table's server confirm the
///    cached table. If it has not changed, the order of the answers does not matter.
/// 2. ``readWithWholeTable()``: if all keys are on the table's server, fetch the table and the entries together.
/// 3. ``readAfterRefresh()``: fetch the table, create or repair it if need be, and only then ask for the entries.
///
/// A key without an item gets a placeholder. Each miss goes to ``RecentMisses``, for the write that follows the load.
struct MemcachedRead: Sendable {
    /// The keys on one server.
    private struct Batch: Sendable {
        var commands: [MemcachedCommand] = []
        /// The index of each key among the keys of the read.
        var indices: [Int] = []
    }

    /// What the servers have answered, by the index of the server.
    private typealias Answers = [Int: MemcachedAnswer]

    /// How long a placeholder waits for the value that is loaded: as long as a tombstone would.
    private static let placeholderTimeToLive = StoredItem.seconds(CacheLimits.tombstoneTTL)

    private let tier: MemcachedTier
    private let namespace: String
    private let names: ItemNames
    private let items: [ItemNames.Name]
    /// The index of the server that has the generation table.
    private let tableServer: Int
    /// The keys by the index of their server.
    private var batches: [Int: Batch] = [:]

    private var isOnTableServer: Bool { self.batches.keys.allSatisfy { $0 == self.tableServer } }

    init(of keys: [String], in namespace: String, on tier: MemcachedTier) {
        let names = tier.names(namespace)
        self.tier = tier
        self.namespace = namespace
        self.names = names
        self.items = keys.map { names.entry($0) }
        self.tableServer = tier.client.ring.index(of: names.table)
        for (index, item) in self.items.enumerated() {
            let server = tier.client.ring.index(of: item.text)
            let get = MetaGet(item.text, placeholderLife: Self.placeholderTimeToLive)
            self.batches[server, default: Batch()].commands.append(.get(get))
            self.batches[server, default: Batch()].indices.append(index)
        }
    }

    func run() async throws(CacheError) -> TierReading {
        if let cached = self.tier.cachedGenerations(of: self.namespace),
            let reading = try await self.readWithCachedGenerations(cached)
        {
            return reading
        }
        if self.isOnTableServer, let reading = try await self.readWithWholeTable() { return reading }
        return try await self.readAfterRefresh()
    }

    /// Reads in one round trip; `nil` if the table has changed and the answers cannot be used.
    private func readWithCachedGenerations(_ cached: CachedGenerations) async throws(CacheError) -> TierReading? {
        let answers = try await self.askServers(tableCommand: self.tier.tableCommand(self.names, cached: cached))
        guard let current = self.generations(in: answers, cached: cached) else { return nil }
        // From Memcached 1.6.40, a server sends a changed table at once. Entries of other servers can be older than that table.
        guard current.cas == cached.cas || self.isOnTableServer else { return nil }
        return self.reading(of: answers, with: current.table)
    }

    /// Reads the table and the entries of its server in one round trip; `nil` if the table is missing or unusable.
    private func readWithWholeTable() async throws(CacheError) -> TierReading? {
        let answers = try await self.askServers(tableCommand: self.tier.tableCommand(self.names, cached: nil))
        return self.generations(in: answers, cached: nil).map { self.reading(of: answers, with: $0.table) }
    }

    /// Reads the table, and then the entries.
    private func readAfterRefresh() async throws(CacheError) -> TierReading {
        let table = try await self.tier.refreshGenerations(self.namespace, names: self.names).table
        return self.reading(of: try await self.askServers(tableCommand: nil), with: table)
    }

    // MARK: - Asking the servers

    /// Asks all servers for their entries at the same time.
    ///
    /// - Parameter tableCommand: What the table's server is asked before its entries.
    /// - Returns: The answers of the servers that are up.
    /// - Throws: `CacheError` if the table's server has failed, or all servers with keys.
    private func askServers(tableCommand: MetaGet?) async throws(CacheError) -> Answers {
        var requests = self.batches.mapValues(\.commands)
        if let tableCommand { requests[self.tableServer, default: []].insert(.get(tableCommand), at: 0) }
        if requests.count == 1, let (server, commands) = requests.first {
            return [server: try await self.tier.send(commands, to: server)]
        }
        let results = await withTaskGroup(of: (Int, Result<MemcachedAnswer, CacheError>).self) { group in
            for (server, commands) in requests { group.addTask { (server, await self.ask(server, for: commands)) } }
            return await group.reduce(into: [(Int, Result<MemcachedAnswer, CacheError>)]()) { $0.append($1) }
        }
        var answers: Answers = [:]
        for case (let server, .success(let answer)) in results { answers[server] = answer }
        let hasEntries = answers.keys.contains { self.batches[$0] != nil }
        for case (let server, .failure(let error)) in results {
            let isFatal = server == self.tableServer || !hasEntries
            if isFatal { throw error }
        }
        return answers
    }

    private func ask(_ server: Int, for commands: [MemcachedCommand]) async -> Result<MemcachedAnswer, CacheError> {
        do throws(CacheError) {
            let answer = try await self.tier.send(commands, to: server)
            return .success(answer)
        } catch {
            return .failure(error)
        }
    }

    // MARK: - Reading the answers

    /// Returns the table that its server has confirmed or sent; `nil` if it has done neither.
    private func generations(in answers: Answers, cached: CachedGenerations?) -> CachedGenerations? {
        guard let answer = answers[self.tableServer], let reply = answer.replies.first else { return nil }
        return self.tier.table(reply, from: answer.process, cached: cached, in: self.namespace)
    }

    /// Returns the entries in the order of the keys; those of a server that is down are absent.
    private func reading(of answers: Answers, with table: GenerationTable) -> TierReading {
        var entries = [TierEntry](repeating: .absent, count: self.items.count)
        for (server, batch) in self.batches {
            guard let answer = answers[server] else { continue }
            // The reply about the table, if there is one, comes first.
            for (index, reply) in zip(batch.indices, answer.replies.suffix(batch.indices.count)) {
                entries[index] = self.entry(reply, name: self.items[index], epoch: table.epoch, process: answer.process)
            }
        }
        return TierReading(entries: entries, marks: table.marks)
    }

    /// Returns the entry in a reply, and remembers a miss for the write that may follow.
    private func entry(
        _ reply: MemcachedReply,
        name: ItemNames.Name,
        epoch: UInt64,
        process: MemcachedProcess
    ) -> TierEntry {
        let item = StoredItem(reply, long: name.long)
        // A server without memory for a placeholder leaves nothing that a write could be based on.
        guard item.exists else { return .absent }
        let version = item.kind == .nothing ? 0 : process.version(of: item.cas)
        // An entry of another epoch was written under a table that is lost, so its invalidations are unknown.
        if item.kind == .entry, item.epoch == epoch, let payload = item.payload {
            self.tier.recentMisses.withLock { $0.forget(name.text) }
            return TierEntry(payload: Array(payload.readableBytesView), version: version, age: item.age)
        }
        let end = self.tier.clock.now.advanced(by: .seconds(Int64(item.tombstoneLeft)))
        let miss = RecentMisses.Miss(process: process, cas: item.cas, version: version, tombstoneEnd: end)
        self.tier.recentMisses.withLock { $0.note(miss, at: name.text) }
        return TierEntry(payload: nil, version: version, age: item.age)
    }
}
