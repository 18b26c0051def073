// SPDX-License-Identifier: Apache-2.0

public import Holdfast
public import HoldfastCore
import HoldfastSupport
import Synchronization

#if canImport(FoundationEssentials)
public import FoundationEssentials
#else
public import Foundation
#endif

extension HoldfastService {
    /// Runs a job at the times of a schedule, once for each time among all processes, for as long as this service runs.
    ///
    /// ```swift
    /// try holdfast.schedule("nightly", every: .cron("0 3 * * *")) { run in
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
        try self.schedule(name, every: schedule, options: ScheduleOptions(missed: missed, atMost: atMost), work)
    }

    /// Runs a job at the times of a schedule, with retries, a grace period or other settings.
    ///
    /// The same as ``schedule(_:_:missed:atMost:_:)``. The schedule always continues after a failure.
    ///
    /// - Parameters:
    ///   - name: The name of the job, the same in all processes.
    ///   - schedule: The times, the same in all processes.
    ///   - options: The settings.
    ///   - work: The job. It is cancelled before the lock can pass to another process.
    /// - Throws: `LockError` when a setting is invalid, the service has a job of this name, or it has stopped.
    public func schedule(
        _ name: Resource,
        every schedule: Schedule,
        options: ScheduleOptions = ScheduleOptions(),
        _ work: @escaping @Sendable (ScheduledRun) async throws -> Void
    ) throws(LockError) {
        var continuing = options
        continuing.continuesAfterFailure = true
        try self.locks.checkNotStopped()
        try self.jobs.add(self.locks.job(name, every: schedule, options: continuing, work), named: name) { [locks] in
            try await locks.runUnrecorded(name, for: $0, options: options, work: work)
        }
    }

    /// Runs a scheduled job of this service now and waits for it, for a test.
    ///
    /// The job runs under its lock, without retries. Its record and its schedule stay as they are. As in production,
    /// a second completion throws, and so does one on PostgreSQL whose transaction has not committed.
    ///
    /// - Parameters:
    ///   - name: The name of the job.
    ///   - time: The `time` of the run; `nil` for the present one.
    /// - Throws: The error of the job; `LockError` when the service has no such job, or is not running.
    public func runJob(_ name: Resource, for time: Date? = nil) async throws {
        try await self.jobs.directRun(of: name)(time)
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
    ///   - caches: The caches, each a `Cache`, a `SharedCache` or a `LoadingCache`.
    ///   - tags: The tags of their entries.
    /// - Throws: `LockError` when the service has stopped.
    public func follow(_ feed: some ChangeFeed, invalidating caches: [any TaggedCache], tags: TableTags = TableTags())
        throws(LockError)
    {
        let service = self.caches
        let invalidator = ChangeFeedInvalidator(feed, invalidating: caches, tags: tags, clock: service.clock.sleeper) {
            // A failure that lasts is logged as that of a part.
            if let error = $0, service.failures[.feed] == nil { service.warn(ErrorText.forLog(error)) }
        }
        try self.jobs.add { await invalidator.follow() }
        self.jobs.note(feed)
    }

    /// The feeds that the service follows.
    package var feeds: [any ChangeFeed] { self.jobs.feeds }

    /// Whether schedules or elections wait for ``releaseJobs()``.
    package var holdsJobs: Bool { self.jobs.holdsAny }

    /// Lets the schedules and elections that are added from now on wait for ``releaseJobs()``, as for a migration.
    package func holdJobs() { self.jobs.hold() }

    /// Starts the schedules and elections that were held.
    package func releaseJobs() { self.jobs.release() }
}

/// The schedules, campaigns and change feeds of a service.
final class ServiceJobs: Sendable {
    /// Runs a job without its schedule.
    typealias DirectRun = @Sendable (Date?) async throws -> Void

    private enum Item {
        case job(BackgroundJob, isOfStart: Bool)
        /// Work that handles its own errors.
        case task(@Sendable () async -> Void)

        var isSchedule: Bool { if case .job(let job, _) = self { job.gracePeriod != nil } else { false } }
    }

    private struct State {
        var names: Set<Resource> = []
        var schedules: [Resource: (work: BackgroundWork, run: DirectRun)] = [:]
        /// The schedules after ``stop()``, whose runs may be in their grace periods.
        var stopping: [BackgroundWork] = []
        var feeds: [any ChangeFeed] = []
        var gracePeriod = Duration.zero
        /// The work of the jobs that were added before the start; `nil` after the end.
        var starting: [BackgroundWork]? = []
        /// The jobs that wait for ``release()``; `nil` if new ones begin at once.
        var held: [BackgroundJob]?
        var hasBegun = false
        var hasEnded = false
    }

    private let state = Mutex(State())
    private let added = AsyncStream.makeStream(of: Item.self)

    /// Whether each job that was added before the start has had an answer or an outage.
    var haveTried: Bool { self.state.withLock { $0.starting?.allSatisfy(\.hasTried) ?? true } }
    /// Whether ``run(endingIf:)`` has returned.
    var hasEnded: Bool { self.state.withLock { $0.hasEnded } }
    /// The longest grace period of a schedule.
    var gracePeriod: Duration { self.state.withLock { $0.gracePeriod } }
    var feeds: [any ChangeFeed] { self.state.withLock { $0.feeds } }
    var holdsAny: Bool { self.state.withLock { $0.held?.isEmpty == false } }

    func note(_ feed: any ChangeFeed) { self.state.withLock { $0.feeds.append(feed) } }

    func add(_ job: BackgroundJob, named name: Resource, directRun: DirectRun? = nil) throws(LockError) {
        try self.state.withLock { state throws(LockError) in
            guard state.starting != nil else { throw Self.stopped }
            guard state.names.insert(name).inserted else {
                throw LockError(.invalidArgument, "the service already has a schedule or an election named \(name)")
            }
            if let directRun { state.schedules[name] = (job.work, directRun) }
            state.gracePeriod = max(state.gracePeriod, job.gracePeriod ?? .zero)
            if state.held == nil { self.begin(job, in: &state) } else { state.held?.append(job) }
        }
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
            if let run = state.schedules[name]?.run { return run }
            throw LockError(.invalidArgument, "the service has no schedule named \(name)")
        }
    }

    private static var stopped: LockError { LockError(.notRunning, "the HoldfastService was shut down") }

    /// Notes the start of the service, after which no refusal of a new job ends it.
    func begin() { self.state.withLock { $0.hasBegun = true } }

    /// Stops all jobs, and refuses new ones.
    func stop() {
        let schedules = self.state.withLock { state in
            state.starting = nil
            state.held = nil
            state.feeds = []
            state.stopping += state.schedules.values.map(\.work)
            return exchange(&state.schedules, with: [:])
        }
        for name in schedules.keys.sorted() { schedules[name]?.work.stop(withService: true) }
        self.added.continuation.finish()
    }

    /// Cancels the runs that are in their grace periods.
    func endGracePeriods() {
        for work in self.state.withLock({ exchange(&$0.stopping, with: []) }) { work.stop(withService: true) }
    }

    /// Runs the jobs until ``stop()``.
    ///
    /// - Parameter endsService: Gets the error of a job that was added before the start, and that the store refuses.
    ///   If that does not end the service, the job waits it out.
    func run(endingIf endsService: @escaping @Sendable (any Error) -> Bool) async {
        await withTaskGroup(of: Bool.self) { group in
            // Each task returns whether it is a schedule, which ends by itself.
            var schedules = 0
            for await item in self.added.stream where self.state.withLock({ $0.starting != nil }) {
                if item.isSchedule { schedules += 1 }
                group.addTask {
                    await Self.run(item, endingIf: endsService)
                    return item.isSchedule
                }
            }
            // A run in its grace period still needs the feeds of its caches.
            while schedules > 0, self.gracePeriod > .zero, let isSchedule = await group.next() {
                if isSchedule { schedules -= 1 }
            }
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
