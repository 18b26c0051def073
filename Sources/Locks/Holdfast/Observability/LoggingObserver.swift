// SPDX-License-Identifier: Apache-2.0

#if Logging
import HoldfastCore
public import Logging

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// Writes lock events to a swift-log logger.
///
/// Normal events are logged at `debug` and `trace`. Events for operators are logged at `info` (revocations, interrupted
/// signals) and `warning` (losses, work after its lease, leases without a release, failed releases, deadlocks). Secrets
/// are never logged.
public struct LoggingObserver: LockObserver, JobObserver {
    private let logger: Logger

    /// Creates an observer.
    ///
    /// - Parameter logger: The logger.
    public init(logger: Logger) { self.logger = logger }

    /// Logs an event.
    ///
    /// - Parameter event: The event.
    public func observe(_ event: LockEvent) {
        switch event {
        case .acquired(let acquisition):
            self.logger.debug(
                "lock acquired",
                metadata: Self.metadata(acquisition.grant).merging([
                    LockNames.lockOutcome: "\(acquisition.path.rawValue)",
                    LockNames.waitDuration: "\(acquisition.waited.inSeconds)",
                ]) { $1 }
            )
        case .notAcquired(let failure): self.log(failure)
        case .released(let grant, let reply, let held):
            self.logger.debug(
                "lock released",
                metadata: Self.metadata(grant).merging([
                    LockNames.lockOutcome: "\(reply.rawValue)", LockNames.heldDuration: "\(held.inSeconds)",
                ]) { $1 }
            )
        case .renewed(let renewals):
            let level: Logger.Level = renewals.unknown + renewals.lost > 0 ? .info : .trace
            self.logger.log(
                level: level,
                "leases renewed: \(renewals.renewed), lost: \(renewals.lost), unknown: \(renewals.unknown)"
            )
        case .lost(let grant, let reason, let held):
            self.logger.warning(
                "lock lost while in use",
                metadata: Self.metadata(grant).merging([
                    LockNames.lossReason: "\(reason.rawValue)", LockNames.heldDuration: "\(held.inSeconds)",
                ]) { $1 }
            )
        case .revokeRequested(let grant):
            self.logger.info("release of a lock requested", metadata: Self.metadata(grant))
        case .abandoned(let grant):
            self.logger.warning(
                "a lease was destroyed without release(); the lock becomes free when the lease expires",
                metadata: Self.metadata(grant)
            )
        case .outlived(let grant, let excess):
            self.logger.warning("work went on \(excess.brief) beyond its lease", metadata: Self.metadata(grant))
        case .cleanUpFailed(let resource, let error):
            self.logger.warning(
                "the release of a lock failed; it is repeated until the lease expires",
                metadata: [LockNames.resource: "\(resource)", LockNames.error: "\(error)"]
            )
        case .deadlock(let deadlock):
            self.logger.warning("deadlock found: \(deadlock)")
        case .converted(let grant, let waited):
            self.logger.debug(
                "lock mode changed",
                metadata: Self.metadata(grant).merging([LockNames.waitDuration: "\(waited.inSeconds)"]) { $1 }
            )
        case .signalsInterrupted: self.logger.info("lock signals were interrupted; waiting requests ask again")
        }
    }

    /// Logs the outcome of a time of a schedule.
    ///
    /// A success is logged at `info`, the run of another process at `debug`, and all other outcomes at `warning`.
    ///
    /// - Parameter event: The event.
    public func observe(job event: JobEvent) {
        guard let run = event.run else { return }
        var metadata: Logger.Metadata = [
            LockNames.resource: "\(event.name)",
            LockNames.jobTime: "\(run.time.formatted(.iso8601))",
            LockNames.jobOutcome: "\(run.outcome.rawValue)",
        ]
        if let duration = run.duration { metadata[LockNames.jobDuration] = "\(duration.inSeconds)" }
        if let error = run.error { metadata[LockNames.error] = "\(error)" }
        let (level, text): (Logger.Level, String) =
            switch run.outcome {
            case .succeeded: (.info, "succeeded")
            case .failed: (.warning, "failed")
            case .timedOut: (.warning, "reached its time limit")
            case .interrupted: (.warning, "was interrupted")
            case .missed: (.warning, "missed its time in this process")
            case .unrecorded: (.warning, "has no record of its run, and may run again")
            case .succeededElsewhere, .failedElsewhere: (.debug, "ran in another process")
            }
        self.logger.log(level: level, "scheduled job \(text)", metadata: metadata)
    }

    private func log(_ failure: LockEvent.Failure) {
        var metadata: Logger.Metadata = [
            LockNames.resource: "\(failure.resource)",
            LockNames.lockMode: "\(failure.mode)",
            LockNames.lockOutcome: "\(failure.outcome.rawValue)",
            LockNames.waitDuration: "\(failure.waited.inSeconds)",
        ]
        if let error = failure.error { metadata[LockNames.error] = "\(error)" }
        self.logger.log(level: failure.outcome == .failed ? .info : .debug, "lock not acquired", metadata: metadata)
    }

    private static func metadata(_ grant: Grant) -> Logger.Metadata {
        [
            LockNames.resource: "\(grant.resource)",
            LockNames.lockMode: "\(grant.mode)",
            LockNames.owner: "\(grant.owner)",
            LockNames.fencingToken: "\(grant.fencingToken)",
        ]
    }
}
#endif
