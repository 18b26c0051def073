// SPDX-License-Identifier: Apache-2.0

import Holdfast
package import HoldfastCache
import HoldfastCore
import HoldfastSystem
import Synchronization

/// A table of which each server of a Redlock has a copy, and which works while a majority answers.
///
/// Each key is a register of CASPaxos (Rystsov, 2018). A change has a majority promise its ballot, and then accept the
/// row; both steps are conditional writes of a tier. A read takes the row with the highest ballot, and has a majority
/// accept it if the answers differ. Each step asks all servers, and goes on when a majority has answered.
///
/// The protocol needs servers that forget nothing. So ``QuorumServers`` gives a server that has restarted no vote until
/// ``QuorumFill`` has filled it.
package final class QuorumTable: DurableTable {
    typealias Reading = QuorumServers.Reading

    /// Another process has begun a round with a higher ballot.
    private struct Overtaken: Error {}

    /// The reply of a server to a step of a round.
    private enum Vote: Sendable {
        case granted(Reading)
        case refused(server: Int)

        var reading: Reading? { if case .granted(let reading) = self { reading } else { nil } }
    }

    /// The beginning of the namespaces of cells, which no cache can have.
    package static let namespacePrefix = "holdfast:values/"
    private static let pauses = RetrySchedule(base: .milliseconds(2), cap: .milliseconds(250))
    private static let maximumRounds = 40

    let tier: ShardedTier
    let servers: QuorumServers
    let clock: CacheClock
    /// The drivers of this process.
    let namespaces = Mutex<Set<String>>([])
    /// The drivers whose shards are known to have no values; see `QuorumTable+Shards.swift`.
    let emptiedNamespaces = Mutex<Set<String>>([])

    /// Creates a table on the servers of a tier.
    package init(on tier: ShardedTier, of service: CacheService) {
        self.tier = tier
        self.servers = QuorumServers(of: tier, service: service)
        self.clock = service.clock
    }

    package func read(_ keys: [String], in namespace: String) async throws -> [TierEntry] {
        let readings = try await self.servers.readQuorum(keys, in: namespace)
        var rows: [TierEntry] = []
        for (index, key) in keys.enumerated() {
            let cells = readings.map { $0.cells[index] }
            var cell = QuorumCell(latestOf: cells)
            if !self.isSettled(cells) { cell = try await self.change(key, in: namespace) { _ in } }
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
        var keys: Set<String> = []
        for voter in try await self.servers.readQuorum([], in: namespace) {
            try await self.servers.forEachBatch(in: QuorumServers.cells(of: namespace), on: voter.server) {
                keys.formUnion($0)
            }
        }
        return Array(keys)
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

    /// Returns the cell of a key that a server can be filled with.
    ///
    /// A round that is open may count on a vote that this server has forgotten, so a higher ballot ends it first.
    func finalCell(of key: String, in namespace: String, among cells: [QuorumCell]) async throws -> QuorumCell {
        let latest = QuorumCell(latestOf: cells)
        if self.isSettled(cells), cells.allSatisfy({ $0.promised <= latest.accepted }) { return latest }
        return try await self.retryingRounds {
            let readings = try await self.servers.readQuorum([key], in: namespace)
            return try await self.runRound(on: key, in: namespace, after: readings, retaining: .zero) { _ in }
        }
    }

    // MARK: - Rounds

    /// Has a majority accept a change of the latest cell, and returns the result.
    private func change(_ key: String, in namespace: String, by change: (inout QuorumCell) throws -> Void) async throws
        -> QuorumCell
    {
        try await self.retryingRounds {
            let readings = try await self.servers.readQuorum([key], in: namespace)
            let cells = readings.map { $0.cells[0] }
            let latest = QuorumCell(latestOf: cells)
            var changed = latest
            try change(&changed)
            if changed.writes == latest.writes, self.isSettled(cells) { return latest }
            return try await self.runRound(
                on: key,
                in: namespace,
                after: readings,
                retaining: changed.retention,
                by: change
            )
        }
    }

    private func retryingRounds(_ round: () async throws -> QuorumCell) async throws -> QuorumCell {
        do {
            return try await Self.pauses.retrying(
                attempts: Self.maximumRounds,
                while: { $0 is Overtaken },
                sleep: self.clock.sleep,
                round
            )
        } catch is Overtaken {
            throw CacheError.contention
        }
    }

    private func runRound(
        on key: String,
        in namespace: String,
        after readings: [Reading],
        retaining retention: Duration,
        by change: (inout QuorumCell) throws -> Void
    ) async throws -> QuorumCell {
        // The time keeps ballots growing when cells expire. Of equal ballots, only one gets a majority of promises.
        let ballot = readings.reduce(UInt64(clamping: WallClock.microseconds)) { max($0, $1.cells[0].promised + 1) }
        // Without a majority of filled servers, all that have answered vote.
        let needsFilled = readings.allSatisfy(\.isFilled)
        let promises = try await self.collectVotes(on: key, in: namespace, after: readings, needsFilled: needsFilled) {
            $0.promise(ballot, retaining: retention)
        }
        var known = promises.map { $0.cells[0] }
        // The majority that has promised can then lack a row that only one server still has.
        if !needsFilled { known += readings.map { $0.cells[0] } }
        var cell = QuorumCell(latestOf: known)
        try change(&cell)
        cell.accepted = ballot
        _ = try await self.collectVotes(on: key, in: namespace, after: promises, needsFilled: needsFilled) { [cell] in
            $0.accept(cell)
        }
        return cell
    }

    /// Makes one step of a round on all servers, and returns the cells of the majority that has agreed.
    private func collectVotes(
        on key: String,
        in namespace: String,
        after readings: [Reading],
        needsFilled: Bool,
        step: @escaping @Sendable (inout QuorumCell) -> Bool
    ) async throws -> [Reading] {
        let servers = self.servers
        @Sendable func granted(among votes: [Vote]) -> [Reading] {
            votes.compactMap(\.reading).filter { $0.isFilled || !needsFilled }
        }
        // When one of the last majority refuses, the round ends without waiting for a server that may be silent.
        @Sendable func isOvertaken(by vote: Vote) -> Bool {
            guard case .refused(let server) = vote else { return false }
            return readings.contains { $0.server == server }
        }
        let answers = await servers.ask(
            until: { granted(among: $0).count >= servers.majority || $0.contains(where: isOvertaken) },
            call: { server -> Vote in
                let known = readings.first { $0.server == server }
                do {
                    let reading = try await servers.update(key, in: namespace, on: server, after: known, change: step)
                    return reading.map(Vote.granted) ?? .refused(server: server)
                } catch let error as CacheError where error.code == .conflict {
                    return .refused(server: server)
                }
            }
        )
        let majority = granted(among: answers.replies)
        if majority.count >= servers.majority { return majority }
        let hasRefusal = answers.replies.contains { $0.reading == nil }
        if let failure = answers.failures.first, !hasRefusal { throw failure }
        throw Overtaken()
    }

    /// Returns whether a majority has the latest cell.
    private func isSettled(_ cells: [QuorumCell]) -> Bool {
        let latest = cells.map(\.accepted).max()
        return cells.count { $0.accepted == latest } >= self.servers.majority
    }
}

extension CacheService {
    /// Returns the table on the servers of a Redlock, which this service keeps filled from now on.
    ///
    /// - Parameters:
    ///   - tier: The tier of the service.
    ///   - namespace: The name of a driver.
    ///   - move: Moves values of Holdfast 0.4 into the table.
    /// - Returns: The table, which all drivers of the service share.
    package func quorumTable(on tier: ShardedTier, for namespace: String, moving move: @escaping QuorumTable.Move)
        -> QuorumTable
    {
        let fresh = QuorumTable(on: tier, of: self)
        let table = self.part(orKeep: fresh)
        table.namespaces.withLock { _ = $0.insert(namespace) }
        if table === fresh {
            self.warn(
                "sessions and idempotency keys on Redlock keep working, but are frozen and gain nothing; keep them in "
                    + "PostgreSQL, Redis Sentinel or a Cluster by cachesURL: or HOLDFAST_CACHES_STORE, as Production.md describes"
            )
            self.tasks.add { [weak self] in await QuorumFill.watch(table, moving: move, log: self?.warningLog) }
        }
        return table
    }
}
