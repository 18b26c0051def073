// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// Says which line of the log each event of locks and jobs becomes.
struct LockEventLog: JobObserver {
    let sink: any LogSink

    func observe(_ event: LockEvent) {
        switch event {
        case .acquired(let acquisition):
            self.log("lock acquired", at: .debug, of: acquisition.grant) {
                [
                    LockNames.lockOutcome: acquisition.path.rawValue,
                    LockNames.waitDuration: "\(acquisition.waited.inSeconds)",
                ]
            }
        case .notAcquired(let failure):
            self.sink.log("lock not acquired", at: failure.outcome == .failed ? .info : .debug, fields: failure.fields)
        case .released(let grant, let reply, let held):
            self.log("lock released", at: .debug, of: grant) {
                [LockNames.lockOutcome: reply.rawValue, LockNames.heldDuration: "\(held.inSeconds)"]
            }
        case .renewed(let renewals):
            self.sink.log(
                "leases renewed: \(renewals.renewed), lost: \(renewals.lost), unknown: \(renewals.unknown)",
                at: renewals.unknown + renewals.lost > 0 ? .info : .trace
            )
        case .lost(let grant, let reason, let held):
            self.log("lock lost while in use", at: .warning, of: grant) {
                [LockNames.lossReason: reason.rawValue, LockNames.heldDuration: "\(held.inSeconds)"]
            }
        case .revokeRequested(let grant): self.log("release of a lock requested", at: .info, of: grant)
        case .abandoned(let grant):
            self.log(
                "a lease was destroyed without release(); the lock becomes free when the lease expires",
                at: .warning,
                of: grant
            )
        case .outlived(let grant, let excess):
            self.log("work went on \(excess.brief) beyond its lease", at: .warning, of: grant)
        case .cleanUpFailed(let resource, let error):
            self.sink.log(
                "the release of a lock failed; it is repeated until the lease expires",
                at: .warning,
                fields: [LockNames.resource: resource.nameInLogs, LockNames.error: ErrorText.forLog(error)]
            )
        case .deadlock(let deadlock):
            self.sink.log("deadlock found: \(deadlock.text(naming: \.nameInLogs))", at: .warning)
        case .converted(let grant, let waited):
            self.log("lock mode changed", at: .debug, of: grant) { [LockNames.waitDuration: "\(waited.inSeconds)"] }
        case .signalsInterrupted: self.sink.log("lock signals were interrupted; waiting requests ask again", at: .info)
        }
    }

    func observe(job event: JobEvent) {
        guard let run = event.run else { return }
        let (level, text): (LogLevel, String) =
            switch run.outcome {
            case .succeeded where run.error != nil: (.warning, "has thrown after its commit")
            case .succeeded: (.info, "succeeded")
            case .failed: (.warning, "failed")
            case .timedOut: (.warning, "reached its time limit")
            case .interrupted: (.warning, "was interrupted")
            case .missed: (.warning, "missed its time in this process")
            case .unrecorded: (.warning, "has no record of its run, and may run again")
            case .succeededElsewhere, .failedElsewhere: (.debug, "ran in another process")
            }
        var fields = [
            LockNames.resource: event.name.name, LockNames.jobTime: run.time.text,
            LockNames.jobOutcome: run.outcome.rawValue,
        ]
        fields[LockNames.jobDuration] = run.duration.map { "\($0.inSeconds)" }
        fields[LockNames.error] = run.error.map(ErrorText.detailed)
        self.sink.log("scheduled job \(text)", at: level, fields: fields)
    }

    private func log(_ message: String, at level: LogLevel, of grant: Grant, more: () -> [String: String] = { [:] }) {
        self.sink.log(
            message,
            at: level,
            fields: more().merging([
                LockNames.resource: grant.resource.nameInLogs, LockNames.lockMode: "\(grant.mode)",
                LockNames.owner: "\(grant.owner)", LockNames.fencingToken: "\(grant.fencingToken)",
            ]) { $1 }
        )
    }
}

extension LockEvent.Failure {
    fileprivate var fields: [String: String] {
        var fields = [
            LockNames.resource: self.resource.nameInLogs, LockNames.lockMode: "\(self.mode)",
            LockNames.lockOutcome: self.outcome.rawValue, LockNames.waitDuration: "\(self.waited.inSeconds)",
        ]
        fields[LockNames.error] = self.error.map(ErrorText.forLog)
        return fields
    }
}
