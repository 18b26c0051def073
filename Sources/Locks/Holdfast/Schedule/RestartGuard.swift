// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Keeps a process from beginning a run that another one may have finished; times are seconds since 1970.
///
/// A run that has finished during an outage looks like one whose process has died: it has no end, and its lock has
/// expired. One that a restore has taken from the record looks like a missed time. So the processes that know better get
/// ``delay`` to correct the record.
final class RestartGuard: Sendable {
    /// How long a process needs to reach the store again or to notice a restore, and to get the lock.
    static let delay: Duration = .seconds(10)

    private struct State {
        /// The attempt that was last found without its lock.
        var attempt: JobRecord.Run?
        var earliestRestart = -Double.infinity
        var earliestLateRun = -Double.infinity
    }

    private let job: ScheduledJob
    private let state = Mutex(State())

    init(of job: ScheduledJob) { self.job = job }

    /// Tells a planner how long it has to wait.
    func apply(to planner: inout JobPlanner) {
        let state = self.state.withLock { $0 }
        planner.earliestRestart = state.earliestRestart
        planner.earliestLateRun = state.earliestLateRun
    }

    /// Examines the first record of a process, which cannot know what has happened to the store before its start.
    func noteFirstLook(at state: JobState) async throws {
        guard self.job.engine.capabilities.scope == .network, state.isListed else { return }
        let end = self.job.time.now(for: state.record) + Self.delay.inSeconds
        self.state.withLock { $0.earliestLateRun = end }
        guard let run = state.record.run, run.outcome == nil,
            try await self.job.locks.holders(of: self.job.name).isEmpty
        else { return }
        self.delay(run, until: end)
    }

    /// Examines the record when this process has got the lock.
    ///
    /// An attempt is delayed only once, because the service can go on to see the outage of another server.
    func noteLock(at record: JobRecord, now: Double) {
        guard let run = record.run, run.outcome == nil, self.state.withLock({ $0.attempt != run }),
            let calm = self.job.engine.jobRequests.timeSinceOutage(in: self.job.engine)
        else { return }
        self.delay(run, until: now + (Self.delay - calm).inSeconds)
    }

    /// Notes that the job's own server has failed, after which an attempt is delayed anew.
    func noteOutage() { self.state.withLock { $0.attempt = nil } }

    private func delay(_ run: JobRecord.Run, until end: Double) {
        self.state.withLock { state in
            state.attempt = run
            state.earliestRestart = end
        }
    }
}
