// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import Holdfast
import HoldfastCache
import HoldfastConsole
import HoldfastCore
import HoldfastSystem

/// The options of `holdfast bench --workload stampede`.
package struct StampedeOptions: ParsableArguments {
    @Option(name: .long, help: ArgumentHelp("stampede: the number of getters in all processes.", valueName: "n"))
    var getters = 200
    @Option(
        name: .customLong("load-time"),
        help: ArgumentHelp("stampede: how long a load takes (default: 200ms).", valueName: "duration"),
        transform: DurationText.parse
    )
    var loadTime: Duration = .milliseconds(200)
    @Option(
        name: .long,
        help: ArgumentHelp(
            "stampede: how long the getters repeat their requests (default: one request each).",
            valueName: "duration"
        ),
        transform: DurationText.parse
    )
    var expiry: Duration?
    @Option(
        name: .customLong("ttl"),
        help: ArgumentHelp("stampede: how long the entry is fresh (default: 1s).", valueName: "duration"),
        transform: DurationText.parse
    )
    var timeToLive: Duration = .seconds(1)

    /// Creates the options for the argument parser.
    package init() {}

    /// The maximum number of getters: each is a task, and each call adds a number to the log.
    private static let mostGetters = 100_000
    /// The maximum duration of a load and of the whole run.
    private static let longest: Duration = .seconds(3600)

    private func check(processes: Int) throws {
        guard (1...Self.mostGetters).contains(self.getters), processes <= self.getters else {
            throw CommandFailure(
                ExitStatus.configuration,
                message: "--getters must be 1 to \(Self.mostGetters), and not less than --processes"
            )
        }
        guard self.loadTime >= .zero, self.loadTime <= Self.longest, self.timeToLive > .zero,
            self.timeToLive <= Self.longest, self.expiry.map({ $0 > .zero && $0 <= Self.longest }) ?? true
        else {
            throw CommandFailure(
                ExitStatus.configuration,
                message: "--load-time, --ttl and --expiry must be at most 1h; --ttl and --expiry must be greater than 0"
            )
        }
    }

    /// Runs the measurement.
    ///
    /// - Parameters:
    ///   - url: The URL of the Redis server.
    ///   - processes: The number of processes that share the getters.
    /// - Returns: The line of JSON.
    /// - Throws: ``CommandFailure``.
    func measure(on url: StoreURL, processes: Int) async throws -> JSONValue {
        try self.check(processes: processes)
        _ = try CacheParts.make(url)
        let stampede = Stampede(
            getters: self.getters,
            loadTime: self.loadTime,
            expiry: self.expiry,
            timeToLive: self.timeToLive,
            run: String(UInt64.random(in: 0...UInt64.max), radix: 36)
        )
        // The processes need some time to start and to connect.
        let start = BootTime.now + 1_000_000_000
        guard processes > 1 else {
            let log = try await stampede.work(on: url, start: start)
            return stampede.json(log, processes: 1, version: HoldfastProgram.version)
        }
        var log = Stampede.Log()
        try await ScratchDirectory.with { directory in
            var children: [GuardedChild] = []
            for process in 0..<processes {
                let getters = self.getters / processes + (process < self.getters % processes ? 1 : 0)
                let arguments = [
                    "stampede-worker", stampede.run, "\(getters)", "\(self.loadTime.nanoseconds)",
                    "\(self.expiry?.nanoseconds ?? 0)", "\(self.timeToLive.nanoseconds)", "\(start)",
                    "\(directory)/\(process)",
                ]
                children.append(try Program.worker(arguments, store: url.text))
            }
            guard await GuardedChild.ends(of: children).allSatisfy({ $0 == .exited(0) }) else {
                try Task.checkCancellation()
                throw CommandFailure(ExitStatus.unavailable, message: "a worker process failed; see its message above")
            }
            for process in 0..<processes {
                if let one = Stampede.Log(words: try WordFile.read("\(directory)/\(process)")) { log.add(one) }
            }
        }
        return stampede.json(log, processes: processes, version: HoldfastProgram.version)
    }
}

/// One process of `holdfast bench --workload stampede`.
package struct StampedeWorkerCommand: AsyncParsableCommand {
    /// The name; `--help` does not list the command.
    package static let configuration = CommandConfiguration(commandName: "stampede-worker", shouldDisplay: false)

    @Argument var label: String
    @Argument var getters: Int
    @Argument var loadTime: Int64
    @Argument var expiry: Int64
    @Argument var timeToLive: Int64
    @Argument var start: Int64
    @Argument var log: String
    @OptionGroup var storage: StoreOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Runs the getters, and writes the log to a file.
    package func run() async throws {
        let stampede = Stampede(
            getters: self.getters,
            loadTime: .nanoseconds(self.loadTime),
            expiry: self.expiry > 0 ? .nanoseconds(self.expiry) : nil,
            timeToLive: .nanoseconds(self.timeToLive),
            run: self.label
        )
        let log = try await stampede.work(on: try self.storage.url(), start: self.start)
        try WordFile.write(log.words, to: self.log)
    }
}

extension Stampede {
    /// Runs the getters of this process on the store with a URL.
    fileprivate func work(on url: StoreURL, start: Int64) async throws -> Log {
        let parts = try CacheParts.make(url)
        if !url.keepsLocks || url.scheme == "postgres" {
            return try await self.work(tier: parts.tier, bus: parts.bus, locks: nil, start: start)
        }
        return try await withLockService(store: try StoreFactory.make(url)) { locks in
            try await self.work(tier: parts.tier, bus: parts.bus, locks: locks, start: start)
        }
    }
}
