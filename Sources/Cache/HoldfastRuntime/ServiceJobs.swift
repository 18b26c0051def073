// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem
import Synchronization

/// The schedules, campaigns and change feeds of a service.
final class ServiceJobs: Sendable {
    /// Runs a job without its schedule.
    typealias DirectRun = @Sendable (Date?) async throws -> Void

    private enum Item {
        case job(BackgroundJob, isOfStart: Bool)
        /// Work that handles its own errors.
        case task(@Sendable () async -> Void)
    }

    private struct Named {
        let work: BackgroundWork
        /// `nil` for an election.
        let directRun: DirectRun?
    }

    private struct State {
        var jobs: [Resource: Named] = [:]
        var feeds: [any ChangeFeed] = []
        /// The work of the jobs that were added before the start; `nil` after the end.
        var starting: [BackgroundWork]? = []
        /// The jobs that wait for ``release()``; `nil` if new ones begin at once.
        var held: [BackgroundJob]?
        var hasBegun = false
        var hasEnded = false
    }

    /// All schedules of the lock service, also those of `runScheduled`.
    private let schedules: RunningSchedules
    private let state = Mutex(State())
    private let added = AsyncStream.makeStream(of: Item.self)

    init(schedules: RunningSchedules) { self.schedules = schedules }

    /// Whether each job that was added before the start has had an answer or an outage.
    var haveTried: Bool { self.state.withLock { $0.starting?.allSatisfy(\.hasTried) ?? true } }
    /// Whether ``run(endingIf:)`` has returned.
    var hasEnded: Bool { self.state.withLock { $0.hasEnded } }
    var feeds: [any ChangeFeed] { self.state.withLock { $0.feeds } }
    var holdsAny: Bool { self.state.withLock { $0.held?.isEmpty == false } }

    func note(_ feed: any ChangeFeed) { self.state.withLock { $0.feeds.append(feed) } }

    func add(_ job: BackgroundJob, named name: Resource, directRun: DirectRun? = nil) throws(LockError) {
        try self.state.withLock { state throws(LockError) in
            guard state.starting != nil else { throw Self.stopped }
            // A schedule can also have been ended through the lock service.
            guard state.jobs[name]?.work.isUnscheduled ?? true else {
                throw LockError(.invalidArgument, "the service already has a schedule or an election named \(name)")
            }
            state.jobs[name] = Named(work: job.work, directRun: directRun)
            if state.held == nil { self.begin(job, in: &state) } else { state.held?.append(job) }
        }
    }

    /// Forgets a schedule, and keeps it from starting if it has not yet.
    func removeSchedule(named name: Resource) throws(LockError) {
        let work = try self.state.withLock { state throws(LockError) -> BackgroundWork? in
            guard let job = state.jobs[name] else { return nil }
            guard job.directRun != nil else {
                throw LockError(.invalidArgument, "\(name) is an election, not a schedule")
            }
            state.jobs[name] = nil
            state.starting?.removeAll { $0 === job.work }
            state.held?.removeAll { $0.work === job.work }
            return job.work
        }
        work?.unschedule()
    }

    private func begin(_ job: BackgroundJob, in state: inout State) {
        if state.hasBegun { job.work.skipStart() } else { state.starting?.append(job.work) }
        self.added.continuation.yield(.job(job, isOfStart: !state.hasBegun))
    }

    func hold() { self.state.withLock { $0.held = $0.held ?? [] } }

    func release() {
        self.state.withLock { state in
            for job in exchange(&state.held, with: nil) ?? [] { self.begin(job, in: &state) }
        }
    }

    func add(_ task: @escaping @Sendable () async -> Void) throws(LockError) {
        if case .terminated = self.added.continuation.yield(.task(task)) { throw Self.stopped }
    }

    func directRun(of name: Resource) throws(LockError) -> DirectRun {
        try self.state.withLock { state throws(LockError) in
            guard state.starting != nil else { throw Self.stopped }
            if let run = state.jobs[name]?.directRun { return run }
            throw LockError(.invalidArgument, "the service has no schedule named \(name)")
        }
    }

    private static var stopped: LockError { LockError(.notRunning, "the HoldfastService was shut down") }

    /// Notes the start of the service, after which no refusal of a new job ends it.
    func begin() { self.state.withLock { $0.hasBegun = true } }

    /// Stops all jobs, and refuses new ones.
    func stop() {
        self.state.withLock { state in
            state.starting = nil
            state.held = nil
            state.feeds = []
            state.jobs = [:]
        }
        self.schedules.stop()
        self.added.continuation.finish()
    }

    /// Runs the jobs until ``stop()``, and waits for the end of all schedules.
    ///
    /// - Parameter endsService: Gets the error of a job that was added before the start, and that the store refuses.
    ///   If that does not end the service, the job waits it out.
    func run(endingIf endsService: @escaping @Sendable (any Error) -> Bool) async {
        await withDiscardingTaskGroup { group in
            for await item in self.added.stream where self.state.withLock({ $0.starting != nil }) {
                group.addTask { await Self.run(item, endingIf: endsService) }
            }
            // A run in its grace period still needs the feeds of its caches.
            await self.schedules.awaitEnd()
            group.cancelAll()
        }
        self.state.withLock { $0.hasEnded = true }
    }

    private static func run(_ item: Item, endingIf endsService: (any Error) -> Bool) async {
        switch item {
        case .task(let work): await work()
        case .job(let job, let isOfStart):
            do { try await job.run() } catch {
                guard !Task.isCancelled else { return }
                guard isOfStart, !job.work.hasStarted, !endsService(error) else { return job.reportEnd(error) }
                job.work.skipStart()
                await Self.run(.job(job, isOfStart: false), endingIf: endsService)
            }
        }
    }
}
