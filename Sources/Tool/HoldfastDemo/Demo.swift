// SPDX-License-Identifier: Apache-2.0

import Holdfast
package import HoldfastConsole
package import HoldfastCore
import HoldfastSystem

/// The store of a demo, which each of its processes opens.
package struct DemoStore: Sendable {
    /// The URL, for the environment of the workers.
    package let url: String
    /// The kind of store, for the result.
    package let scheme: String
    /// Opens the store.
    package let open: @Sendable () throws -> any LockStore

    /// Describes a store.
    package init(url: String, scheme: String, open: @escaping @Sendable () throws -> any LockStore) {
        self.url = url
        self.scheme = scheme
        self.open = open
    }
}

/// The demo: several processes share one cache.
///
/// One of them is killed, and one is stopped until its lease has ended. ``DemoScenes`` follow.
package struct Demo: Sendable {
    /// The default duration in seconds.
    package static let usualSeconds: Double = 10

    /// The number of workers, 2 to 64.
    package var workers = 4
    /// The duration in seconds, at least 6.
    package var seconds = Self.usualSeconds
    /// For how long the store keeps the lock of a dead worker beyond its lease.
    package var session = Duration.zero
    /// The directory to index; `nil` stands for `./Sources` or the current directory.
    package var directory: String?
    /// The format of the output.
    package var format = OutputFormat.table

    /// Creates a demo with default settings.
    package init() {}

    /// Runs the demo, and prints the results of the check of its log as a line of JSON at the end.
    ///
    /// - Parameter store: Creates the store; its argument is a temporary directory.
    /// - Throws: ``CommandFailure``, also if the check found a problem.
    package func run(on store: @escaping @Sendable (_ scratch: String) throws -> DemoStore) async throws {
        guard (2...64).contains(self.workers), (6...86_400).contains(self.seconds) else {
            throw CommandFailure(
                ExitStatus.configuration,
                message: "--workers must be 2 to 64, and --seconds 6 to 86400"
            )
        }
        let inbox = SignalInbox()
        do {
            try await inbox.cancelling {
                try await ScratchDirectory.with { scratch in try await self.run(on: store(scratch), scratch: scratch) }
            }
        } catch is CancellationError {
            throw CommandFailure(signal: inbox.received ?? SIGINT)
        }
    }

    private func run(on store: DemoStore, scratch: String) async throws {
        let directory = self.directory ?? (access("Sources", R_OK | X_OK) == 0 ? "Sources" : ".")
        guard access(directory, R_OK | X_OK) == 0 else {
            let problem = Errno.text
            throw CommandFailure(
                ExitStatus.configuration,
                message: "cannot index \(TerminalText.escaped(directory)): \(problem)"
            )
        }
        let demo = DemoRun(
            workers: self.workers,
            seconds: self.seconds,
            session: self.session,
            directory: directory,
            format: self.format
        )
        let (verdict, problems) = try await demo.run(on: store, scratch: scratch)
        for problem in problems { Output.note("demo: \(problem)") }
        try Output.line(self.json(verdict, scheme: store.scheme, isOK: problems.isEmpty).text)
        if !problems.isEmpty { throw CommandFailure(ExitStatus.failure) }
    }

    private func json(_ verdict: DemoVerdict, scheme: String, isOK: Bool) -> JSONValue {
        .object([
            "demo": .string(isOK ? "ok" : "failed"),
            "store": .string(scheme),
            "workers": .integer(Int64(self.workers)),
            "requests": .integer(verdict.requests),
            "rebuilds": .integer(Int64(verdict.rebuilds)),
            "expiries": .integer(Int64(verdict.expiries)),
            "overlaps": .integer(Int64(verdict.overlaps)),
            "refused_stale_writes": .integer(Int64(verdict.refusedStaleWrites)),
            "takeover_ms": verdict.takeover.map { .decimal(Double($0) / 1e6, places: 1) } ?? .null,
        ])
    }
}
