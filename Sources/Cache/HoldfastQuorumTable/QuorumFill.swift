// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastSystem
import Synchronization

/// One pass over a ``QuorumTable``, which fills the servers that are new or have restarted.
///
/// It covers the drivers of all processes, a batch of keys at a time, and then moves the values of Holdfast 0.4. Two passes
/// at once do no harm; the ``FillStatus`` only saves the work, and tells `doctor` of it.
struct QuorumFill {
    /// How often a process reads the markers.
    private static let interval: Duration = .seconds(1)
    /// How often a process logs that its passes fail.
    private static let logInterval: Duration = .seconds(60)
    /// What Redis needs for a cell beside the value.
    private static let bytesPerKey: Int64 = 400

    let table: QuorumTable
    let move: QuorumTable.Move
    /// The version of the status, and when this pass has written it.
    private var statusVersion: UInt64
    private var reportedAt: Int64?

    var servers: QuorumServers { self.table.servers }

    /// Makes a pass whenever one is due, until the task is cancelled.
    static func watch(_ table: QuorumTable, moving move: @escaping QuorumTable.Move, log: (any LogSink)?) async {
        var nextLog = table.clock.now
        repeat {
            do {
                var pass = try await Self.duePass(over: table, moving: move)
                try await pass?.run()
            } catch {
                guard !Task.isCancelled, table.clock.now >= nextLog else { continue }
                nextLog = table.clock.now.after(Self.logInterval)
                log?.log("sessions are not on all servers", at: .warning, fields: ["error": ErrorText.forLog(error)])
            }
        } while (try? await table.clock.sleep(for: Self.interval)) != nil
    }

    /// Returns the pass that this process should make now, if any.
    static func duePass(over table: QuorumTable, moving move: @escaping QuorumTable.Move) async throws -> QuorumFill? {
        var isDue = false
        for namespace in table.namespaces.withLock({ $0 }) + [QuorumTable.signs] {
            let markers = await table.servers.readMarkers(in: namespace)
            // Without a majority there is nothing to fill from, and the callers report the outage.
            guard markers.replies.count >= table.servers.majority else { return nil }
            if markers.replies.contains(where: { !$0.isFilled }) { isDue = true }
            guard namespace != QuorumTable.signs else { continue }
            if try await table.shardContent(of: namespace) != .nothing, markers.failures.isEmpty { isDue = true }
        }
        let row = try await table.read([FillStatus.key], in: QuorumTable.signs)[0]
        if let status = FillStatus(row) { isDue = row.age >= status.pause }
        return isDue ? QuorumFill(table: table, move: move, statusVersion: row.version) : nil
    }

    /// Makes the pass, unless another process takes it over.
    mutating func run() async throws {
        do {
            try await self.reportProgress()
            let namespaces = try await self.table.keys(in: QuorumTable.signs, from: "").filter { $0 != FillStatus.key }
            // `doctor` reads only the markers of the signs, so those come last.
            for namespace in namespaces + [QuorumTable.signs] { try await self.fill(namespace) }
            for namespace in namespaces { try await self.emptyShards(of: namespace) }
            try await self.report(nil)
        } catch is TakenOver {
            return
        } catch {
            try? await self.report(FillStatus(after: error))
            throw error
        }
    }

    // MARK: - Cells

    private mutating func fill(_ namespace: String) async throws {
        let before = await self.servers.readMarkers(in: namespace)
        let targets = before.replies.filter { !$0.isFilled }
        guard !targets.isEmpty else { return }
        let sources = try self.servers.voters(among: before, in: namespace)
        let cells = QuorumServers.cells(of: namespace)
        try await self.requireRoom(on: targets.map(\.server), for: cells, of: sources.map(\.server), in: namespace)
        var begun: [QuorumServers.Reading] = []
        for target in targets { begun.append(try await self.servers.beginFill(of: target, in: namespace)) }
        for source in sources {
            try await self.servers.forEachBatch(in: cells, on: source.server) { keys in
                try await self.reportProgress()
                if !keys.isEmpty { try await self.copy(keys, in: namespace, to: targets.map(\.server)) }
            }
        }
        for source in sources { try self.servers.require(source.run, on: source.server) }
        for target in begun { try await self.servers.markFilled(target, in: namespace) }
    }

    private func copy(_ keys: [String], in namespace: String, to targets: [Int]) async throws {
        let table = self.table
        let voters = try await self.servers.readQuorum(keys, in: namespace)
        var present: [QuorumServers.Reading] = []
        for target in targets { present.append(try await self.servers.read(keys, in: namespace, on: target)) }
        try await withThrowingDiscardingTaskGroup { [present] group in
            for (index, key) in keys.enumerated() {
                group.addTask {
                    let cell = try await table.finalCell(of: key, in: namespace, among: voters.map { $0.cells[index] })
                    for target in present {
                        _ = try await table.servers.update(key, in: namespace, on: target.server, after: target[index])
                        {
                            $0.learn(cell)
                        }
                    }
                }
            }
        }
    }

    // MARK: - Room

    /// Throws unless each target has the memory for the entries of the sources.
    ///
    /// - Parameters:
    ///   - targets: The servers that get cells.
    ///   - listed: The namespace of the tier that has the entries.
    ///   - sources: The servers that have the entries.
    ///   - namespace: The name of the driver.
    /// - Throws: ``FillRoom/Shortage`` or ``CacheError``.
    mutating func requireRoom(on targets: [Int], for listed: String, of sources: [Int], in namespace: String)
        async throws
    {
        for target in targets {
            let shard = self.servers.shards[target]
            guard let memory = try await shard.tier.traits.servers.first?.gauge?.memory().first,
                let maximum = memory.maximum
            else { continue }
            // The marker needs room too.
            var bytes = Self.bytesPerKey
            for (index, source) in sources.enumerated() {
                // The cells of the earlier sources have been counted.
                let counted = listed == namespace ? [target] : [target] + sources[..<index]
                try await self.servers.forEachBatch(in: listed, on: source) { keys in
                    try await self.reportProgress()
                    bytes += try await self.growth(by: keys, in: listed, on: source, beyond: counted, of: namespace)
                }
            }
            try FillRoom(server: shard.name, used: memory.used, maximum: maximum).require(bytes)
        }
    }

    /// Estimates how much more memory some entries of a source take than the largest cells of their keys on other servers.
    private func growth(
        by keys: [String],
        in listed: String,
        on source: Int,
        beyond others: [Int],
        of namespace: String
    )
        async throws -> Int64
    {
        func sizes(in namespace: String, on server: Int) async throws -> [Int64] {
            try await self.servers.shards[server].tier.read(keys, in: namespace, for: .storage).entries.map { entry in
                // The allocator of Redis rounds up by at most a quarter.
                entry.payload.map { Int64($0.count) * 5 / 4 + Self.bytesPerKey } ?? 0
            }
        }
        guard !keys.isEmpty else { return 0 }
        let needed = try await sizes(in: listed, on: source)
        var growth = needed
        for server in others {
            let present = try await sizes(in: QuorumServers.cells(of: namespace), on: server)
            for index in keys.indices { growth[index] = min(growth[index], max(0, needed[index] - present[index])) }
        }
        return growth.reduce(0, +)
    }

    // MARK: - Status

    /// Another process has changed the status.
    private struct TakenOver: Error {}

    /// Keeps other processes from beginning a pass.
    mutating func reportProgress() async throws {
        let now = self.table.clock.now
        if let last = self.reportedAt, now < last.after(FillStatus.running.pause / 4) { return }
        try await self.report(.running)
        self.reportedAt = now
    }

    private mutating func report(_ status: FillStatus?) async throws {
        let entry = TierEntry(payload: status?.encoded, version: DurableRow.version(after: self.statusVersion))
        let row = DurableRow(entry, for: FillStatus.key, timeToLive: .seconds(3600), replacing: self.statusVersion)
        guard try await self.table.write(row, in: QuorumTable.signs) else { throw TakenOver() }
        self.statusVersion = entry.version
    }
}

/// The memory of a server that has a limit.
struct FillRoom {
    /// The error of a pass that would not leave enough for the writes of the service.
    struct Shortage: LoggableError, CustomStringConvertible {
        var logText: String { self.description }
        let description: String
    }

    let server: String
    let used: Int64
    let maximum: Int64

    /// Throws unless a tenth of the limit stays free after some bytes, or at least half of what is free now.
    func require(_ bytes: Int64) throws {
        let free = max(0, self.maximum - self.used)
        guard bytes > max(free - self.maximum / 10, free / 2) else { return }
        let megabytes = (self.used + bytes) * 10 / 9 / (1 << 20) + 1
        throw Shortage(description: "\(self.server) has too little memory; it needs a maxmemory of \(megabytes)mb")
    }
}
