// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import ShopAPI
import Synchronization

/// The days of the service on one store: a short one, a calm one with ten times its traffic, and one with incidents.
///
/// The day of pressure, the orderly day, the upgrade and the short day each take the place of those.
final class ServiceRun {
    private enum Event {
        case deployment
        case scaling
        case bulkImport
        case kill
        case freeze
        case source(Servers.SourceFault)
        case store(ServerFault)
        case rollingRestart(MajorityDeployment)

        /// About how long it takes with its pause; a seed has the same events however slow the service is.
        var seconds: Double {
            switch self {
            case .kill, .store: 9
            case .deployment, .scaling: 14
            case .bulkImport, .freeze, .source, .rollingRestart: 23
            }
        }
    }

    let store: StoreKind
    let days: Soak.Days
    private let programs: Soak.Programs
    private let settings: Settings
    private let directory: String
    private let servers: Servers
    private let fleet: Fleet
    private let traffic: Traffic
    private var random: SeededGenerator
    private var release = 0
    private var lastCall = History.now

    init(_ store: StoreKind, days: Soak.Days, settings: Settings, programs: Soak.Programs) async throws {
        self.store = store
        self.days = days
        self.programs = programs
        self.settings = settings
        self.random = SeededGenerator(seed: settings.seed ^ FNV1a.hash(store.rawValue.utf8))
        self.directory = try TemporaryDirectory.make(prefix: "holdfast-soak-")
        self.servers = try await Servers(for: store, days: days)
        self.fleet = try Fleet(program: programs.service, directory: self.directory)
        self.traffic = Traffic(to: self.fleet, database: self.servers.database, sendsMessages: store != .zookeeper)
    }

    deinit { TemporaryDirectory.remove(self.directory) }

    /// The title of its column in the table.
    var title: String {
        let names: [StoreKind: String] = [.postgres: "PostgreSQL", .redis: "Redis", .zookeeper: "ZooKeeper and Redis"]
        let store = names[self.store] ?? "Redlock"
        switch self.days {
        case .faults: return store + (self.store == .postgres ? "" : ", 2 ms away")
        case .pressure: return "\(store) under pressure"
        case .orderly: return "\(store) on an orderly day"
        }
    }

    private var calmSeconds: Double { Double(self.settings.duration) / 5 }

    // MARK: - The days, in their order

    func start() async throws {
        self.fleet.history.withLock { $0.time = History.now...History.now }
        try await self.record("the replicas start") {
            for number in 0..<Fleet.size {
                try await self.fleet.start(
                    number,
                    release: self.release,
                    from: self.settings.previous,
                    on: self.servers
                )
            }
            return .start
        }
        // `holdfast serve` needs the tables, and must not install those of this version under older replicas.
        try await wait(atMost: .seconds(60)) {
            try await self.servers.database.number("SELECT count(*) FROM heartbeat") > 0
        }
    }

    func startMonitor() throws -> Monitor {
        try Monitor(program: self.programs.holdfast, beside: self.fleet, on: self.servers, directory: self.directory)
    }

    func firstDay() async throws {
        try await self.withTraffic { try await Task.sleep(for: .seconds(self.calmSeconds / 10)) }
    }

    func calmDay() async throws {
        try await self.recordSize()
        let calm = try await self.servers.measure {
            try await self.withTraffic { try await Task.sleep(for: .seconds(self.calmSeconds)) }
        }
        self.fleet.history.withLock { $0.calm = calm }
    }

    func dayOfIncidents() async throws {
        try await self.recordSize()
        try await self.causeEvents(forSeconds: 4 * self.calmSeconds)
    }

    func dayOfPressure() async throws {
        let mixes = max(Pressure.slowdowns.count, self.settings.duration / 120)
        let plan = Pressure.plan(of: self.settings.pressures, mixes: mixes, using: &self.random)
        let causes = PressureCauses(
            fleet: self.fleet,
            traffic: self.traffic,
            database: self.servers.database,
            network: self.servers.network,
            hasSessionsInDatabase: self.servers.hasLocksInDatabase
        )
        let day = PressureDay(servers: self.servers, fleet: self.fleet, causes: causes)
        try await self.withTraffic(day.mix) {
            if self.settings.isShort {
                return try await day.runShort(seed: self.random.next(), awaitingProgress: self.awaitProgress)
            }
            try await self.cause(.deployment)
            try await day.run(plan, seed: self.random.next())
        }
    }

    /// Has only what a team plans: deployments, fewer and more replicas, and a failover.
    func orderlyDay() async throws {
        let events = [.deployment, .scaling, .deployment] + self.servers.plannedFailovers.map(Event.store)
        try await self.withTraffic(Traffic.Mix().divided(by: 4)) {
            try await Task.sleep(for: .seconds(Judge.timeToNotice))
            for event in events + [.deployment] {
                try await Task.sleep(for: self.random.duration(in: .seconds(4) ... .seconds(9)))
                try await self.cause(event)
            }
            try await Task.sleep(for: .seconds(Shop.lease + 5))
        }
    }

    /// Upgrades the replicas, rolls one back and upgrades it again; then come a freeze and other incidents.
    func dayOfUpgrade() async throws {
        let steps = (0..<Fleet.size).map { ($0, nil) } + [(0, self.settings.previous), (0, nil)]
        let pause = Duration.seconds(self.calmSeconds / 2)
        try await self.withTraffic {
            for (number, commit) in steps {
                try await Task.sleep(for: pause)
                try await self.record("replica \(number) is \(commit == nil ? "upgraded" : "rolled back")") {
                    try await self.fleet.stop(number)
                    try await self.fleet.start(number, release: self.release, from: commit, on: self.servers)
                    return .start
                }
            }
            try await Task.sleep(for: pause)
            try await self.cause(.freeze)
        }
        try await self.causeEvents(forSeconds: 2 * self.calmSeconds)
    }

    /// Has a few events, and waits for progress between them instead of for a time.
    func shortDay() async throws {
        try await self.withTraffic(Traffic.Mix(visitors: 4, burstSize: 0)) {
            let crash = self.servers.faultsOfStore.filter { $0.name.hasSuffix("crashes") }.map(Event.store)
            for event in [.kill, .deployment, .deployment] + crash {
                try await self.awaitProgress()
                try await self.cause(event)
            }
            try await self.awaitProgress()
        }
    }

    /// Waits until the service has served pages, booked payments, run a job and led.
    private func awaitProgress() async throws {
        nonisolated(nonsending) func counts() async throws -> [Int] {
            var counts = [self.fleet.history.withLock { $0.calls.count { $0.page != nil } }]
            for table in ["booking", "result", "heartbeat"] {
                counts.append(try await self.servers.database.number("SELECT count(*) FROM \(table)"))
            }
            return counts
        }
        let goals = zip(try await counts(), [300, 50, 1, 1]).map(+)
        guard try await wait(atMost: .seconds(300), until: { zip(try await counts(), goals).allSatisfy(>=) }) else {
            throw Failure(
                "the service is stuck: pages, bookings, runs and heartbeats are \(try await counts()) of \(goals)"
            )
        }
    }

    /// Begins with a deployment and the faults of a leader; then each kind of event has its turn before one is repeated.
    private func causeEvents(forSeconds seconds: Double) async throws {
        var all: [Event] =
            [.deployment, .bulkImport, .kill, .freeze] + Servers.SourceFault.allCases.map(Event.source)
            + self.servers.faultsOfStore.map(Event.store)
        if let redlock = self.servers.redlock { all.append(.rollingRestart(redlock)) }
        let ofLeader = (self.servers.zookeeper?.faultsOfLeader ?? []).map(Event.store)
        var next = all.shuffled(using: &self.random) + ofLeader + [.deployment]
        all += ofLeader
        var secondsLeft = seconds
        try await self.withTraffic {
            while secondsLeft > 0 {
                try await Task.sleep(for: self.random.duration(in: .seconds(4) ... .seconds(9)))
                if next.isEmpty { next = all.shuffled(using: &self.random) }
                let event = next.removeLast()
                try await self.cause(event)
                secondsLeft -= event.seconds
            }
            try await Task.sleep(for: .seconds(Shop.lease + 5))
        }
    }

    /// Waits for the verdict to recover, stops the replicas, and returns all that was seen.
    func end(seenBy monitor: Monitor) async throws -> History {
        try await wait(atMost: .seconds(self.lastCall + Judge.timeToBeWell + 3 - History.now)) {
            self.settings.isShort || self.fleet.isWell
        }
        let end = History.now
        try await monitor.recordOpenTimes()
        for number in 0..<Fleet.size { try await self.fleet.stop(number) }
        var history = self.fleet.history.withLock { $0 }
        history.isTimed = !self.settings.isShort
        history.isOrderly = self.days == .orderly
        history.isOnPostgres = self.servers.hasLocksInDatabase
        history.time = history.time.lowerBound...end
        history.verdicts.removeAll { $0.time > end }
        try Logs(directory: self.directory).addEvents(to: &history)
        try await self.servers.addTablesAndLoads(to: &history)
        return history
    }

    /// Copies the logs of the replicas, of `holdfast serve` and of PostgreSQL to a folder.
    func copyLogs(to folder: String) throws {
        try FileManager.default.copyItem(atPath: self.directory, toPath: folder)
        for (number, log) in self.servers.logs.enumerated() {
            try FileManager.default.copyItem(atPath: log, toPath: "\(folder)/postgres-\(number).log")
        }
    }

    // MARK: - Steps

    private func withTraffic(_ mix: Traffic.Mix = Traffic.Mix(), during work: () async throws -> Void) async throws {
        // Each load writes to three servers of ZooKeeper, which share the processor with the service.
        let mix = mix.divided(by: self.store == .zookeeper ? 4 : 1)
        try await self.traffic.run(mix, seed: self.random.next(), during: work)
        self.lastCall = History.now
    }

    private func recordSize() async throws {
        try await Task.sleep(for: .seconds(max(0, self.lastCall + Judge.timeToShrink - History.now)))
        let size = try await History.Size(partsOfStore: self.servers.sizesInStore(), replicas: self.fleet.memory())
        self.fleet.history.withLock { $0.sizes.append(size) }
    }

    private func cause(_ event: Event) async throws {
        let choice = self.random.number(in: 0...5039)
        // Docs/Operations/Production.md asks for a lease of three times that.
        let outage = self.random.duration(in: .seconds(1) ... .seconds(Shop.lease / 3))
        switch event {
        case .deployment:
            self.release += 1
            let news = self.release.isMultiple(of: 2) ? "other schedules" : "a new field"
            try await self.record("release \(self.release) is deployed, with \(news)") {
                for number in 0..<Fleet.size {
                    try await self.fleet.stop(number)
                    try await self.fleet.start(number, release: self.release, on: self.servers)
                }
                return .start
            }
        case .scaling:
            try await self.record("the service scales down to one replica, and up again") {
                for number in 1..<Fleet.size { try await self.fleet.stop(number) }
                try await Task.sleep(for: .seconds(Shop.lease) + outage)
                for number in 1..<Fleet.size {
                    try await self.fleet.start(number, release: self.release, on: self.servers)
                }
                return .start
            }
        case .bulkImport:
            try await self.record("an import changes 100 rows a second") {
                try await self.traffic.importRows(for: 15, seed: UInt64(choice))
                return .bulkImport
            }
        case .kill:
            let number = choice % Fleet.size
            try await self.record("replica \(number) is killed") {
                self.fleet.kill(number)
                try await Task.sleep(for: outage)
                try await self.fleet.start(number, release: self.release, on: self.servers)
                return .kill(replica: number)
            }
        case .freeze:
            let number = choice % Fleet.size
            try await self.record("replica \(number) is frozen beyond its lease") {
                try await self.fleet.freeze(number, for: .seconds(Shop.lease) + outage)
                return .kill(replica: number)
            }
        case .source(let fault):
            try await self.record(fault.rawValue) {
                // Long enough for the verdict to notice.
                let duration = .seconds(Judge.timeToNotice + 2) + outage
                return .source(failing: try await self.servers.cause(fault, for: duration, choice: choice))
            }
        case .store(let fault): try await self.cause(fault, for: outage, choice: choice)
        case .rollingRestart(let redlock):
            for server in redlock.servers.indices {
                try await self.cause(redlock.restart, for: outage, choice: choice + server)
            }
        }
    }

    private func cause(_ fault: ServerFault, for outage: Duration, choice: Int) async throws {
        let uptime = "SELECT pg_postmaster_start_time()"
        let before = try await self.servers.database.run(uptime)
        try await self.record(fault.name) {
            try await fault.cause(outage, choice)
            return .store(restartsSource: try await self.servers.database.run(uptime) != before)
        }
        try await self.servers.settle()
    }

    private func record(_ name: String, _ work: () async throws -> History.Incident.Kind) async throws {
        note("\(self.store.rawValue): \(name)")
        let start = History.now
        let kind = try await work()
        self.fleet.history.withLock {
            $0.incidents.append(History.Incident(name: name, kind: kind, time: start...History.now))
        }
    }
}
