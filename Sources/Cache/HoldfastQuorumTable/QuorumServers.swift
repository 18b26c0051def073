// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastSystem
import Synchronization

/// The servers of a ``QuorumTable``: how their cells are read and written, and which of them vote.
///
/// A server that has restarted may have lost cells. It votes again when ``QuorumFill`` has given it a *marker*: an entry
/// beside the cells of a namespace that names the present run of the server. Each read includes the marker.
final class QuorumServers: Sendable {
    /// What one server has of some keys.
    struct Reading: Sendable {
        let server: Int
        let run: String?
        /// The run for which the server was filled; `nil` if it never was.
        let marker: [UInt8]?
        /// The version of the marker, which is empty during the first fill; `nil` if the server has none.
        var markerVersion: UInt64?
        var cells: [QuorumCell]
        /// The version of each cell on the server.
        var versions: [UInt64]

        var isFilled: Bool { self.marker == QuorumServers.marker(of: self.run) }

        /// Returns the reading of one of the keys.
        subscript(index: Int) -> Reading {
            var reading = self
            reading.cells = [self.cells[index]]
            reading.versions = [self.versions[index]]
            return reading
        }
    }

    /// The outcomes of a call to all servers.
    struct Answers<Reply: Sendable>: Sendable {
        var replies: [Reply] = []
        var failures: [any Error] = []
    }

    /// Weak, because the service keeps its table.
    private struct Owner: Sendable { weak var service: CacheService? }

    /// No value has this name, because a plain name cannot begin as hashed names do.
    private static let markerKey = "holdfast:sha256:filled"
    /// The number of keys that a listing hands over at a time.
    private static let batchSize = 64
    /// How often a write reads a cell again that another call has changed.
    private static let maximumAttempts = 8

    let shards: [ShardedTier.Shard]
    private let owner: Owner
    /// What tells the run of each server.
    private let runs: [(any RestartableTier)?]
    private let purpose: TierReadPurpose
    /// The namespaces in which this process has seen a marker.
    private let markedNamespaces = Mutex<Set<String>>([])

    var majority: Int { self.shards.count / 2 + 1 }

    init(of tier: ShardedTier, service: CacheService?, readingFor purpose: TierReadPurpose = .storage) {
        self.shards = tier.shards
        self.runs = tier.shards.map { $0.tier.traits.restarts }
        self.owner = Owner(service: service)
        self.purpose = purpose
    }

    /// Returns the namespace of the tier that has the cells of a driver.
    static func cells(of namespace: String) -> String {
        QuorumTable.namespacePrefix + Hex.text(of: SHA256.hash(Array(namespace.utf8))).prefix(16)
    }

    // MARK: - All servers

    /// Returns the readings of servers that vote, as soon as they are a majority.
    func readQuorum(_ keys: [String], in namespace: String) async throws -> [Reading] {
        let answers = await self.ask(
            until: { $0.count(where: \.isFilled) >= self.majority },
            call: { try await self.read(keys, in: namespace, on: $0) }
        )
        return try self.voters(among: answers, in: namespace)
    }

    /// Reads the markers of a namespace, and waits for all servers.
    func readMarkers(in namespace: String) async -> Answers<Reading> {
        await self.ask(until: { _ in false }, call: { try await self.read([], in: namespace, on: $0) })
    }

    /// Returns readings of which at least one has each acknowledged write that any server still has.
    func voters(among answers: Answers<Reading>, in namespace: String) throws -> [Reading] {
        let readings = answers.replies
        let wasEverFilled = self.markedNamespaces.withLock { namespaces in
            if readings.contains(where: { $0.marker != nil }) { namespaces.insert(namespace) }
            return namespaces.contains(namespace)
        }
        let filled = readings.filter(\.isFilled)
        if filled.count >= self.majority { return filled }
        guard let failure = answers.failures.first else { return readings }
        guard readings.count >= self.majority else { throw failure }
        // New servers and those of Holdfast 0.5 have no markers.
        guard wasEverFilled else { return readings }
        throw CacheError(
            .tierUnavailable,
            "a server is down, and another one has restarted and may lack values; bring back or replace the one that is down",
            underlying: failure
        )
    }

    /// Calls all servers, and returns when the replies so far are enough or all calls have ended.
    ///
    /// The other calls go on as tasks of the service. While the service does not run, the caller waits for them.
    func ask<Reply: Sendable>(
        until isEnough: @escaping @Sendable ([Reply]) -> Bool,
        call: @escaping @Sendable (_ server: Int) async throws -> Reply
    ) async -> Answers<Reply> {
        await withDiscardingTaskGroup { group in
            await withCheckedContinuation { caller in
                let count = ReplyCount(of: self.shards.count, until: isEnough, for: caller)
                for server in self.shards.indices {
                    let job: CacheService.Job = { await count.add { try await call(server) } }
                    let isStarted = self.owner.service.map { $0.runsTasks && $0.tasks.add(job) } ?? false
                    if !isStarted { group.addTask(operation: job) }
                }
            }
        }
    }

    // MARK: - One server

    func read(_ keys: [String], in namespace: String, on server: Int) async throws -> Reading {
        // The marker comes first, so that it cannot vouch for a cell that was read before the server was filled.
        let entries = try await self.shards[server].tier
            .read([Self.markerKey] + keys, in: Self.cells(of: namespace), for: self.purpose).entries
        return Reading(
            server: server,
            run: self.run(of: server),
            marker: entries[0].payload.flatMap { $0.isEmpty ? nil : $0 },
            markerVersion: entries[0].payload == nil ? nil : entries[0].version,
            cells: entries.dropFirst().map(QuorumCell.init),
            versions: entries.dropFirst().map(\.version)
        )
    }

    /// Changes a cell atomically.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - namespace: The name of the driver.
    ///   - server: The index of the server.
    ///   - known: An earlier reading of the key, which saves a round trip.
    ///   - change: Changes the cell, or returns `false` to leave it.
    /// - Returns: What the server has now; `nil` if `change` has left the cell.
    /// - Throws: ``CacheError``.
    func update(
        _ key: String,
        in namespace: String,
        on server: Int,
        after known: Reading?,
        change: (inout QuorumCell) -> Bool
    ) async throws -> Reading? {
        var known = known
        for _ in 0..<Self.maximumAttempts {
            var reading = if let known { known } else { try await self.read([key], in: namespace, on: server) }
            known = nil
            guard change(&reading.cells[0]) else { return nil }
            let write = TierWrite(
                key: key,
                payload: reading.cells[0].encoded,
                timeToLive: reading.cells[0].timeOnServer,
                condition: .version(reading.versions[0])
            )
            let reply = try await self.shards[server].tier.write([write], in: Self.cells(of: namespace)).first
            guard case .written(let version)? = reply else { continue }
            // A server that has lost the cell takes the write whatever its condition is.
            try self.require(reading.run, on: server)
            reading.versions[0] = version
            return reading
        }
        throw CacheError.contention
    }

    /// Gives a server without a marker an empty one, whose loss shows that the server was flushed during the fill.
    func beginFill(of reading: Reading, in namespace: String) async throws -> Reading {
        guard reading.markerVersion == nil else { return reading }
        var reading = reading
        reading.markerVersion = try await self.writeMarker([], in: namespace, on: reading.server)
        return reading
    }

    /// Lets a server vote for as long as the run lasts in which its fill has begun.
    func markFilled(_ begun: Reading, in namespace: String) async throws {
        let present = try await self.read([], in: namespace, on: begun.server)
        if present.isFilled { return }
        guard present.markerVersion == begun.markerVersion else {
            throw CacheError(.tierUnavailable, "\(self.shards[begun.server].name) has lost its keys meanwhile")
        }
        _ = try await self.writeMarker(Self.marker(of: begun.run), in: namespace, on: begun.server)
    }

    /// Returns the version of the marker.
    private func writeMarker(_ marker: [UInt8], in namespace: String, on server: Int) async throws -> UInt64 {
        let write = TierWrite(key: Self.markerKey, payload: marker, timeToLive: TierReadPurpose.longestStorage)
        let reply = try await self.shards[server].tier.write([write], in: Self.cells(of: namespace)).first
        guard case .written(let version)? = reply else { throw CacheError.contention }
        return version
    }

    /// Lists the keys that a server has in a namespace of the tier; a batch can be empty.
    func forEachBatch(in namespace: String, on server: Int, _ body: ([String]) async throws -> Void) async throws {
        var cursor: String?
        var run: String?
        repeat {
            try Task.checkCancellation()
            let page = try await self.shards[server].tier.keys(in: namespace, prefix: "", after: cursor)
            // The cursor means something else to a server that has restarted, which would skip keys.
            if cursor == nil { run = self.run(of: server) }
            try self.require(run, on: server)
            let keys = page.keys.filter { $0 != Self.markerKey }
            for batch in keys.isEmpty ? [[]] : keys.chunked(by: Self.batchSize) { try await body(batch) }
            cursor = page.next
        } while cursor != nil
    }

    /// Throws if a server has restarted since it had a run.
    func require(_ run: String?, on server: Int) throws {
        guard self.run(of: server) != run else { return }
        throw CacheError(.tierUnavailable, "\(self.shards[server].name) has restarted meanwhile")
    }

    private func run(of server: Int) -> String? { self.runs[server]?.serverRun }

    private static func marker(of run: String?) -> [UInt8] { Array("filled \(run ?? "")".utf8) }
}

/// Collects the outcomes of the calls to all servers, and resumes their caller once.
private final class ReplyCount<Reply: Sendable>: Sendable {
    typealias Answers = QuorumServers.Answers<Reply>

    private struct State {
        var answers = Answers()
        var caller: CheckedContinuation<Answers, Never>?
    }

    private let servers: Int
    private let isEnough: @Sendable ([Reply]) -> Bool
    private let state: Mutex<State>

    init(
        of servers: Int,
        until isEnough: @escaping @Sendable ([Reply]) -> Bool,
        for caller: CheckedContinuation<Answers, Never>
    ) {
        self.servers = servers
        self.isEnough = isEnough
        self.state = Mutex(State(caller: caller))
    }

    func add(_ call: () async throws -> Reply) async {
        do {
            let reply = try await call()
            self.record { $0.replies.append(reply) }
        } catch {
            self.record { $0.failures.append(error) }
        }
    }

    private func record(_ outcome: (inout Answers) -> Void) {
        let decided = self.state.withLock { state -> State? in
            outcome(&state.answers)
            let isComplete = state.answers.replies.count + state.answers.failures.count == self.servers
            guard isComplete || self.isEnough(state.answers.replies) else { return nil }
            return State(answers: state.answers, caller: state.caller.take())
        }
        if let decided { decided.caller?.resume(returning: decided.answers) }
    }
}
