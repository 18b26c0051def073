// SPDX-License-Identifier: Apache-2.0

import Foundation
import Synchronization

/// `make chaos`: runs workers against each store while faults happen, and prints what the checkers find.
///
/// The arguments are those of ``Settings``. With `worker ORDER`, the program is one of the workers, and with
/// `soak SERVICE HOLDFAST` before the settings it is ``Soak``. The exit code is 0
/// without violations, 1 with violations, and 2 if a run could not be made.
@main
enum Chaos {
    private static let isInterrupted = Atomic(false)

    static func main() async {
        signal(SIGPIPE, SIG_IGN)
        let arguments = Array(CommandLine.arguments.dropFirst())
        do {
            if arguments.count == 2, arguments[0] == "worker" {
                let order = try JSONDecoder().decode(Order.self, from: Data(arguments[1].utf8))
                try await order.workloads == [.recovery] ? Examinee(order).run() : Worker(order).run()
                return
            }
            let tables = try await self.untilInterrupted {
                guard arguments.count >= 3, arguments[0] == "soak" else {
                    return try await self.run(Settings(arguments, of: .chaos))
                }
                let programs = Soak.Programs(service: arguments[1], holdfast: arguments[2])
                return [try await Soak.run(Settings(Array(arguments.dropFirst(3)), of: .soak), programs: programs)]
            }
            print(tables.map(\.markdown).joined(separator: "\n\n"))
            for table in tables {
                if let page = table.settings.page { try table.write(into: page) }
            }
            exit(tables.contains(where: \.hasViolations) ? 1 : 0)
        } catch {
            note("\(arguments.first == "soak" ? "soak" : "chaos"): \(error)")
            exit(2)
        }
    }

    private static func run(_ settings: Settings) async throws -> [Table] {
        var tables: [Table] = []
        if settings.workloads.contains(where: \.hasRandomFaults) {
            tables.append(try await self.runWithRandomFaults(settings))
        }
        if settings.workloads.contains(.progress) { tables.append(try await ProgressRun.table(for: settings)) }
        if settings.workloads.contains(.recovery) { tables.append(try await RecoveryRun.table(for: settings)) }
        return tables
    }

    private static func runWithRandomFaults(_ settings: Settings) async throws -> Table {
        var rows: [StoreRun.Row] = []
        for store in settings.stores {
            note("\(store.rawValue): about \(settings.duration) s with seed \(settings.seed)")
            rows.append(try await StoreRun(store, settings: settings).result())
        }
        let hasViolations = rows.contains { $0.violations > 0 }
        return Table(
            titles: StoreRun.Row.titles,
            rows: rows.map(\.cells),
            hasViolations: hasViolations,
            settings: settings
        )
    }

    /// Cancels the work at Ctrl-C, so that it stops its processes and removes its directories.
    private static func untilInterrupted(_ work: @escaping @Sendable () async throws -> [Table]) async throws -> [Table]
    {
        for number in [SIGINT, SIGTERM, SIGHUP] {
            signal(number) { _ in Chaos.isInterrupted.store(true, ordering: .relaxed) }
        }
        return try await withThrowingTaskGroup(of: [Table].self) { group in
            group.addTask { try await work() }
            group.addTask {
                while !self.isInterrupted.load(ordering: .relaxed) { try await Task.sleep(for: .milliseconds(100)) }
                throw Failure("interrupted")
            }
            defer { group.cancelAll() }
            guard let tables = try await group.next() else { throw CancellationError() }
            return tables
        }
    }
}

/// An error of the harness itself.
struct Failure: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}

/// Writes a line to standard error.
func note(_ line: String) { try? FileHandle.standardError.write(contentsOf: Data("\(line)\n".utf8)) }

/// Waits until a condition holds, and returns whether it did in time; an error counts as false.
@discardableResult
func wait(atMost limit: Duration, until holds: () async throws -> Bool) async throws -> Bool {
    let end = ContinuousClock.now + limit
    while (try? await holds()) != true {
        guard .now < end else { return false }
        try await Task.sleep(for: .milliseconds(100))
    }
    return true
}

/// Waits until the servers are in a state, without which the run cannot go on.
func require(_ state: String, _ holds: () async throws -> Bool) async throws {
    guard try await wait(atMost: .seconds(60), until: holds) else { throw Failure("waited a minute until \(state)") }
}
