// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastCache
import HoldfastConsole
import HoldfastCore
import HoldfastKit
import HoldfastSystem

/// `holdfast bench`.
package struct BenchCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "bench",
        abstract: "Measure the speed of a store or of a cache.",
        discussion: """
            Examples:
              holdfast bench
              holdfast bench --workload cont16 --processes 4 --store redis://localhost
              holdfast bench --workload par64 --executor loop --store redis://localhost
              holdfast bench --held 100000 --seconds 30 --store redis://localhost
              holdfast bench --workload read100 --threads 2
              holdfast bench --workload stampede --processes 4 --store redis://localhost

            Prints a line of JSON for each workload.

            Locks; an operation is to acquire and release a lock:
              seq1      1 worker, 1 lock
              par64     64 workers, 64 locks
              cont16    16 workers, 1 lock
              rw_mix16  like cont16, but nine of ten operations share the lock
              upgrade   4 workers that upgrade 1 lock from update to exclusive
              sem16     16 workers, 4 permits
              crowd     1 worker beside 10, 100, 1,000 and 10,000 other holders, and then
                        beside as many waiters (queue_…); a line has an error if the
                        store refuses them, or needs more than a minute for them

            The memory of a cache for 100,000 entries; no store is used:
              read100   reads
              r75w25    three reads, one write
              through   reads, and a write after each miss
              value100  await value(for:) with strings, structures and a time to live
              miss      await value(for:) of new keys, with a loader that returns at once

            A cache that processes share:
              cold      like miss, with the tier, the locks and the bus of --store;
                        its entries expire after 10 s
              stampede  all getters ask for one key, whose load takes --load-time; once, or
                        again and again with --expiry

            If workers share a lock, handoffs_per_s counts changes of the owner, handoff_p50_us is the median time \
            from a release to the next holder, jain is the fairness index of the workers' shares, and overlaps must be 0.
            """,
        subcommands: [CodecBenchCommand.self, TierBenchCommand.self]
    )

    @Option(
        name: .long,
        help:
            "The workload (default: seq1, par64 and cont16, one after the other)."
    )
    var workload: BenchTask?
    @Option(name: .long, help: ArgumentHelp("How many seconds to measure each workload.", valueName: "n"))
    var seconds: Double = 5
    @Option(name: .long, help: ArgumentHelp("The number of processes that share the workers.", valueName: "n"))
    var processes = 1
    @Option(
        name: .long,
        help: ArgumentHelp("Hold n locks instead, and measure the cost of their renewals.", valueName: "n")
    )
    var held: Int?
    @Option(name: .long, help: "Run the workers on Swift's thread pool, or on the event loop of the store.")
    var executor = BenchExecutor.pool
    @Flag(name: .long, help: "Call withLock, which adds a child task to acquire and release; not for crowd and --held.")
    var scoped = false
    @Flag(name: .long, help: "With --scoped: do not wait for the reply to a release (awaitsRelease = false).")
    var backgroundRelease = false
    @Option(name: .long, help: ArgumentHelp("Cache workloads: the number of threads or tasks.", valueName: "n"))
    var threads = 2
    @Option(
        name: .long,
        help: ArgumentHelp(
            "Cache workloads: a file with the keys to request, as 32-bit little-endian numbers (default: 4 million requests for 1 million keys, Zipf 0.99).",
            valueName: "file"
        ),
        completion: .file()
    )
    var keys: String?
    @OptionGroup var stampede: StampedeOptions
    @OptionGroup var storage: StoreOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Whether workers take and release locks in a loop.
    private var measuresCycles: Bool {
        switch self.workload {
        case nil, .locks: self.held == nil
        default: false
        }
    }

    private var calls: BenchCalls { self.backgroundRelease ? .scopedWithoutWaiting : self.scoped ? .scoped : .unscoped }

    /// Runs the measurement.
    package func run() async throws {
        guard self.seconds > 0, self.seconds <= 3600 else {
            throw CommandFailure(ExitStatus.configuration, message: "--seconds must be greater than 0 and at most 3600")
        }
        guard self.processes >= 1 else {
            throw CommandFailure(ExitStatus.configuration, message: "--processes must be at least 1")
        }
        guard !self.scoped || self.measuresCycles else {
            throw CommandFailure(
                ExitStatus.configuration,
                message: "--scoped applies only to the workloads that take and release locks in a loop, such as seq1"
            )
        }
        guard self.scoped || !self.backgroundRelease else {
            throw CommandFailure(ExitStatus.configuration, message: "--background-release needs --scoped")
        }
        if try self.storage.secondURL() != nil {
            Output.note(
                "bench measures only \(try self.storage.name()); name the store of the caches in --store to measure it"
            )
        }
        if case .cache(let workload) = self.workload { return try await self.measure(workload) }
        let url = try self.storage.urlForLocks()
        if case .stampede = self.workload {
            let figures = try await self.interruptible {
                try await self.stampede.measure(on: url, processes: self.processes)
            }
            return try Output.line(figures.text)
        }
        if case .crowd = self.workload { return try await self.measureCrowds(on: url) }
        if let held = self.held { return try await self.measure(held: held, on: url) }
        var workloads = BenchWorkload.usual
        if case .locks(let workload) = self.workload { workloads = [workload] }
        for workload in workloads {
            if self.workload == nil { Output.note("\(workload.rawValue) for \(self.seconds) s on \(url)") }
            let report = try await self.interruptible { try await self.measure(workload, on: url) }
            let peer = "holdfast \(try StoreFactory.make(url).capabilities.name)"
            try Output.line(
                report.json(
                    peer: peer,
                    version: HoldfastProgram.version,
                    processes: min(self.processes, workload.workers)
                ).text
            )
        }
    }

    private func measure(_ workload: CacheWorkload) async throws {
        guard (1...1024).contains(self.threads), self.processes == 1, self.held == nil else {
            throw CommandFailure(
                ExitStatus.configuration,
                message: "a cache workload takes --threads 1 to 1024, and neither --processes nor --held"
            )
        }
        guard !workload.isOfMisses || self.keys == nil else {
            throw CommandFailure(ExitStatus.configuration, message: "\(workload) cannot be combined with --keys")
        }
        let trace =
            try workload.isOfMisses
            ? []
            : self.keys.map { try TraceFile.keys(of: $0) }
                ?? ZipfTrace.make(
                    count: CacheWorkload.requests,
                    keys: CacheWorkload.keys,
                    exponent: CacheWorkload.exponent,
                    seed: 42
                )
        let bench = CacheBench(
            workload,
            threads: self.threads,
            seconds: self.seconds,
            trace: trace,
            capacity: CacheWorkload.capacity
        )
        guard workload == .cold else {
            return try Output.line(try await bench.measure(version: HoldfastProgram.version).text)
        }
        let url = try self.storage.urlForLocks()
        try Output.line(try await self.interruptible { try await Self.measure(bench, on: url) }.text)
    }

    /// Measures a shared cache with the parts that a service has for a URL.
    private static func measure(_ bench: CacheBench, on url: StoreURL) async throws -> JSONValue {
        switch url {
        case .memory, .redis, .directory:
            return try await withHoldfast(url: url.text) {
                try await bench.measure(in: $0.caches, version: HoldfastProgram.version)
            }
        default:
            // These tiers keep the locks of loads themselves.
            let parts = try CacheParts.make(url)
            return try await withCacheService(tier: parts.tier, bus: parts.bus) {
                try await bench.measure(in: $0, version: HoldfastProgram.version)
            }
        }
    }

    private func measureCrowds(on url: StoreURL) async throws {
        guard self.processes == 1, self.held == nil else {
            throw CommandFailure(
                ExitStatus.configuration,
                message: "the workload crowd cannot be combined with --processes and --held"
            )
        }
        for size in CrowdBench.sizes {
            let bench = CrowdBench(size: size, seconds: self.seconds, on: try self.executor.store(url))
            let figures = try await self.interruptible { try await bench.measure(version: HoldfastProgram.version) }
            try Output.line(figures.text)
        }
    }

    private func measure(held: Int, on url: StoreURL) async throws {
        guard BenchHeld.counts.contains(held), self.workload == nil, self.processes == 1 else {
            throw CommandFailure(
                ExitStatus.configuration,
                message:
                    "--held must be 1 to \(BenchHeld.counts.upperBound), and cannot be combined with --workload and --processes"
            )
        }
        let run = String(UInt64.random(in: 0...UInt64.max), radix: 36)
        let figures = try await self.interruptible { [seconds] in
            try await BenchHeld(count: held, seconds: seconds).measure(
                on: try self.executor.store(url),
                run: run,
                version: HoldfastProgram.version
            )
        }
        try Output.line(figures.text)
    }

    /// Cancels the work when a signal arrives, so that all workers end before this process.
    private func interruptible<Figures: Sendable>(
        _ work: @escaping @Sendable () async throws -> Figures
    ) async throws -> Figures {
        let inbox = SignalInbox()
        do {
            let figures = try await inbox.cancelling(work)
            if let signal = inbox.received { throw CommandFailure(signal: signal) }
            return figures
        } catch is CancellationError {
            throw CommandFailure(signal: inbox.received ?? SIGINT)
        }
    }

    private func measure(_ workload: BenchWorkload, on url: StoreURL) async throws -> BenchReport {
        let run = String(UInt64.random(in: 0...UInt64.max), radix: 36)
        // There are at most as many processes as workers.
        let processes = min(self.processes, workload.workers)
        guard processes > 1 else {
            let workers = BenchWorkers(workload, run: run, workers: Array(0..<workload.workers), calls: self.calls)
            let store = try self.executor.store(url)
            let (logs, started, cpu) = try await workers.work(
                on: store,
                executor: StoreFactory.executor(of: store),
                start: 0,
                seconds: self.seconds
            )
            return BenchReport(workload, logs: logs, started: started, cpu: cpu)
        }
        guard url != .memory else {
            throw CommandFailure(
                ExitStatus.configuration,
                message: "the store memory: works in one process only; use another --store"
            )
        }
        return try await self.measure(workload, on: url, run: run)
    }

    /// Runs the workers in several processes, each of which writes its logs to a file.
    private func measure(_ workload: BenchWorkload, on url: StoreURL, run: String) async throws -> BenchReport {
        try await ScratchDirectory.with { directory in
            // The processes need some time to start and to warm up.
            let start = BootTime.now + 1_000_000_000
            var children: [GuardedChild] = []
            for process in 0..<min(self.processes, workload.workers) {
                children.append(
                    try Program.worker(
                        [
                            "bench-worker", workload.rawValue, run, "\(process)",
                            "\(min(self.processes, workload.workers))", "\(start)",
                            "\(self.seconds)", "\(directory)/\(process)", "--executor", self.executor.rawValue,
                            "--calls", self.calls.rawValue,
                        ],
                        store: url.text
                    )
                )
            }
            guard await GuardedChild.ends(of: children).allSatisfy({ $0 == .exited(0) }) else {
                try Task.checkCancellation()
                throw CommandFailure(ExitStatus.unavailable, message: "a worker process failed; see its message above")
            }
            var (logs, cpu) = ([BenchLog](), Int64(0))
            for process in 0..<min(self.processes, workload.workers) {
                var words = try WordFile.read("\(directory)/\(process)")[...]
                cpu += words.popFirst() ?? 0
                while let log = BenchLog(words: &words) { logs.append(log) }
            }
            return BenchReport(workload, logs: logs, started: start, cpu: cpu)
        }
    }
}

/// One process of `holdfast bench --processes`.
package struct BenchWorkerCommand: AsyncParsableCommand {
    /// The name; `--help` does not list the command.
    package static let configuration = CommandConfiguration(commandName: "bench-worker", shouldDisplay: false)

    @Argument var workload: BenchWorkload
    @Argument var label: String
    @Argument var process: Int
    @Argument var processes: Int
    @Argument var start: Int64
    @Argument var seconds: Double
    @Argument var log: String
    @Option var executor = BenchExecutor.pool
    @Option var calls = BenchCalls.unscoped
    @OptionGroup var storage: StoreOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Runs the workers, and writes their logs to a file.
    package func run() async throws {
        let mine = (0..<self.workload.workers).filter { $0 % self.processes == self.process }
        let workers = BenchWorkers(self.workload, run: self.label, workers: mine, calls: self.calls)
        let store = try self.executor.store(try self.storage.urlForLocks())
        let (logs, _, cpu) = try await workers.work(
            on: store,
            executor: StoreFactory.executor(of: store),
            start: self.start,
            seconds: self.seconds
        )
        try WordFile.write([cpu] + logs.flatMap(\.words), to: self.log)
    }
}
