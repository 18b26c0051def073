// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem
import Synchronization

/// A table of which each server of a Redlock has a copy, and which works while a majority answers.
///
/// Each key is a register of CASPaxos (Rystsov, 2018). A change has a majority promise its ballot, and then accept the
/// row; both steps are conditional writes of a tier. A read takes the row with the highest ballot, and writes it to the
/// servers that lack it. Each step waits for all servers that are not known to be down, so a row outlives their
/// replacement one by one.
package final class QuorumTable: DurableTable {
    /// A cell, and its version on a server.
    private struct Vote: Sendable {
        let server: Int
        var version: UInt64
        var cell: QuorumCell
    }

    /// Another process has changed the cells during a round.
    private struct Overtaken: Error {}

    /// The beginning of the namespaces of cells, which no cache can have.
    package static let namespacePrefix = "holdfast:values/"
    /// How long a cell stays at least, so that it refuses the late write of a lower ballot.
    private static let shortestRetention: Duration = .seconds(60)
    /// The age from which a row that a minority lacks is no longer on its way there.
    private static let repairDelay: Duration = .seconds(1)
    private static let pauses = RetrySchedule(base: .milliseconds(2), cap: .milliseconds(250))
    private static let probeInterval: Duration = .milliseconds(250)
    private static let maximumRounds = 40

    let tier: ShardedTier
    /// The servers that are down; a task of the service waits for each to answer again.
    let silentServers = Mutex<Set<Int>>([])
    /// When to read the sign of each namespace again; see `QuorumTable+Shards.swift`.
    let nextChecks = Mutex<[String: Int64]>([:])
    let service: CacheService

    private var majority: Int { self.tier.shards.count / 2 + 1 }

    /// Creates a table on the servers of a tier.
    package init(on tier: ShardedTier, of service: CacheService) {
        self.tier = tier
        self.service = service
    }

    package func read(_ keys: [String], in namespace: String) async throws -> [TierEntry] {
        var rows: [TierEntry] = []
        for (key, votes) in zip(keys, try await self.votes(on: keys, in: namespace)) {
            var cell = Self.latest(among: votes)
            if !self.isSettled(votes) { cell = try await self.change(key, in: namespace) { _ in } }
            rows.append(cell.row)
        }
        return rows
    }

    package func write(_ row: DurableRow, in namespace: String) async throws -> Bool {
        let id = UInt64.random(in: 0 ... .max)
        var replaced: QuorumCell?
        let result = try await self.change(row.key, in: namespace) { cell in
            // Another process can complete a round that has failed here.
            guard !cell.writes.contains(id) else { return }
            if let replaced, !cell.listsWrites(since: replaced) {
                throw CacheError.unknownOutcome
            }
            guard [0, row.expected ?? cell.row.version].contains(cell.row.version) else { return }
            replaced = cell
            cell.apply(row, id: id)
        }
        return result.writes.contains(id)
    }

    /// Returns all keys at once, because the servers list them in no order.
    package func keys(in namespace: String, from start: String) async throws -> [String] {
        guard start.isEmpty else { return [] }
        let lists = try await self.ask(self.tier.shards.indices) { _, tier in
            try await Self.allKeys(of: tier, in: Self.cells(of: namespace))
        }
        return Array(Set(lists.joined()))
    }

    static func allKeys(of tier: any CacheTier, in namespace: String) async throws -> [String] {
        var page = TierKeyPage(keys: [], next: nil)
        var keys: [String] = []
        repeat {
            page = try await tier.keys(in: namespace, prefix: "", after: page.next)
            keys += page.keys
        } while page.next != nil
        return keys
    }

    package func clear(_ keys: [String], in namespace: String) async throws {
        for batch in keys.chunked(by: 64) {
            try await withThrowingDiscardingTaskGroup { group in
                for key in batch { group.addTask { try await self.clear(key: key, in: namespace) } }
            }
        }
    }

    private func clear(key: String, in namespace: String) async throws {
        _ = try await self.change(key, in: namespace) { cell in
            guard cell.row.payload != nil else { return }
            let ttl = min(cell.timeToLive, CacheLimits.longestLife)
            let entry = TierEntry(payload: nil, version: DurableRow.clearedVersion)
            let tombstone = DurableRow(entry, for: key, timeToLive: ttl, replacing: nil)
            cell.apply(tombstone, id: .random(in: 0 ... .max))
        }
    }

    // MARK: - Rounds

    /// Has a majority accept a change of the latest cell, and returns the result.
    private func change(_ key: String, in namespace: String, by change: (inout QuorumCell) throws -> Void) async throws
        -> QuorumCell
    {
        do {
            return try await Self.pauses.retrying(
                attempts: Self.maximumRounds,
                while: { $0 is Overtaken },
                sleep: self.service.clock.sleep,
                { try await self.runRound(on: key, in: namespace, by: change) }
            )
        } catch is Overtaken {
            throw CacheError.contention
        }
    }

    private func runRound(on key: String, in namespace: String, by change: (inout QuorumCell) throws -> Void)
        async throws
        -> QuorumCell
    {
        var votes = try await self.votes(on: [key], in: namespace)[0]
        var cell = Self.latest(among: votes)
        let writes = cell.writes
        try change(&cell)
        if cell.writes == writes, self.isSettled(votes) { return cell }
        // The time keeps ballots growing when cells expire. Of equal ballots, only one gets a majority of promises.
        let ballot = votes.reduce(UInt64(clamping: WallClock.microseconds)) { max($0, $1.cell.promised + 1) }
        for index in votes.indices { votes[index].cell.promised = ballot }
        votes = try await self.store(votes, for: key, in: namespace)
        cell.promised = ballot
        cell.accepted = ballot
        for index in votes.indices { votes[index].cell = cell }
        _ = try await self.store(votes, for: key, in: namespace)
        return cell
    }

    private static func latest(among votes: [Vote]) -> QuorumCell {
        votes.map(\.cell).max { $0.accepted < $1.accepted } ?? QuorumCell(.absent)
    }

    /// Returns whether a majority has the latest cell, and no server is due to get it.
    private func isSettled(_ votes: [Vote]) -> Bool {
        let latest = Self.latest(among: votes)
        let count = votes.count { $0.cell.accepted == latest.accepted }
        return count == votes.count || count >= self.majority && latest.row.age < Self.repairDelay
    }

    // MARK: - Servers

    private static func cells(of namespace: String) -> String {
        Self.namespacePrefix + Hex.text(of: SHA256.hash(Array(namespace.utf8))).prefix(16)
    }

    /// Returns the votes of at least a majority for each key.
    private func votes(on keys: [String], in namespace: String) async throws -> [[Vote]] {
        let answers = try await self.ask(self.tier.shards.indices) { server, tier in
            try await tier.read(keys, in: Self.cells(of: namespace), for: .storage).entries.map {
                Vote(server: server, version: $0.version, cell: QuorumCell($0))
            }
        }
        return keys.indices.map { index in answers.map { $0[index] } }
    }

    /// Writes the cells that have not changed, which must be a majority, and returns them.
    private func store(_ votes: [Vote], for key: String, in namespace: String) async throws -> [Vote] {
        let stored = try await self.ask(votes.map(\.server)) { server, tier -> Vote? in
            guard var vote = votes.first(where: { $0.server == server }) else { return nil }
            let write = TierWrite(
                key: key,
                payload: vote.cell.encoded,
                timeToLive: max(vote.cell.retention, Self.shortestRetention),
                condition: .version(vote.version)
            )
            let reply = try await tier.write([write], in: Self.cells(of: namespace)).first
            guard case .written(let version)? = reply else { return nil }
            vote.version = version
            return vote
        }.compactMap(\.self)
        guard stored.count >= self.majority else { throw Overtaken() }
        return stored
    }

    /// Calls servers at the same time, and returns the replies of at least a majority.
    private func ask<Reply: Sendable>(
        _ servers: some Collection<Int> & Sendable,
        call: @escaping @Sendable (_ server: Int, any CacheTier) async throws -> Reply
    ) async throws -> [Reply] {
        let answering = self.silentServers.withLock { Set(servers).subtracting($0) }
        return try await withThrowingTaskGroup(of: Reply.self) { group in
            for server in servers where answering.contains(server) || answering.count < self.majority {
                group.addTask { try await self.ask(server: server, call: call) }
            }
            var replies: [Reply] = []
            var failure: any Error = Overtaken()
            while let result = await group.nextResult() {
                do { replies.append(try result.get()) } catch { failure = error }
            }
            guard replies.count >= self.majority else { throw failure }
            return replies
        }
    }

    private func ask<Reply>(server: Int, call: (Int, any CacheTier) async throws -> Reply) async throws -> Reply {
        do {
            let reply = try await call(server, self.tier.shards[server].tier)
            self.silentServers.withLock { _ = $0.remove(server) }
            return reply
        } catch let error as CacheError where error.code == .tierUnavailable {
            if self.silentServers.withLock({ $0.insert(server).inserted }) {
                let fields = ["server": self.tier.shards[server].name, "error": "\(error)"]
                self.service.warningLog?.log("a server of sessions does not answer", at: .warning, fields: fields)
                self.service.tasks.add { await self.awaitAnswer(of: server) }
            }
            throw error
        }
    }

    private func awaitAnswer(of server: Int) async {
        while (try? await self.service.clock.sleep(for: Self.probeInterval)) != nil,
            self.silentServers.withLock({ $0.contains(server) })
        {
            _ = try? await self.ask(server: server) { try await $1.read([], in: Self.cells(of: ""), for: .storage) }
        }
    }
}
