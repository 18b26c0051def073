// SPDX-License-Identifier: Apache-2.0

public import Holdfast
public import HoldfastCore
public import HoldfastSystem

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
    /// At the shutdown a run has its grace period; then it is cancelled, and another process starts it again.
    /// The run of a dead process starts again after the configured lease.
    ///
    /// Call it before or after the start. Before it, a store that refuses the job fails the start.
    ///
    /// - Parameters:
    ///   - name: The name of the job, the same in all processes.
    ///   - schedule: The times, the same in all processes.
    ///   - options: Retries, a time limit, what to do about missed times, and other settings.
    ///   - work: The job. It is cancelled before the lock can pass to another process.
    /// - Throws: `LockError` when a setting is invalid, the service has a job of this name, or it has stopped.
    public func schedule(
        _ name: Resource,
        every schedule: Schedule,
        options: ScheduleOptions = ScheduleOptions(),
        _ work: @escaping @Sendable (ScheduledRun) async throws -> Void
    ) throws(LockError) {
        try self.jobs.add(self.locks.job(name, every: schedule, options: options, work), named: name) { [locks] in
            try await locks.runUnrecorded(name, for: $0, options: options, work: work)
        }
    }

    /// Ends a scheduled job for good, with its alarms.
    ///
    /// ```swift
    /// try await holdfast.unschedule("tenants/\(id)/settle")
    /// ```
    ///
    /// Call it in each process that has the job, while the service runs. A run in progress has its grace period, and the
    /// name can then be scheduled again. The details are those of `LockService.unschedule`.
    ///
    /// - Parameter name: The name of the job.
    /// - Throws: `LockError` if the store fails or the name is that of an election, or `CancellationError`. A job has
    ///   ended in this process then, and you can call the function again.
    public func unschedule(_ name: Resource) async throws {
        try self.jobs.removeSchedule(named: name)
        try await self.locks.unschedule(name)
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
