// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTestSupport
import HoldfastTesting

/// `make soak`: lets the service in Service live through its Days on each store, and asks the Judge.
enum Soak {
    /// The paths of the programs under test.
    struct Programs: Sendable {
        let service: String
        let holdfast: String
    }

    /// The parts of a soak; each has servers, replicas and a column of its own.
    enum Days: String, CaseIterable, Sendable {
        case faults, pressure, orderly
    }

    /// Runs the days, and prints the violations.
    static func run(_ settings: Settings, programs: Programs) async throws -> Table {
        try Manual.verify()
        for program in [programs.service, programs.holdfast] where access(program, X_OK) != 0 {
            throw Failure("\(program) is no program")
        }
        if !settings.isShort { note(settings.command(for: nil)) }
        var reports: [Report] = []
        if settings.days.contains(.faults) {
            reports += try await self.live(.faults, on: settings.stores, settings: settings, programs: programs)
        }
        // The other days need the machine for themselves.
        for days in settings.days where days != .faults {
            for store in settings.stores {
                reports += try await self.live(days, on: [store], settings: settings, programs: programs)
            }
        }
        return Table(
            titles: [""] + reports.map(\.title),
            rows: Report.rows(of: reports),
            hasViolations: reports.contains { !$0.violations.isEmpty },
            settings: settings
        )
    }

    private static func live(
        _ days: Days,
        on stores: [StoreKind],
        settings: Settings,
        programs: Programs
    ) async throws -> [Report] {
        var runs: [ServiceRun] = []
        for store in stores {
            runs.append(try await ServiceRun(store, days: days, settings: settings, programs: programs))
        }
        for run in runs { try await run.start() }
        var reports: [Report] = []
        try await withThrowingDiscardingTaskGroup { monitors in
            let started = try runs.map { try $0.startMonitor() }
            for monitor in started { monitors.addTask { await monitor.run() } }
            // The stores take turns, so that one waits for its TTLs while the other has the processor.
            if days == .pressure {
                for run in runs { try await run.dayOfPressure() }
            } else if days == .orderly {
                for run in runs { try await run.orderlyDay() }
            } else if settings.isShort {
                for run in runs { try await run.shortDay() }
            } else if settings.previous != nil {
                for run in runs { try await run.dayOfUpgrade() }
            } else {
                for run in runs { try await run.firstDay() }
                for run in runs { try await run.calmDay() }
                for run in runs { try await run.dayOfIncidents() }
            }
            var histories: [History] = []
            for (run, monitor) in zip(runs, started) { histories.append(try await run.end(seenBy: monitor)) }
            monitors.cancelAll()
            reports = zip(runs, histories).map { Report($1, title: $0.title) }
        }
        for (run, report) in zip(runs, reports) { try self.tell(report, of: run, settings: settings) }
        return reports
    }

    private static func tell(_ report: Report, of run: ServiceRun, settings: Settings) throws {
        note("\n\(settings.command(for: run.store, days: run.days))")
        for line in report.summary { note(line) }
        guard !report.violations.isEmpty else { return }
        let folder = ".build-soak/\(run.store.rawValue)-\(run.days.rawValue)-\(settings.seed)"
        TemporaryDirectory.remove(folder)
        try FileManager.default.createDirectory(atPath: ".build-soak", withIntermediateDirectories: true)
        try run.copyLogs(to: folder)
        try report.violations.joined(separator: "\n").write(
            toFile: "\(folder)/violations.txt",
            atomically: false,
            encoding: .utf8
        )
        try report.calls.joined(separator: "\n").write(
            toFile: "\(folder)/calls.txt",
            atomically: false,
            encoding: .utf8
        )
        note("all violations, the calls and the logs are in \(folder)")
    }
}
