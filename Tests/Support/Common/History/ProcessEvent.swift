// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// An event of a run with real processes, for ``ProcessHistoryChecker``.
///
/// `ContinuousClock` is the same for all processes of a machine, so their times can be compared.
package struct ProcessEvent: Sendable, Hashable, Codable {
    /// What happened.
    package enum Kind: Sendable, Hashable, Codable {
        /// A step of an attempt to acquire and hold a lock; the number is unique within the process.
        case lock(Resource, attempt: Int, HistoryEvent.Kind)
        /// The call of an attempt has thrown `lost`, or the work's own error although the lock was lost.
        case threwLost(attempt: Int)
        /// The fenced counter has accepted this value, which is one more than its writer had read.
        case counted(Int)
        /// A transaction whose check of this exclusive grant has passed is still open.
        case kept(Resource, FencingToken)

        /// A time of a schedule that is not within a fault.
        case due(job: String)
        /// The work for a time of a schedule or for a message began, under a valid lock.
        case started(job: String)
        /// The work returned.
        case finished(job: String)
        /// The work that finished at that time must not run again, because its process kept the lock to the end.
        case completed(job: String, at: ContinuousClock.Instant)
        /// `once` reported that the work was completed before.
        case skipped(job: String)
        /// A time of a schedule that can be within a fault.
        case scheduled(job: String)
        /// The process has reported that it has missed a time.
        case missed(job: String)
        /// The process has reported that a run is not restarted any more.
        case givenUp(job: String)
        /// A schedule has been paused from that time until now, apart from one run on request.
        case heldBack(schedule: String, since: ContinuousClock.Instant, except: String)

        /// A fault began; for the reader.
        case fault(String)
        /// The process was stopped.
        case paused
        /// The process is about to continue.
        case resumed
        /// The process was killed.
        case killed
        /// From that time until now, the store was allowed to lose records of completed jobs, and possibly grants.
        case lostData(since: ContinuousClock.Instant, includingGrants: Bool)
        /// The last fault has ended.
        case healed
        /// The process got an error that no fault explains, or did not get through.
        case failed(String)
    }

    /// What happened.
    package var kind: Kind
    /// The name of the process; one that is started again has a new name.
    package var process: String
    /// When it happened.
    package var time: ContinuousClock.Instant

    /// Creates an event.
    package init(_ kind: Kind, process: String, time: ContinuousClock.Instant) {
        (self.kind, self.process, self.time) = (kind, process, time)
    }
}
