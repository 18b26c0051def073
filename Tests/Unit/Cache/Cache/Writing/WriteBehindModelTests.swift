// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastContracts
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Write-behind under random mixes of changes and faults", .timeLimit(.minutes(15)))
struct WriteBehindModelTests {
    /// Three times `longestPause`: the pause after an outage, and the calls that part a change from refused ones.
    private static let longestDelay = Duration.seconds(90)

    @Test(arguments: 0..<24 as Range<UInt64>)
    func `each promise holds together with its mirror`(seed: UInt64) throws {
        let history = try Simulation(seed: seed).run(for: .seconds(7200)) { try await ModelRun($0).run() }

        let late = history.offers.filter { $0.kind == .good && history.delay(of: $0) > Self.longestDelay }
        #expect(late.count == 0, "good changes are late")
        for outage in history.outages {
            // After a few quick attempts, new changes and retries each pause for up to 30 s.
            let allowed = 60 + Int((outage.upperBound - outage.lowerBound) / .seconds(4))
            #expect(history.calls.count(where: outage.contains) <= allowed, "an outage gets too many calls")
        }

        let refused = Set(history.offers.filter { $0.kind == .refused }.map(\.key))
        #expect(refused.subtracting(history.letters).count == 0, "refused changes are no dead letters")
        let good = Set(history.offers.filter { $0.kind == .good }.map(\.key))
        #expect(good.intersection(history.letters).count == 0, "good changes are dead letters")

        #expect(history.reordered == 0, "changes of one key are out of order")
        let lost = history.offers.filter { history.writeTime(of: $0) == nil && !history.letters.contains($0.key) }
        #expect(lost.count == 0, "accepted changes are lost")
    }
}

/// What a run has done.
private struct ModelHistory: Sendable {
    enum Kind { case good, refused, refusedForAWhile }

    /// An accepted change; its value is its number.
    struct Offer {
        let key: String
        let number: Int
        let kind: Kind
        let time: Duration
    }

    struct Write {
        let number: Int
        let time: Duration
    }

    var offers: [Offer] = []
    var writes: [String: [Write]] = [:]
    var calls: [Duration] = []
    var outages: [Range<Duration>] = []
    var letters: Set<String> = []
    var reordered = 0

    /// When the source got a change, or a later one of its key.
    func writeTime(of offer: Offer) -> Duration? {
        self.writes[offer.key]?.first { $0.number >= offer.number }?.time
    }

    /// For how long a change has waited while the source worked.
    func delay(of offer: Offer) -> Duration {
        guard let end = self.writeTime(of: offer) else { return .seconds(7200) }
        let lastOutage = self.outages.last { $0.lowerBound <= end }
        return end - max(offer.time, lastOutage?.upperBound ?? .zero)
    }
}

/// A process that is killed and restarted on one journal, and its source.
private final class ModelRun: CacheWriter {
    private struct State {
        var generator: SeededGenerator
        var history = ModelHistory()
        var refusedUntil: [String: Duration] = [:]
        var keysInCalls: Set<String> = []
    }

    private static let lastFault = Duration.seconds(600)
    /// Good changes go on until then, because a failure counts only while others succeed.
    private static let lastChange = Duration.seconds(1500)

    private let clock: ManualClock
    private let namesFailures: Bool
    private let restsInOutages: Bool
    private let concurrentBatches: Int
    private let journal = PaperJournal()
    private let state: Mutex<State>

    init(_ simulation: Simulation) {
        self.clock = simulation.clock
        self.namesFailures = simulation.seed % 3 == 0
        self.restsInOutages = simulation.seed % 5 < 2
        self.concurrentBatches = simulation.seed % 4 == 0 ? 3 : 1
        var state = State(generator: simulation.makeGenerator())
        for start in [Duration.seconds(50), .seconds(350)] where state.generator.chance(0.7) {
            let length = state.generator.duration(in: .seconds(1) ... .seconds(250))
            state.history.outages.append(start..<start + length)
        }
        self.state = Mutex(state)
    }

    func run() async throws -> ModelHistory {
        for restart in [self.time(upTo: Self.lastFault), Self.lastChange] {
            let service = try CacheService(configuration: .rarelySweeping, clock: self.clock)
            let cache: Cache<String, String> = try service.cache("orders") {
                $0.writing = .behind(self, journal: self.journal) { $0.concurrentBatches = self.concurrentBatches }
            }
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await service.run() }
                defer { group.cancelAll() }
                while self.clock.elapsed < restart { try await self.makeChanges(in: cache) }
                guard restart == Self.lastChange else { return }
                try await self.clock.sleep(for: .seconds(120))
                self.state.withLock { $0.history.letters = Set(cache.deadLetters().map(\.change.key)) }
            }
        }
        return self.state.withLock { $0.history }
    }

    private func makeChanges(in cache: Cache<String, String>) async throws {
        if self.clock.elapsed < Self.lastFault, self.chance(0.02) {
            for _ in 0..<Int(self.time(upTo: .seconds(20)) / .seconds(1)) {
                try await self.offer(self.chance(0.7) ? .refused : .refusedForAWhile, to: cache)
            }
        }
        let key = try await self.offer(.good, to: cache)
        if self.chance(0.2) {
            // The first change is probably being written then.
            try await self.clock.sleep(for: .milliseconds(105))
            try await self.offer(.good, for: key, to: cache)
        }
        // Without further changes, the few that wait get all attempts of an outage.
        let now = self.clock.elapsed
        if self.restsInOutages, let outage = self.state.withLock({ $0.history.outages.first { $0.contains(now) } }) {
            try await self.clock.sleep(for: outage.upperBound - now)
        }
        try await self.clock.sleep(for: self.time(upTo: .seconds(self.chance(0.05) ? 30 : 4)))
    }

    /// Makes a change, and returns its key.
    @discardableResult
    private func offer(_ kind: ModelHistory.Kind, for key: String? = nil, to cache: Cache<String, String>) async throws
        -> String
    {
        let number = self.state.withLock { $0.history.offers.count }
        let key = key ?? (kind == .good && self.chance(0.5) ? "hot\(number % 3)" : "\(number)")
        let refusal = kind == .refused ? .seconds(7200) : kind == .good ? .zero : self.time(upTo: .seconds(60))
        let now = self.clock.elapsed
        self.state.withLock { $0.refusedUntil[key] = now + refusal }
        try await cache.writeToSource("\(number)", for: key)
        self.state.withLock { $0.history.offers.append(.init(key: key, number: number, kind: kind, time: now)) }
        return key
    }

    // MARK: - The source

    /// Writes one change after the other, and throws the first error unless it names all failures.
    func write(_ changes: [CacheChange<String, String>]) async throws {
        self.state.withLock { state in
            state.history.calls.append(self.clock.elapsed)
            state.history.reordered += changes.count { !state.keysInCalls.insert($0.key).inserted }
        }
        defer { self.state.withLock { $0.keysInCalls.subtract(changes.map(\.key)) } }
        try await self.clock.sleep(for: self.time(upTo: .milliseconds(self.chance(0.05) ? 2000 : 20)))
        var failures: [String: any Error] = [:]
        for change in changes where !self.commit(change) {
            guard self.namesFailures else { throw Failure() }
            failures[change.key] = Failure()
        }
        if !failures.isEmpty { throw PartialWriteFailure(failures) }
    }

    private func commit(_ change: CacheChange<String, String>) -> Bool {
        guard case .set(let value) = change.action, let number = Int(value) else { return false }
        let now = self.clock.elapsed
        return self.state.withLock { state in
            let isDown = state.history.outages.contains { $0.contains(now) }
            guard !isDown, state.refusedUntil[change.key] ?? .zero <= now else { return false }
            if state.history.writes[change.key]?.last?.number ?? 0 > number { state.history.reordered += 1 }
            state.history.writes[change.key, default: []].append(.init(number: number, time: now))
            return true
        }
    }

    private func chance(_ probability: Double) -> Bool { self.state.withLock { $0.generator.chance(probability) } }

    private func time(upTo longest: Duration) -> Duration {
        self.state.withLock { $0.generator.duration(in: .zero...longest) }
    }
}

extension CacheServiceConfiguration {
    /// For simulations of many minutes, most of whose steps would be sweeps.
    static var rarelySweeping: CacheServiceConfiguration {
        var configuration = CacheServiceConfiguration()
        configuration.sweepInterval = .seconds(30)
        configuration.answersOperators = false
        return configuration
    }
}
