// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastCore
package import HoldfastTesting
import Synchronization

/// Three processes that share a cache in virtual time, under the faults that a seed chooses.
package final class CacheSimulation: RowStorage {
    /// What a run has shown.
    package struct Result: Sendable {
        package let events: [CacheHistoryEvent]
        package let violations: [CacheHistoryChecker.Violation]
        /// The number of faults, evictions included.
        package let faults: Int
    }

    private enum Fault: CaseIterable {
        case tier, bus, both, kill, messages, eviction, fullDisk
    }

    /// A process until it is killed.
    private struct Run {
        let tier: Link
        let bus: LinkedBus
        let kill: AsyncStream<Duration>.Continuation
    }

    private struct State {
        var generator: SeededGenerator
        var events: [CacheHistoryEvent] = []
        var rows: [String: SourceRow] = [:]
        var runs: [Int: Run] = [:]
        var faults = 0
    }

    private let simulation: Simulation
    private let clock: ManualClock
    private let plan: CacheWorkload.Plan
    private let tier: MemoryCacheTier
    private let bus: MemoryCacheBus
    private let journals = (0..<CacheWorkload.processes).map { _ in SimulatedJournal() }
    private let state: Mutex<State>

    private init(_ simulation: Simulation, levels: [CacheOptions.Consistency]) {
        var generator = simulation.makeGenerator()
        self.simulation = simulation
        self.clock = simulation.clock
        var plan = CacheWorkload.Plan(
            CacheWorkload.Writing.allCases[Int(simulation.seed % 3)],
            expires: generator.chance(0.3),
            // Revalidation would hide other faults, so most runs end before it.
            revalidationInterval: .seconds(generator.chance(0.25) ? 3 : 60),
            pause: .milliseconds(800),
            times: (lastChange: .seconds(9), end: .seconds(18))
        )
        plan.levels = levels
        self.plan = plan
        self.tier = MemoryCacheTier(clock: simulation.clock)
        self.bus = MemoryCacheBus(clock: simulation.clock)
        self.state = Mutex(State(generator: generator))
    }

    /// Runs the processes, and checks their history.
    package static func run(seed: UInt64, levels: [CacheOptions.Consistency] = [.memory]) throws -> Result {
        try Simulation(seed: seed).run(for: .seconds(600)) { try await CacheSimulation($0, levels: levels).run() }
    }

    private func run() async throws -> Result {
        try await withThrowingDiscardingTaskGroup { group in
            for process in 0..<CacheWorkload.processes { group.addTask { try await self.keepRunning(process) } }
            while true {
                try await self.sleep(.milliseconds(100)...(.seconds(2)))
                guard self.clock.elapsed < self.plan.lastChange else { break }
                try await self.cause(self.choose(Fault.allCases))
            }
        }
        let (events, faults) = self.state.withLock { ($0.events, $0.faults) }
        let history = try events + self.finalEvents(at: self.clock.elapsed)
        let checker = CacheHistoryChecker(revalidationInterval: self.plan.revalidationInterval)
        return Result(events: history, violations: checker.check(history), faults: faults)
    }

    // MARK: - Processes

    /// Runs a process, and again after it was killed.
    private func keepRunning(_ process: Int) async throws {
        while let (killed, downtime) = try await self.runOnce(process) {
            try await self.clock.sleep(for: downtime)
            self.record(.killed, of: process, since: killed)
        }
    }

    /// Runs a process, and returns when it was killed and for how long; `nil` at the end of the plan.
    private func runOnce(_ process: Int) async throws -> (Duration, Duration)? {
        let (kills, kill) = AsyncStream<Duration>.makeStream()
        let run = Run(tier: Link(self.simulation), bus: LinkedBus(self.bus, link: Link(self.simulation)), kill: kill)
        self.state.withLock { $0.runs[process] = run }
        let service = try CacheService(
            configuration: self.plan.service,
            tier: LinkedTier(tier: self.tier, link: run.tier, keepsLoadLocks: self.simulation.seed % 4 == 0),
            bus: run.bus,
            clock: self.clock,
            generator: self.simulation.makeGenerator()
        )
        let record: @Sendable (CacheHistoryEvent) -> Void = { event in
            if !Task.isCancelled { self.state.withLock { $0.events.append(event) } }
        }
        let host = CacheWorkload.Host(process: process, clock: self.clock, now: { self.clock.elapsed }, record: record)
        var generator = self.simulation.makeGenerator()
        let workload = CacheWorkload(self.plan, host: host, storage: self, seed: generator.next())
        return await withTaskGroup(of: Void.self) { group in
            group.addTask {
                await workload.run(service, journal: self.journals[process])
                kill.finish()
            }
            defer { group.cancelAll() }
            var downtimes = kills.makeAsyncIterator()
            guard let downtime = await downtimes.next() else { return nil }
            run.tier.condition = .refuses
            run.bus.set(.refuses)
            return (self.clock.elapsed, downtime)
        }
    }

    package func row(_ key: String) -> SourceRow? { self.state.withLock { $0.rows[key] } }

    package func store(_ row: SourceRow, for key: String) throws {
        try Task.checkCancellation()
        self.state.withLock { $0.rows[key] = row }
    }

    // MARK: - Faults

    private func cause(_ fault: Fault) async throws {
        self.state.withLock { $0.faults += 1 }
        let process = self.choose(Array(0..<CacheWorkload.processes))
        let start = self.clock.elapsed
        switch fault {
        case .tier, .bus, .both: try await self.cutOff(self.choose([process, process, nil]), from: fault)
        case .kill:
            let downtime = self.choose([Duration.milliseconds(1), .milliseconds(500), .seconds(2)])
            self.state.withLock { $0.runs[process] }?.kill.yield(downtime)
            try await self.clock.sleep(for: downtime + .milliseconds(100))
        case .messages:
            let published = self.bus.published
            self.bus.lose(next: 1)
            while self.bus.published == published, self.clock.elapsed < self.plan.end {
                try await self.clock.sleep(for: .milliseconds(100))
            }
            self.record(.messagesLost, of: nil, since: start)
        case .eviction:
            for _ in 0..<10 {
                self.tier.evict(self.choose(CacheWorkload.keys), in: "rows")
                try await self.sleep(.zero ... .milliseconds(200))
            }
        case .fullDisk:
            self.journals[process].set(isFull: true)
            try await self.sleep(.zero ... .seconds(2))
            self.journals[process].set(isFull: false)
        }
    }

    /// Cuts a process, or all, off from the tier, the bus or both, which come back in any order.
    private func cutOff(_ process: Int?, from fault: Fault) async throws {
        let runs = self.state.withLock { $0.runs.filter { process == nil || $0.key == process }.map(\.value) }
        let start = self.clock.elapsed
        let condition = self.choose([Link.Condition.refuses, .isSilent, .losesReplies])
        try await withThrowingDiscardingTaskGroup { group in
            for outage in fault == .both
                ? [.tierDown, .busDown]
                : [fault == .tier ? .tierDown : .busDown]
                    as [CacheHistoryEvent.Fault]
            {
                group.addTask {
                    func set(_ condition: Link.Condition) {
                        for run in runs {
                            if outage == .tierDown { run.tier.condition = condition } else { run.bus.set(condition) }
                        }
                    }
                    set(condition)
                    try await self.sleep(.milliseconds(100)...(.seconds(3)))
                    set(.works)
                    self.record(outage, of: process, since: start)
                }
            }
        }
    }

    private func record(_ fault: CacheHistoryEvent.Fault, of process: Int?, since start: Duration) {
        let event = CacheHistoryEvent(.fault(fault), process: process, time: start...self.clock.elapsed)
        self.state.withLock { $0.events.append(event) }
    }

    private func choose<Element: Sendable>(_ elements: [Element]) -> Element {
        elements[self.state.withLock { Int.random(in: elements.indices, using: &$0.generator) }]
    }

    private func sleep(_ range: ClosedRange<Duration>) async throws {
        try await self.clock.sleep(for: self.state.withLock { $0.generator.duration(in: range) })
    }
}

extension [CacheHistoryEvent] {
    /// The number of reads and changes.
    package var operations: Int {
        self.count { event in
            switch event.kind {
            case .read, .changing: true
            default: false
            }
        }
    }

    /// The first violation with the events of its key and the faults, for the message of a test.
    package func story(of violations: [CacheHistoryChecker.Violation]) -> String {
        guard let first = violations.first, let end = first.events.map(\.time.upperBound).max() else { return "" }
        let key = first.events.lazy.compactMap(\.key).first
        let related = self.filter { event in
            if case .fault = event.kind { return event.time.lowerBound <= end }
            return event.key != nil && event.key == key && event.time.lowerBound <= end
        }
        let lines = related.sorted { $0.time.lowerBound < $1.time.lowerBound }.suffix(80).map(\.description)
        return (["\(violations.count) violations; the first is \(first)", "history:"] + lines).joined(separator: "\n")
    }
}

extension CacheHistoryEvent {
    fileprivate var key: String? {
        switch self.kind {
        case .read(let key, _), .changing(let key, _, _), .changed(let key, _, _), .stored(let key, _): key
        case .rejected(let key, _), .deadLetter(let key, _): key
        case .health, .ended, .fault: nil
        }
    }
}
