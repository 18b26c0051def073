// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization

/// Three processes that share a cache in virtual time, under the faults that a seed chooses.
package final class CacheSimulation: RowStorage {
    /// What keeps the entries.
    private enum Server: String, CaseIterable {
        /// `MemoryCacheTier`, which evicts any entry and comes back empty.
        case memory
        /// A key-value store like PostgreSQL's table, which evicts nothing and is empty after a failover.
        case table
        /// A key-value store like a bucket of NATS, which evicts the oldest items and fails over to older contents.
        case bucket
    }

    private enum Fault: CaseIterable {
        case tier, bus, both, kill, messages, eviction, fullDisk, lateCommands, failover, lossyFailover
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
        /// The processes that die in their next write-through, with the time for which they stay dead.
        var doomed: [Int: Duration] = [:]
        var faults = 0
        var losses: [ClosedRange<Duration>] = []
        var evictions: [ClosedRange<Duration>] = []
    }

    private let simulation: Simulation
    private let clock: ManualClock
    private let plan: CacheWorkload.Plan
    private let server: Server
    private let losesTrimmedTags: Bool
    private let tier: MemoryCacheTier
    private let items: SimulatedItems
    private let bus: MemoryCacheBus
    private let journals = (0..<CacheWorkload.processes).map { _ in SimulatedJournal() }
    private let state: Mutex<State>

    private init(_ simulation: Simulation, levels: [CacheOptions.Consistency], losesTrimmedTags: Bool) {
        self.losesTrimmedTags = losesTrimmedTags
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
        plan.capacity = generator.chance(0.25) ? 6 : 100
        // One kind of change can repair what another one breaks, so each run leaves out some.
        let omitted = CacheWorkload.Announcement.allCases.filter { $0 != .remove && generator.chance(0.3) }
        plan.announcements.removeAll(where: omitted.contains)
        self.plan = plan
        self.server = Server.allCases[Int(simulation.seed / 3 % 3)]
        self.items = SimulatedItems(clock: simulation.clock)
        self.tier = MemoryCacheTier(clock: simulation.clock)
        self.bus = MemoryCacheBus(clock: simulation.clock)
        self.state = Mutex(State(generator: generator))
    }

    /// Runs the processes, and checks their history.
    ///
    /// Any 36 seeds in a row have each server with each kind of writing, with and without locks of loads. Reads at the
    /// higher levels repair what memory has, so without `levels`, every other 36 seeds have none.
    package static func run(seed: UInt64, levels: [CacheOptions.Consistency]? = nil, losesTrimmedTags: Bool = false)
        throws -> CheckedRun
    {
        let levels = levels ?? (seed / 36 % 2 == 0 ? [.memory] : [.memory, .confirmed, .confirmed, .source])
        return try Simulation(seed: seed).run(for: .seconds(600)) {
            try await CacheSimulation($0, levels: levels, losesTrimmedTags: losesTrimmedTags).run()
        }
    }

    private func run() async throws -> CheckedRun {
        try await withThrowingDiscardingTaskGroup { group in
            for process in 0..<CacheWorkload.processes { group.addTask { try await self.keepRunning(process) } }
            let impossible: Fault? = [.memory: .lateCommands, .table: .eviction][self.server]
            while true {
                try await self.sleep(.milliseconds(100)...(.seconds(2)))
                guard self.clock.elapsed < self.plan.lastChange else { break }
                let fault = self.choose(Fault.allCases.filter { $0 != impossible })
                if self.plan.writing == .through { self.doomProcess() }
                try await self.cause(fault)
                if fault == .lateCommands { group.addTask { try await self.deliverLateCommands() } }
            }
        }
        let state = self.state.withLock { $0 }
        var checker = CacheHistoryChecker(revalidationInterval: self.plan.revalidationInterval)
        (checker.losses, checker.evictions) = (state.losses, self.plan.expires ? nil : state.evictions)
        checker.commits = .init(
            bound: CacheWorkload.commitBound,
            evictions: state.evictions,
            keepsStaleValues: self.plan.expires
        )
        return CheckedRun(
            "simulated \(self.server), \(self.plan.writing)",
            plan: self.plan,
            events: try state.events + self.finalEvents(at: self.clock.elapsed),
            faults: state.faults,
            checker: checker
        )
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
            tier: self.tier(behind: run.tier),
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

    private func tier(behind link: Link) -> any CacheTier {
        let keepsLoadLocks = self.simulation.seed % 4 == 0
        if self.server == .memory {
            return LinkedTier(
                tier: self.tier,
                link: link,
                keepsLoadLocks: keepsLoadLocks,
                losesTrimmedTags: self.losesTrimmedTags
            )
        }
        return SimulatedKeyValueTier(
            self.items,
            link: link,
            clock: self.clock,
            keepsLoadLocks: keepsLoadLocks,
            keepsTombstones: self.server == .table
        )
    }

    package func row(_ key: String) -> SourceRow? { self.state.withLock { $0.rows[key] } }

    package func store(_ row: SourceRow, for key: String) throws {
        try Task.checkCancellation()
        self.state.withLock { $0.rows[key] = row }
    }

    /// Runs the closure, because the simulation runs one job at a time.
    package func exclusively(_ body: () throws -> Void) throws -> Bool {
        try body()
        return true
    }

    package func dieIfDoomed(_ process: Int) async throws {
        guard let downtime = self.state.withLock({ $0.doomed.removeValue(forKey: process) }) else { return }
        self.state.withLock { $0.runs[process] }?.kill.yield(downtime)
        try await self.clock.sleep(for: self.plan.end)
    }

    // MARK: - Faults

    private func doomProcess() {
        let process = self.choose(Array(0..<CacheWorkload.processes))
        let downtime = self.choose([Duration.milliseconds(1), .milliseconds(500)])
        self.state.withLock { $0.doomed[process] = downtime }
    }

    private func cause(_ fault: Fault) async throws {
        self.state.withLock { $0.faults += 1 }
        let process = self.choose(Array(0..<CacheWorkload.processes))
        let start = self.clock.elapsed
        switch fault {
        case .tier, .bus, .both:
            try await self.cutOff(
                self.choose([process, process, nil]),
                from: fault == .both ? [.tierDown, .busDown] : [fault == .tier ? .tierDown : .busDown],
                by: self.choose([.refuses, .isSilent, .losesReplies]),
                atMost: .seconds(3)
            )
        case .lateCommands: try await self.cutOff(process, from: [.tierDown], by: .holdsChanges, atMost: .seconds(1))
        case .failover, .lossyFailover:
            if fault == .lossyFailover { try await self.loseChanges() }
            try await self.cutOff(nil, from: [.tierDown, .busDown], by: .refuses, atMost: .milliseconds(500))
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
                let key = self.choose(CacheWorkload.keys + CacheWorkload.counterKeys)
                self.tier.evict(key, in: CacheWorkload.keys.contains(key) ? "rows" : "counters")
                self.items.evict()
                try await self.sleep(.zero ... .milliseconds(200))
            }
            self.state.withLock { $0.evictions.append(start...self.clock.elapsed) }
        case .fullDisk:
            self.journals[process].set(isFull: true)
            try await self.sleep(.zero ... .seconds(2))
            self.journals[process].set(isFull: false)
        }
    }

    private func deliverLateCommands() async throws {
        try await self.sleep(.zero ... .seconds(4))
        self.items.deliver()
        // A late removal drops an entry, as a tier may do at any time.
        self.state.withLock { $0.evictions.append(self.clock.elapsed...self.clock.elapsed) }
    }

    /// Replaces the server by an empty one, or by a replica that is behind.
    private func loseChanges() async throws {
        guard self.server == .bucket else {
            self.tier.tier.restart()
            return self.items.failOver(to: nil)
        }
        let (start, replica) = (self.clock.elapsed, self.items.contents)
        try await self.sleep(.zero ... .milliseconds(1500))
        self.items.failOver(to: replica)
        self.state.withLock { $0.losses.append(start...self.clock.elapsed) }
    }

    /// Cuts a process, or all, off from the tier, the bus or both, which come back in any order.
    private func cutOff(
        _ process: Int?,
        from outages: [CacheHistoryEvent.Fault],
        by condition: Link.Condition,
        atMost longest: Duration
    ) async throws {
        let runs = self.state.withLock { $0.runs.filter { process == nil || $0.key == process }.map(\.value) }
        let start = self.clock.elapsed
        try await withThrowingDiscardingTaskGroup { group in
            for outage in outages {
                group.addTask {
                    func set(_ condition: Link.Condition) {
                        for run in runs {
                            if outage == .tierDown { run.tier.condition = condition } else { run.bus.set(condition) }
                        }
                    }
                    set(condition)
                    try await self.sleep(.milliseconds(100)...longest)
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
