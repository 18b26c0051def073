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
}

/// The schedules and campaigns of a service.
final class ServiceJobs: Sendable {
    private struct State {
        var names: Set<Resource> = []
        /// The work of the jobs that were added before the start; `nil` after the end.
        var starting: [BackgroundWork]? = []
        var hasBegun = false
        var hasEnded = false
    }

    private let state = Mutex(State())
    private let added = AsyncStream.makeStream(of: (job: BackgroundJob, isOfStart: Bool).self)

    /// Whether each job that was added before the start has had an answer or an outage.
    var haveTried: Bool { self.state.withLock { $0.starting?.allSatisfy(\.hasTried) ?? true } }
    /// Whether ``run(onRefusal:)`` has returned.
    var hasEnded: Bool { self.state.withLock { $0.hasEnded } }

    func add(_ job: BackgroundJob, named name: Resource) throws(LockError) {
        try self.state.withLock { state throws(LockError) in
            guard state.starting != nil else { throw LockError(.notRunning, "the HoldfastService was shut down") }
            guard state.names.insert(name).inserted else {
                throw LockError(.invalidArgument, "the service already has a schedule or an election named \(name)")
            }
            if state.hasBegun { job.work.skipStart() } else { state.starting?.append(job.work) }
            self.added.continuation.yield((job, !state.hasBegun))
        }
    }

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
            for await (job, isOfStart) in self.added.stream where self.state.withLock({ $0.starting != nil }) {
                group.addTask {
                    do { try await job.run() } catch {
                        guard !Task.isCancelled else { return }
                        job.reportEnd(error)
                        if isOfStart, !job.work.hasStarted { onRefusal(error) }
                    }
                }
            }
            group.cancelAll()
        }
        self.state.withLock { $0.hasEnded = true }
    }
}
