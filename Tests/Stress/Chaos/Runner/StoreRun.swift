// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Foundation
import Holdfast
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting

/// The run of one store: work with faults, work without them, and then the checks.
final class StoreRun {
    /// Its row in the table.
    struct Row: Sendable {
        static let titles = [
            "store", "operations", "grants", "jobs", "cache calls", "faults", "locks lost", "longest overlap",
            "violations",
        ]

        let store: String
        var grants = 0
        var jobs = 0
        var cacheCalls = 0
        var losses = 0
        var faults = 0
        var longestOverlap: Duration?
        var violations = 0

        var cells: [String] {
            let operations = self.grants + self.jobs + self.cacheCalls
            let numbers = [operations, self.grants, self.jobs, self.cacheCalls, self.faults, self.losses]
            let overlap = self.longestOverlap.map { String(format: "%.3f s", $0 / .seconds(1)) } ?? "none"
            return [self.store] + numbers.map(\.withCommas) + [overlap, self.violations.withCommas]
        }
    }

    private typealias Violation = ProcessHistoryChecker.Violation

    /// The time for the workers to start, or to recover from the last fault; after it, the schedule skips no time.
    private static let recovery = Duration.seconds(7)
    /// The time from the last fault to the end of the work.
    private static let quiet = Duration.seconds(16)
    /// The part of the duration that is left for the last fault, the end of the workers, and the checks.
    private static let reserve = Duration.seconds(8)

    private let kind: StoreKind
    private let settings: Settings
    private let directory: String
    private let journal: Journal
    private let start = ContinuousClock.now

    init(_ kind: StoreKind, settings: Settings) throws {
        (self.kind, self.settings) = (kind, settings)
        self.directory = try TemporaryDirectory.make(prefix: "holdfast-chaos-")
        self.journal = try Journal(in: self.directory, process: "driver")
    }

    deinit { TemporaryDirectory.remove(self.directory) }

    func result() async throws -> Row {
        let deployment = try await self.kind.deploy(in: self.directory)
        _ = try await deployment.settle()
        var generator = SeededGenerator(seed: self.settings.seed ^ FNV1a.hash(self.kind.rawValue.utf8))
        let lastFault = self.start + .seconds(self.settings.duration) - Self.quiet - Self.reserve
        let order = Order(
            workloads: self.settings.workloads.filter(\.hasRandomFaults),
            prefix: self.kind == .own ? "holdfast-chaos-\(UUID().uuidString.lowercased())/" : Order.usualPrefix,
            directory: self.directory,
            changingUntil: lastFault,
            using: &generator
        )
        // A wrong URL or password ends the run here.
        _ = try await self.heldLocks(of: order, on: deployment)

        let workers = try WorkerPool(order, on: deployment, journal: self.journal)
        var faults = FaultInjector(
            self.kind,
            deployment: deployment,
            workers: workers,
            journal: self.journal,
            seed: generator.next()
        )
        let began = Date.now + Self.recovery.inSeconds
        if self.kind != .own { try await faults.run(until: lastFault, onlyRestarts: self.settings.onlyRestarts) }
        try await self.workWithoutFaults(order, after: began, until: max(lastFault, .now) + Self.quiet)
        try await workers.stop()

        // The leases and sessions of killed workers may not have ended yet.
        try await wait(atMost: LockWork.defaultLease) { try await self.heldLocks(of: order, on: deployment).isEmpty }
        let held = try await self.heldLocks(of: order, on: deployment)
        try await wait(atMost: .seconds(10)) { try await deployment.leftovers(of: order).isEmpty }
        let kept = try await deployment.leftovers(of: order)

        let events = try self.journal.events()
        let cacheEvents =
            deployment.tier(through: deployment.ports) != nil && order.workloads.contains(.cache)
            ? try order.shared.history() : []
        var checker = HistoryChecker(announcementSlack: .seconds(1), liveBound: Order.liveBound)
        checker.readersShareTokens =
            try StoreKind.connect(to: deployment.url(through: deployment.ports)) is RedisQuorumLockStore
        let judge = ProcessHistoryChecker(locks: checker)
        let violations =
            judge.check(events, leftovers: held)
            + Self.violations(in: cacheEvents, failovers: faults.failovers, plan: order.shared.plan)
            + kept.map { Violation(rule: "CLEAN", message: $0) }
        if !violations.isEmpty {
            try self.report(violations, in: events, cacheEvents: cacheEvents, logs: deployment.logs)
        }

        var row = Row(store: deployment.title, cacheCalls: cacheEvents.operations)
        (row.faults, row.violations) = (faults.count, violations.count)
        row.longestOverlap = judge.longestOverlap(in: events)
        for event in events {
            switch event.kind {
            case .lock(_, _, .granted): row.grants += 1
            case .threwLost: row.losses += 1
            case .finished, .skipped: row.jobs += 1
            default: break
            }
        }
        return row
    }

    /// Lets the workers work, and records the times of the schedule since a date, and which they must not skip.
    private func workWithoutFaults(_ order: Order, after began: Date, until end: ContinuousClock.Instant) async throws {
        self.journal.record(.healed)
        try await Task.sleep(for: Self.recovery)
        let first = Int(Date.now.timeIntervalSince1970)
        try await Task.sleep(until: end)
        guard order.workloads.contains(.schedule) else { return }
        // On a busy machine, the runs of the last times may not have begun yet.
        for time in stride(
            from: min(first, Int(began.timeIntervalSince1970)),
            to: Int(Date.now.timeIntervalSince1970) - 4,
            by: 1
        )
        where time.isMultiple(of: JobWork.interval) {
            let job = JobWork.job(of: order.resource(.schedule), at: Date(timeIntervalSince1970: Double(time)))
            self.journal.record(time < first ? .scheduled(job: job) : .due(job: job))
        }
    }

    /// Returns the locks of the run that have holders or waiters.
    private func heldLocks(of order: Order, on deployment: any Deployment) async throws -> [ResourceStatus] {
        let pattern = self.kind == .own ? ResourcePattern("\(order.prefix)*") : .all
        return try await withLockService(store: StoreKind.connect(to: deployment.url(through: deployment.ports))) {
            try await $0.survey(pattern).reduce(into: []) { $0.append($1) }
        }
    }

    private static func violations(
        in events: [CacheHistoryEvent],
        failovers: [ClosedRange<Duration>],
        plan: CacheWorkload.Plan
    ) -> [Violation] {
        // Real processes also wait for timeouts and for new connections.
        var checker = CacheHistoryChecker(delay: .seconds(3), revalidationInterval: plan.revalidationInterval)
        checker.losses = failovers.map { ($0.lowerBound - .seconds(3))...$0.upperBound }
        checker.commits = .init(bound: CacheWorkload.commitBound, keepsStaleValues: plan.expires)
        return checker.check(events).compactMap { violation in
            // A recorded outage may concern only some servers, so that a process has nothing to report.
            if violation.cause == .unreported { return nil }
            let lines = [violation.message] + violation.events.map(\.description)
            return Violation(rule: violation.rule.rawValue, message: lines.joined(separator: "\n    "))
        }
    }

    /// Prints the first violations of each rule, and keeps all of them with the histories and the logs.
    private func report(
        _ violations: [Violation],
        in events: [ProcessEvent],
        cacheEvents: [CacheHistoryEvent],
        logs: [String]
    ) throws {
        func text(_ violation: Violation) -> String {
            (["\(violation.rule): \(violation.message)"] + violation.events.map { events[$0].line(since: self.start) })
                .joined(separator: "\n    ")
        }
        for (rule, all) in Dictionary(grouping: violations, by: \.rule).sorted(by: { $0.key < $1.key }) {
            for violation in all.prefix(3) { note(text(violation)) }
            if all.count > 3 { note("\(rule): \(all.count - 3) more") }
        }
        let (folder, files) = (".build-chaos/\(self.kind.rawValue)-\(self.settings.seed)", FileManager.default)
        let command = self.settings.command(for: self.kind)
        TemporaryDirectory.remove(folder)
        try files.createDirectory(atPath: folder, withIntermediateDirectories: true)
        let pages = [
            "violations": [command] + violations.map(text),
            "history": events.map { $0.line(since: self.start) },
            "cache-history": cacheEvents.sorted { $0.time.lowerBound < $1.time.lowerBound }.map(\.description),
        ]
        for (name, lines) in pages where !lines.isEmpty {
            try (lines.joined(separator: "\n") + "\n").write(
                toFile: "\(folder)/\(name).txt",
                atomically: false,
                encoding: .utf8
            )
        }
        for (number, log) in logs.enumerated() {
            try files.copyItem(atPath: log, toPath: "\(folder)/server-\(number).log")
        }
        for log in try files.contentsOfDirectory(atPath: self.directory) where log.hasSuffix(".log") {
            try files.copyItem(atPath: "\(self.directory)/\(log)", toPath: "\(folder)/\(log)")
        }
        note("the histories are in \(folder); to repeat: \(command)")
    }
}
