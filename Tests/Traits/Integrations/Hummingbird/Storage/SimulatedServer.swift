// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache
import HoldfastCore
import HoldfastQuorumTable
import HoldfastTestSupport
import HoldfastTesting
import Synchronization

/// A server of a Redlock in memory, which can be down, silent or full, and restart with all, some or none of its cells.
final class SimulatedServer: RestartableTier, MeasuredTier {
    enum Fault { case down, silent, full }
    enum Remains: CaseIterable { case all, snapshot, nothing }

    private struct Entry {
        let payload: [UInt8]
        let version: UInt64
        let written: ContinuousClock.Instant
        let end: ContinuousClock.Instant
    }

    private struct Flush {
        let namespace: String
        var writesLeft: Int
    }

    private struct State {
        var cells: [String: [String: Entry]] = [:]
        var snapshot: [String: [String: Entry]] = [:]
        var lastVersion: UInt64 = 10
        var run = 0
        var fault: Fault?
        var silentCalls: [CheckedContinuation<Void, Never>] = []
        var largestCall = 0
        var maximumMemory: Int64?
        var restartsInListing: String?
        var flush: Flush?
    }

    private static let pageSize = 100

    let name: String
    private let clock: ManualClock
    /// Has all that is no cell.
    private let shard: MemoryTier
    private let state = Mutex(State())

    init(_ name: String, clock: ManualClock) throws {
        self.name = name
        self.clock = clock
        self.shard = MemoryTier(clock: clock)
        // No real tier has the lowest versions.
        _ = try self.shard.remove(["1", "2", "3"], in: "other", keepFor: .zero)
    }

    var traits: TierTraits {
        var traits = TierTraits(server: self) { $0.gauge = self }
        traits.restarts = self
        return traits
    }

    var serverRun: String? { self.state.withLock { "\($0.run)" } }
    /// The most keys that a read has had.
    var largestCall: Int { self.state.withLock { $0.largestCall } }

    /// Calls that have waited for the silent server go on when that changes.
    var fault: Fault? {
        get { self.state.withLock { $0.fault } }
        set {
            let calls = self.state.withLock { state in
                state.fault = newValue
                return exchange(&state.silentCalls, with: [])
            }
            for call in calls { call.resume() }
        }
    }

    func limitMemory(to bytes: Int64) { self.state.withLock { $0.maximumMemory = bytes } }

    /// Makes the next listing of a shard's namespace skip keys after an empty page, as a restart of Redis does.
    func restartDuringListing(of namespace: String) { self.state.withLock { $0.restartsInListing = namespace } }

    /// Makes the server lose a namespace after some writes to it, without a restart, as `FLUSHALL` does.
    func flush(_ namespace: String, afterWrites writes: Int) {
        self.state.withLock { $0.flush = Flush(namespace: namespace, writesLeft: writes) }
    }

    func takeSnapshot() { self.state.withLock { $0.snapshot = $0.cells } }

    func restart(with remains: Remains) {
        self.state.withLock { state in
            state.run += 1
            if remains == .nothing { state.snapshot = [:] }
            if remains != .all { state.cells = state.snapshot }
        }
        self.fault = nil
    }

    // MARK: - CacheTier

    func run() {}
    func lifetime(of key: String, in namespace: String) -> KeyRemainder? { nil }

    func memory() -> [TierMemory] {
        self.state.withLock { state in
            let used = state.cells.values.flatMap(\.values).reduce(0) { $0 + $1.payload.count }
            return [TierMemory(used: Int64(used), maximum: state.maximumMemory)]
        }
    }

    func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        guard try await self.arrive(in: namespace) else { return try self.shard.read(keys, in: namespace) }
        let now = self.clock.now
        let entries = self.state.withLock { state in
            state.largestCall = max(state.largestCall, keys.count)
            return keys.map { key -> TierEntry in
                guard let entry = state.cells[namespace]?[key], now < entry.end else { return .absent }
                return TierEntry(payload: entry.payload, version: entry.version, age: now - entry.written)
            }
        }
        return TierReading(entries: entries, marks: TierMarks())
    }

    func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        guard try await self.arrive(in: namespace) else { return try self.shard.write(writes, in: namespace) }
        guard self.fault != .full else { throw CacheError(.tierUnavailable, "\(self.name) is full") }
        let now = self.clock.now
        return self.state.withLock { state in
            if state.flush?.namespace == namespace { state.flush?.writesLeft -= 1 }
            if state.flush?.writesLeft == -1 {
                state.cells[namespace] = nil
                state.flush = nil
            }
            return writes.map { write in
                if let entry = state.cells[namespace]?[write.key], now < entry.end,
                    ![.always, .version(entry.version)].contains(write.condition)
                {
                    return .refused(version: entry.version)
                }
                state.lastVersion += 1
                let entry = Entry(
                    payload: write.payload,
                    version: state.lastVersion,
                    written: now,
                    end: now + write.timeToLive
                )
                state.cells[namespace, default: [:]][write.key] = entry
                return .written(version: entry.version)
            }
        }
    }

    func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        if self.state.withLock({ $0.restartsInListing == namespace }) {
            guard cursor != nil else { return TierKeyPage(keys: [], next: "second") }
            self.state.withLock { $0.restartsInListing = nil }
            self.restart(with: .all)
            return TierKeyPage(keys: [], next: nil)
        }
        guard try await self.arrive(in: namespace) else {
            return try self.shard.keys(in: namespace, prefix: prefix, after: cursor)
        }
        let all = self.state.withLock { Array($0.cells[namespace, default: [:]].keys) }
        let page = all.filter { key in cursor.map { key > $0 } ?? true }.sorted().prefix(Self.pageSize)
        return TierKeyPage(keys: Array(page), next: page.count == Self.pageSize ? page.last : nil)
    }

    func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try await self.arrive(in: namespace)
        return try self.shard.remove(keys, in: namespace, keepFor: keepFor)
    }

    func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
        try await self.arrive(in: namespace)
        return try self.shard.invalidate(scope, in: namespace, keepFor: keepFor)
    }

    func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try await self.arrive(in: namespace)
        return try self.shard.marks(of: tags, in: namespace)
    }

    /// Applies the fault to a call, and returns whether the call is about cells.
    @discardableResult
    private func arrive(in namespace: String) async throws -> Bool {
        await withCheckedContinuation { call in
            let waits = self.state.withLock { state in
                if state.fault == .silent { state.silentCalls.append(call) }
                return state.fault == .silent
            }
            if !waits { call.resume() }
        }
        await Task.yield()
        guard self.fault != .down else { throw CacheError(.tierUnavailable, "\(self.name) is down") }
        return namespace.hasPrefix(QuorumTable.namespacePrefix)
    }
}
#endif
