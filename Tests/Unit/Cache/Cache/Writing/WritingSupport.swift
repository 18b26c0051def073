// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization

/// A source that a test can inspect, and make fail.
final class Source: CacheWriter {
    typealias Change = CacheChange<String, String>

    private struct State {
        var rows: [String: String] = [:]
        var versions: [String: UInt64] = [:]
        var calls: [[Change]] = []
        var under: Set<String> = []
        var hasMixed = false
        var hasReordered = false
        var wasCancelled = false
        var failure: (@Sendable ([Change]) -> (any Error)?)?
        var gate: Gate?
    }

    private let state = Mutex(State())

    /// The contents.
    var rows: [String: String] { self.state.withLock { $0.rows } }
    /// All calls of the writer, including failed ones.
    var calls: [[Change]] { self.state.withLock { $0.calls } }
    /// Whether calls for one key overlapped, or an older change came after a newer one.
    var isBroken: Bool { self.state.withLock { $0.hasMixed || $0.hasReordered } }

    /// Whether a call was cancelled.
    var wasCancelled: Bool { self.state.withLock { $0.wasCancelled } }

    /// Makes calls fail from now on, except those for which the closure returns `nil`.
    func fail(_ failure: (@Sendable ([Change]) -> (any Error)?)?) { self.state.withLock { $0.failure = failure } }

    /// Makes calls wait at a gate from now on.
    func wait(at gate: Gate?) { self.state.withLock { $0.gate = gate } }

    /// Changes a row without the cache.
    func put(_ value: String, for key: String) { self.state.withLock { $0.rows[key] = value } }

    func write(_ changes: [Change]) async throws {
        let (gate, failure) = self.state.withLock { state in
            state.calls.append(changes)
            for change in changes { if !state.under.insert(change.key).inserted { state.hasMixed = true } }
            return (state.gate, state.failure)
        }
        defer { self.state.withLock { $0.under.subtract(changes.map(\.key)) } }
        await withTaskCancellationHandler {
            await gate?.pass()
        } onCancel: {
            self.state.withLock { $0.wasCancelled = true }
        }
        // Gives other calls a chance to overlap.
        for _ in 0..<5 { await Task.yield() }
        let error = failure?(changes)
        if let error, !(error is PartialWriteFailure<String>) { throw error }
        let failed = (error as? PartialWriteFailure<String>)?.failures ?? [:]
        self.state.withLock { state in
            for change in changes where failed[change.key] == nil {
                if state.versions[change.key] ?? 0 > change.version { state.hasReordered = true }
                state.versions[change.key] = change.version
                switch change.action {
                case .set(let value): state.rows[change.key] = value
                case .remove: state.rows[change.key] = nil
                }
            }
        }
        if let error { throw error }
    }
}

/// A journal in memory that survives its cache, and can be full.
final class PaperJournal: WriteJournal {
    private struct State {
        var records: [JournalRecord] = []
        var isFull = false
        var isUnusable = false
        var cancelsAfterStoring = false
        var gate: Gate?
    }

    private let state = Mutex(State())

    /// Makes opening the journal wait at a gate.
    func wait(at gate: Gate) { self.state.withLock { $0.gate = gate } }

    /// Makes the next call store its records, and throw `CancellationError` all the same.
    func cancelAfterStoring() { self.state.withLock { $0.cancelsAfterStoring = true } }

    var records: [JournalRecord] { self.state.withLock { $0.records } }
    var isFull: Bool {
        get { self.state.withLock { $0.isFull } }
        set { self.state.withLock { $0.isFull = newValue } }
    }
    var isUnusable: Bool {
        get { self.state.withLock { $0.isUnusable } }
        set { self.state.withLock { $0.isUnusable = newValue } }
    }

    func open() async throws -> JournalContents {
        await self.state.withLock { $0.gate }?.pass()
        let state = self.state.withLock { $0 }
        guard !state.isUnusable else { throw CacheError(.storage, "damaged at byte 29") }
        var changes: [[UInt8]: JournalRecord] = [:]
        var parked: Set<UInt64> = []
        for record in state.records {
            switch record.kind {
            case .set, .remove: changes[Array(record.key.utf8)] = record
            case .settled: changes = changes.filter { $0.value.version != record.version }
            case .parked: parked.insert(record.version)
            }
        }
        return JournalContents(
            changes: changes.values.sorted { $0.version < $1.version },
            parked: parked.intersection(changes.values.map(\.version)),
            highestVersion: state.records.map(\.version).max() ?? 0
        )
    }

    func append(_ records: [JournalRecord]) async throws {
        try self.state.withLock { state in
            guard !state.isFull else { throw CacheError(.storage, "no space left on device") }
            state.records += records
            defer { state.cancelsAfterStoring = false }
            if state.cancelsAfterStoring { throw CancellationError() }
        }
    }

    func close() async {}
}

/// A cache that writes to a source.
struct Written: Sendable {
    let clock: ManualClock
    let service: CacheService
    let cache: Cache<String, String>
    let source: Source
    let log: Node.Log

    init(
        _ source: Source = Source(),
        clock: ManualClock = ManualClock(),
        capacity: Int = 1000,
        service configuration: CacheServiceConfiguration = CacheServiceConfiguration(),
        name: String = "test",
        _ writing: (Source) -> CacheWriting<String, String>,
        configure: (inout CacheConfiguration<String, String>) -> Void = { _ in }
    ) throws {
        let log = Node.Log()
        self.clock = clock
        self.source = source
        self.log = log
        self.service = try CacheService(configuration: configuration, observer: log, clock: clock)
        let writing = writing(source)
        self.cache = try self.service.cache(name) {
            $0.writing = writing
            $0.capacity = .entries(capacity)
            configure(&$0)
        }
    }

    var statistics: CacheStatistics { self.cache.statistics() }

    /// Runs the cache service.
    func run(_ body: () async throws -> Void) async throws {
        try await withCacheService(self.service) { _ in try await body() }
    }

    /// Runs the cache service, and ends it like a killed process.
    func die(_ body: () async throws -> Void) async throws {
        struct Killed: Error {}
        do {
            try await self.run {
                try await body()
                throw Killed()
            }
        } catch is Killed {}
    }

    /// Reads a key through the cache.
    func read(_ key: String) async throws -> String {
        try await self.cache.value(for: key) {
            guard let value = self.source.rows[key] else { throw NotFound() }
            return value
        }
    }
}
