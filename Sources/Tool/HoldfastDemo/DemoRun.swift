// SPDX-License-Identifier: Apache-2.0

import Holdfast
package import HoldfastConsole
import HoldfastCore
import HoldfastSystem

/// One run of the demo: starts the workers, kills and stops some of them, shows the events, and checks the log.
package struct DemoRun: Sendable {
    /// The number of workers.
    package let workers: Int
    /// The duration in seconds, if the script is done by then.
    package let seconds: Double
    /// How long the script may take beyond that.
    private let overtime: Duration
    /// The directory to index.
    package let directory: String
    /// The format of the output.
    package let format: OutputFormat

    /// The time between two reads of the log; a rebuild takes ten times as long.
    private static let tick: Duration = .milliseconds(20)
    /// The number of reads of the log for each read of the holders and waiters.
    private static let ticksPerStatus = 5
    /// The time that workers have to end by themselves after the run.
    private static let timeout: Int64 = 5_000_000_000

    /// Creates a run.
    package init(workers: Int, seconds: Double, session: Duration, directory: String, format: OutputFormat) {
        self.workers = workers
        self.seconds = seconds
        // Two sessions have to end, each up to a tick late.
        self.overtime = session * 4
        self.directory = directory
        self.format = format
    }

    /// Runs the demo.
    ///
    /// - Parameters:
    ///   - store: The store of the lock.
    ///   - scratch: The directory of the cache and the log.
    /// - Returns: The results of the check, with a problem if the script did not reach its end.
    /// - Throws: ``CommandFailure`` or `LockError` if the demo could not run, `CancellationError` if it was
    ///   interrupted.
    package func run(on store: DemoStore, scratch: String) async throws -> (verdict: DemoVerdict, problems: [String]) {
        let start = BootTime.now
        let end = start + Int64(self.seconds * 1e9)
        let limit = end + self.overtime.nanoseconds
        var children: [GuardedChild] = []
        // All workers are killed at the end, also after an error; SIGKILL also ends a stopped worker.
        defer { for child in children { child.setDeadline(0) } }
        for number in 1...self.workers {
            let worker = DemoWorker(number: number, directory: self.directory, scratch: scratch, end: limit)
            children.append(
                try Program.worker(worker.arguments, store: store.url, deadline: limit + Self.timeout)
            )
        }
        let lockStore = try store.open()
        let workers = children
        do {
            return try await withLockService(store: lockStore) { service in
                let played = try await self.play(workers, service: service, scratch: scratch, start: start, end: end)
                let verdict = DemoVerdict(played.events, killed: played.script.killed)
                var problems = verdict.problems + self.problems(of: played.script, verdict: verdict)
                var view = DemoView(format: self.format, style: .forOutput(), start: start)
                problems += try await DemoScenes(locks: service, prefix: DemoWorker.cache(scratch)).play(in: &view)
                return (verdict, problems)
            }
        } catch {
            // Wait for the workers, which could still write to the directory that is removed next.
            for child in workers { child.setDeadline(0) }
            _ = await GuardedChild.ends(of: workers)
            throw error
        }
    }

    private func problems(of script: DemoScript, verdict: DemoVerdict) -> [String] {
        var problems: [String] = []
        if !script.isDone {
            problems.append("the time was too short to kill one worker and stop another; use more --seconds")
        }
        if verdict.takeover == nil { problems.append("nobody took over from the killed worker") }
        if verdict.requests == 0 { problems.append("no request was served") }
        return problems
    }

    private func play(
        _ children: [GuardedChild],
        service: LockService,
        scratch: String,
        start: Int64,
        end: Int64
    ) async throws -> (events: [DemoEvent], script: DemoScript) {
        var view = DemoView(format: self.format, style: .forOutput(), start: start)
        var script = DemoScript(start: start, end: end)
        let log = DemoLog(path: "\(scratch)/log")
        var (events, offset, ticks) = ([DemoEvent](), 0, 0)
        var numbers: [Int32: Int] = [:]
        while true {
            let isOver = children.allSatisfy { $0.process == nil } && BootTime.now > end
            for event in log.events(after: &offset) {
                events.append(event)
                if let text = Self.text(event) { try view.news(text, at: event.time) }
                guard case .signal(let signal, let worker) = script.action(after: event, now: BootTime.now) else {
                    continue
                }
                children[worker - 1].signal(signal)
                try view.news(Self.text(for: signal, worker: worker), at: BootTime.now)
            }
            if isOver { break }
            if script.isDone, BootTime.now > end { try DemoWorker.endAll(scratch: scratch) }
            if ticks % Self.ticksPerStatus == 0 {
                let status = try await service.status(of: DemoWorker.resource(scratch: scratch))
                for (index, child) in children.enumerated() {
                    if let process = child.process { numbers[process] = index + 1 }
                }
                try view.state(status, workers: numbers, requests: DemoVerdict.requests(events))
            }
            ticks += 1
            try await Task.sleep(for: Self.tick, clock: .continuous)
        }
        try view.clear()
        return (events, script)
    }

    private static func text(_ event: DemoEvent) -> String? {
        switch event.kind {
        case .begin: "worker \(event.worker) rebuilds the cache for expiry \(event.generation), token \(event.token)"
        case .wrote: "worker \(event.worker) wrote the cache"
        case .refused:
            "worker \(event.worker): write REJECTED by the cache, which has seen a newer token than \(event.token)"
        case .leave, .ended, .requests: nil
        }
    }

    private static func text(for signal: Int32, worker: Int) -> String {
        switch signal {
        case SIGKILL: "worker \(worker) is killed during the rebuild (SIGKILL)"
        case SIGSTOP: "worker \(worker) is stopped during the rebuild (SIGSTOP) until its lease has ended"
        default: "worker \(worker) continues (SIGCONT) and does not know yet that its lease has ended"
        }
    }
}
