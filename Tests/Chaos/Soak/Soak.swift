// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTesting

/// `make soak`: lets the service in Service live through its Days on each store, and asks the Judge.
enum Soak {
    /// The paths of the programs under test.
    struct Programs: Sendable {
        let service: String
        let holdfast: String
    }

    /// Runs the days, and prints the violations.
    static func run(_ settings: Settings, programs: Programs) async throws -> Table {
        try Manual.verify()
        for program in [programs.service, programs.holdfast] where access(program, X_OK) != 0 {
            throw Failure("\(program) is no program")
        }
        if !settings.isShort { note("\(settings.duration) s of traffic on each store, with seed \(settings.seed)") }
        var runs: [ServiceRun] = []
        for store in settings.stores {
            runs.append(try await ServiceRun(store, settings: settings, programs: programs))
        }
        for run in runs { try await run.start() }
        var reports: [Report] = []
        try await withThrowingDiscardingTaskGroup { monitors in
            for run in runs { monitors.addTask { [monitor = try run.startMonitor()] in await monitor.run() } }
            // The stores take turns, so that one waits for its TTLs while the other has the processor.
            if settings.isShort {
                for run in runs { try await run.shortDay() }
            } else if settings.previous != nil {
                for run in runs { try await run.dayOfUpgrade() }
            } else {
                for run in runs { try await run.firstDay() }
                for run in runs { try await run.calmDay() }
                for run in runs { try await run.dayOfIncidents() }
            }
            var histories: [History] = []
            for run in runs { histories.append(try await run.end()) }
            monitors.cancelAll()
            reports = histories.map(Report.init)
        }
        for (run, report) in zip(runs, reports) { try self.tell(report, of: run, settings: settings) }
        return Table(
            titles: [""] + runs.map { $0.store == .redis ? "Redis, 2 ms away" : "PostgreSQL" },
            rows: reports[0].cells.indices.map { row in
                [reports[0].cells[row].title] + reports.map { $0.cells[row].text }
            },
            hasViolations: reports.contains { !$0.violations.isEmpty },
            settings: settings
        )
    }

    private static func tell(_ report: Report, of run: ServiceRun, settings: Settings) throws {
        note("\n\(settings.command(for: run.store))")
        for line in report.summary { note(line) }
        guard !report.violations.isEmpty else { return }
        let folder = ".build-soak/\(run.store.rawValue)-\(settings.seed)"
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
