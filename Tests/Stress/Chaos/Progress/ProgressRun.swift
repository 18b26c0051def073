// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastTestSupport
import HoldfastTesting

/// A run that judges progress: new workers hold locks while one server fails, and the checks run meanwhile.
struct ProgressRun {
    /// The checks of a stage run side by side. A check with hundreds of tasks runs alone, so that it slows no other.
    private static let stages: [[any ProgressCheck]] = [
        [
            StarvationCheck.writerBehindReaders, StarvationCheck.readerBehindWriters, BusyLockCheck(),
            DeadlockCheck.plain, DeadlockCheck.upgrade, DeadlockCheck.besideReaders,
        ],
        [DeadlockCheck.besideWaiters],
        [StarvationCheck.manyReadersBehindWriters],
        [StarvationCheck.writerBehindManyReaders],
    ]

    private let deployment: any Deployment
    private let fault: MinorityFault
    private let order: Order
    private let journal: Journal
    private let workers: WorkerPool
    private let client: CallClient
    private let findings = Findings()

    /// Makes one run for each chosen fault of each chosen store.
    static func table(for settings: Settings) async throws -> Table {
        var rows: [[String]] = []
        var hasViolations = false
        var generator = SeededGenerator(seed: settings.seed)
        for store in settings.stores {
            let faults = settings.faults.filter(store.minorityFaults.contains)
            guard !faults.isEmpty else { continue }
            let directory = try TemporaryDirectory.make(prefix: "holdfast-chaos-")
            defer { TemporaryDirectory.remove(directory) }
            let deployment = try await store.deployForProgress(in: directory)
            _ = try await deployment.settle()
            for fault in faults {
                note("\(store.rawValue): progress with the fault \(fault.rawValue)")
                let run = try ProgressRun(fault, on: deployment, in: directory, using: &generator)
                let findings = try await run.result()
                for line in findings.summary { note(line) }
                if findings.hasViolations {
                    note("to repeat: make chaos ONLY=\(store.rawValue) FAULT=\(fault.rawValue)")
                    hasViolations = true
                }
                rows.append([deployment.title, fault.rawValue] + findings.cells)
            }
        }
        guard !rows.isEmpty else { throw Failure("none of these stores has such a FAULT") }
        let titles = ["store", "fault"] + Findings.Rule.allCases.map(\.title)
        return Table(titles: titles, rows: rows, hasViolations: hasViolations, settings: settings, subject: "progress")
    }

    /// Starts the workers.
    private init(
        _ fault: MinorityFault,
        on deployment: any Deployment,
        in parent: String,
        using generator: inout SeededGenerator
    ) throws {
        let directory = try TemporaryDirectory.make(prefix: "\(fault.rawValue)-", in: parent)
        self.deployment = deployment
        self.fault = fault
        self.order = Order(
            workloads: [.progress],
            prefix: "\(Order.usualPrefix)\(fault.rawValue)/",
            directory: directory,
            changingUntil: .now,
            using: &generator
        )
        self.journal = try Journal(in: directory, process: "driver")
        self.client = try CallClient(directory: directory)
        self.workers = try WorkerPool(self.order, on: deployment, journal: self.journal)
    }

    private func result() async throws -> Findings {
        let client = self.client
        async let _: Void = client.receiveReplies()
        let holders = self.scenario(named: "holders for the whole run")
        let locks: [Scenario.HeldLock]
        if self.fault == .slowDisks, let disks = (self.deployment as? ZooKeeperDeployment)?.disks {
            locks = try await self.takeLocks(in: holders, beside: nil)
            try await SlowDiskCheck(disks: disks).run(in: self.scenario(named: "calls with slow disks"))
            try await self.runChecks()
        } else if let quorum = self.deployment as? any QuorumDeployment, self.fault != .healthy {
            let server = try self.chooseServer(of: quorum)
            locks = try await self.takeLocks(in: holders, beside: quorum.clientsUseOneServer ? server : nil)
            try await self.runChecks(whileFailing: server, of: quorum)
        } else {
            locks = try await self.takeLocks(in: holders, beside: nil)
            try await self.runChecks()
        }
        for lock in locks { await holders.release(lock) }

        try await self.workers.stop()
        for event in try self.journal.events() {
            if case .failed(let text) = event.kind {
                self.findings.record(text, against: .trueErrors, in: event.process)
            }
        }
        return self.findings
    }

    private func chooseServer(of quorum: any QuorumDeployment) throws -> Int {
        var generator = SeededGenerator(seed: self.order.seed)
        guard let server = quorum.candidates(for: self.fault).randomElement(using: &generator) else {
            throw Failure("\(quorum.title): no server has the role for \(self.fault.rawValue)")
        }
        return server
    }

    /// Takes an exclusive and a shared lock in each worker.
    ///
    /// If a server is given, workers 0 and 1 connect to it, and workers 2 and 3 to one of the other servers each.
    private func takeLocks(in holders: Scenario, beside server: Int?) async throws -> [Scenario.HeldLock] {
        var locks: [Scenario.HeldLock] = []
        for (worker, slot) in self.workers.slots.enumerated() {
            if let server {
                let chosen = server + max(0, worker - 1)
                for proxy in slot.proxies.pick(2, by: chosen + 1) { proxy.refuse() }
            }
            locks.append(try await holders.acquire("own-\(worker)", in: worker))
            locks.append(try await holders.acquire("common", mode: .shared, in: worker))
            for proxy in slot.proxies { proxy.pass() }
        }
        return locks
    }

    private func runChecks(whileFailing server: Int, of quorum: any QuorumDeployment) async throws {
        // These locks tell a loss by the fault from a loss under the load of the checks.
        let holders = self.scenario(named: "holders until the checks")
        let locks = try await self.takeLocks(in: holders, beside: nil)
        let end = ContinuousClock.now + quorum.shortestDuration(of: self.fault)
        let proxies = self.workers.slots.map { $0.proxies[server] }
        try await self.fault.cause(on: quorum.members[server], proxies: proxies) {
            try await quorum.awaitTakeover(from: server, after: self.fault)
            for lock in locks { await holders.release(lock) }
            try await self.runChecks()
            try await Task.sleep(until: end)
        }
        // The locks must also survive the return of the server.
        _ = try await quorum.settle()
        try await Task.sleep(for: .seconds(1))
    }

    private func runChecks() async throws {
        for stage in Self.stages {
            try Task.checkCancellation()
            await withDiscardingTaskGroup { group in
                for check in stage {
                    let scenario = self.scenario(named: check.name)
                    group.addTask { await scenario.recordingErrors { try await check.run(in: scenario) } }
                }
            }
        }
    }

    private func scenario(named name: String) -> Scenario {
        Scenario(name: name, prefix: self.order.prefix, client: self.client, findings: self.findings)
    }
}

extension StoreKind {
    fileprivate var minorityFaults: [MinorityFault] {
        switch self {
        case .zookeeper: MinorityFault.allCases
        case .majority: MinorityFault.allCases.filter { !$0.hitsLeader && $0 != .slowDisks }
        default: [.healthy]
        }
    }

    /// Starts the servers as they run in production: with ZooKeeper's usual timing, and no tables of workers.
    fileprivate func deployForProgress(in directory: String) async throws -> any Deployment {
        switch self {
        case .zookeeper: try await ZooKeeperDeployment(timing: .usual, disks: PreloadedLibrary(in: directory))
        case .postgres, .pgbouncer: try await PostgresDeployment(isPooled: self == .pgbouncer, settings: [])
        default: try await self.deploy(in: directory)
        }
    }
}
