// SPDX-License-Identifier: Apache-2.0

public import Holdfast
public import HoldfastCore
import Synchronization

extension HoldfastService {
    /// Runs a job at the times of a schedule, once for each time among all processes, for as long as this service runs.
    ///
    /// ```swift
    /// try holdfast.schedule("nightly", .cron("0 3 * * *")) { run in
    ///     try await report(for: run.time, fencedBy: run.fencingToken)
    /// }
    /// ```
    ///
    /// The guarantees are those of `LockService.runScheduled`. An error of the job is logged, and the schedule goes on.
    /// At the shutdown a run is cancelled while locks and caches still work, and another process starts it again.
    /// The run of a dead process starts again after the configured lease.
    ///
    /// Call it before or after the start. Before it, a store that refuses the job fails the start.
    ///
    /// - Parameters:
    ///   - name: The name of the job, the same in all processes.
    ///   - schedule: The times, the same in all processes.
    ///   - missed: What to do about times at which no process could run the job.
    ///   - atMost: The longest time for a run, or `nil` for no limit.
    ///   - work: The job. It is cancelled before the lock can pass to another process.
    /// - Throws: `LockError` when a setting is invalid, the service has a job of this name, or it has stopped.
    public func schedule(
        _ name: Resource,
        _ schedule: Schedule,
        missed: MissedRuns = .skip,
        atMost: Duration? = nil,
        _ work: @escaping @Sendable (ScheduledRun) async throws -> Void
    ) throws(LockError) {
        let options = ScheduleOptions(missed: missed, atMost: atMost, continuesAfterFailure: true)
        try self.locks.checkNotStopped()
        try self.jobs.add(self.locks.job(name, every: schedule, options: options, work), named: name)
    }

    /// Runs work whenever this process is the leader of an election, for as long as this service runs.
    ///
    /// The guarantees are those of `LeaderElection.campaign`. When the work returns or throws, the process resigns and
    /// stands for election again after a second; an error is logged. At the shutdown the work is cancelled while locks
    /// and caches still work.
    ///
    /// Call it before or after the start. Before it, a store that refuses the election fails the start.
    ///
    /// - Parameters:
    ///   - name: The name of the election, the same in all processes.
    ///   - candidate: A name or an address that others see while this process leads.
    ///   - lease: How long a leader that died delays the next one; `nil` for the configured lease.
    ///   - work: The work of one term. It is cancelled before the term can end.
    /// - Throws: `LockError` when a setting is invalid, the service has a job of this name, or it has stopped.
    public func lead(
        _ name: Resource,
        candidate: String? = nil,
        lease: Duration? = nil,
        _ work: @escaping @Sendable (LeadershipTerm) async throws -> Void
    ) throws(LockError) {
        let election = try LeaderElection(name, on: self.locks, candidate: candidate, lease: lease)
        try self.locks.checkNotStopped()
        try self.jobs.add(election.job(work), named: name)
    }

    /// Invalidates the entries that are made from changed tables, for as long as this service runs.
    ///
    /// Call it in every process, before or after the start. The guarantees are those of ``ChangeFeedInvalidator``. A
    /// feed that fails is logged, shown in ``CacheService/failures`` and tried again.
    ///
    /// - Parameters:
    ///   - feed: The changes.
    ///   - caches: The caches, each a `Cache` or a `SharedCache`.
    ///   - tags: The tags of their entries.
    /// - Throws: `LockError` when the service has stopped.
    public func follow(_ feed: some ChangeFeed, invalidating caches: [any TaggedCache], tags: TableTags = TableTags())
        throws(LockError)
    {
        let service = self.caches
        let invalidator = ChangeFeedInvalidator(feed, invalidating: caches, tags: tags, clock: service.clock.sleeper) {
            // A failure that lasts is logged as that of a part.
            if let error = $0, service.failures[.feed] == nil { service.warn("\(error)") }
        }
        try self.jobs.add { await invalidator.follow() }
    }
}

/// The schedules, campaigns and change feeds of a service.
final class ServiceJobs: Sendable {
    private enum Item {
        case job(BackgroundJob, isOfStart: Bool)
        /// Work that handles its own errors.
        case task(@Sendable () async -> Void)
    }

    private struct State {
        var names: Set<Resource> = []
        /// The work of the jobs that were added before the start; `nil` after the end.
        var starting: [BackgroundWork]? = []
        var hasBegun = false
        var hasEnded = false
    }

    private let state = Mutex(State())
    private let added = AsyncStream.makeStream(of: Item.self)

    /// Whether each job that was added before the start has had an answer or an outage.
    var haveTried: Bool { self.state.withLock { $0.starting?.allSatisfy(\.hasTried) ?? true } }
    /// Whether ``run(onRefusal:)`` has returned.
    var hasEnded: Bool { self.state.withLock { $0.hasEnded } }

    func add(_ job: BackgroundJob, named name: Resource) throws(LockError) {
        try self.state.withLock { state throws(LockError) in
            guard state.starting != nil else { throw Self.stopped }
            guard state.names.insert(name).inserted else {
                throw LockError(.invalidArgument, "the service already has a schedule or an election named \(name)")
            }
            if state.hasBegun { job.work.skipStart() } else { state.starting?.append(job.work) }
            self.added.continuation.yield(.job(job, isOfStart: !state.hasBegun))
        }
    }

    func add(_ task: @escaping @Sendable () async -> Void) throws(LockError) {
        if case .terminated = self.added.continuation.yield(.task(task)) { throw Self.stopped }
    }

    private static var stopped: LockError { LockError(.notRunning, "the HoldfastService was shut down") }

    /// Notes the start of the service, after which no refusal of a new job ends it.
    func begin() { self.state.withLock { $0.hasBegun = true } }

    /// Cancels all jobs, and refuses new ones.
    func stop() {
        self.state.withLock { $0.starting = nil }
        self.added.continuation.finish()
    }

    /// Runs the jobs until ``stop()``.
    ///
    /// - Parameter onRefusal: Gets the error of a job that was added before the start, and that the store refuses.
    func run(onRefusal: @escaping @Sendable (any Error) -> Void) async {
        await withDiscardingTaskGroup { group in
            for await item in self.added.stream where self.state.withLock({ $0.starting != nil }) {
                group.addTask {
                    switch item {
                    case .task(let work): await work()
                    case .job(let job, let isOfStart):
                        do { try await job.run() } catch {
                            guard !Task.isCancelled else { return }
                            job.reportEnd(error)
                            if isOfStart, !job.work.hasStarted { onRefusal(error) }
                        }
                    }
                }
            }
            group.cancelAll()
        }
        self.state.withLock { $0.hasEnded = true }
    }
}
