// SPDX-License-Identifier: Apache-2.0

import Foundation
import ShopAPI

/// Compares a history with what Holdfast promises; each promise is a method in a file of this folder.
struct Judge {
    /// A violation, or something that only a sentence of the manual allows.
    struct Finding {
        /// What is wrong, in the same words for all findings of a kind.
        let kind: String
        /// The few events that show it.
        let events: [Event]
        var allowedBy: Manual?
        /// Whether a slow machine can cause it.
        private(set) var dependsOnSpeed = true

        /// The same finding, as one that no slow machine excuses.
        var atAnySpeed: Finding {
            var finding = self
            finding.dependsOnSpeed = false
            return finding
        }

        init(_ kind: String, _ events: [Event], allowedBy: Manual? = nil) {
            self.kind = kind
            self.events = events
            self.allowedBy = allowedBy
        }
    }

    /// Something that happened, for people.
    struct Event {
        let time: Double
        let text: String

        init(_ text: String, at time: Double) {
            self.time = time
            self.text = text
        }

        init(_ call: History.Call) {
            let rows =
                call.page?.rows.map { "\($0.table)/\($0.id) in version \($0.version) with \($0.lines.count) lines" }
                ?? []
            let user = call.page?.user.map { ["for user \($0)"] } ?? []
            var outcome = (["\(call.outcome)"] + user + rows).joined(separator: ", ")
            if let number = call.number { outcome += ", \(number)" }
            if case .failed(let status, let text, _) = call.outcome { outcome = "\(status) \(text)" }
            let request = "call \(call.id) to replica \(call.replica), \(call.request.method) \(call.request.path)"
            self.init("\(request), after \(Int(call.time.length * 1000)) ms: \(outcome)", at: call.time.lowerBound)
        }
    }

    /// The seconds until a change is seen everywhere; ``Manual/delay``.
    static let delay = 2.0
    /// The seconds that a busy replica may need to record a booking, or to stop a load whose client has left.
    static let timeToReact = 2.0
    /// The seconds after a fault in which reads may fail; ``Manual/recovery``.
    static let timeToRecover = 5.0
    /// The seconds after the last call until its TTLs and the remains of its locks are gone; ``Manual/remainsOfLock``.
    ///
    /// PostgreSQL keeps the row of an entry for a further minute.
    static let timeToShrink = 130.0
    /// The seconds in which the verdict must notice that calls fail.
    static let timeToNotice = 15.0
    /// The seconds after a fault until the verdict must be well; ``Manual/lostLock``.
    static let timeToBeWell = 60 + timeToNotice
    /// The seconds after a fault in which it can send an alert; the rules are evaluated every 15 s.
    static let timeOfAlerts = timeToBeWell + 15

    let history: History

    init(_ history: History) {
        var history = history
        history.changes = history.changes.mapValues { $0.sorted { $0.version < $1.version } }
        history.calls.sort { $0.time.upperBound < $1.time.upperBound }
        self.history = history
    }

    /// The promises, and what was found against each.
    var promises: [(name: String, findings: [Finding])] {
        guard self.history.isTimed else {
            return [
                ("paid once", self.paidOnce()), ("whole, and one's own", self.wholeAndOwn()),
                ("fresh in the replica that removes", self.fresh()), ("no job twice, and one leader", self.jobs()),
            ].map { name, findings in (name, findings.filter { !$0.dependsOnSpeed }) }
        }
        let usual = [
            ("paid once", self.paidOnce()), ("whole, and one's own", self.wholeAndOwn()), ("fresh", self.fresh()),
            ("shields the source", self.shieldsSource()), ("available", self.available()), ("jobs", self.jobs()),
            ("bounded", self.bounded()), ("honest", self.honest()),
        ]
        if self.history.isOrderly { return usual + [("undisturbed", self.undisturbed())] }
        guard !self.history.episodes.isEmpty else { return usual }
        return usual + [
            ("keeps working", self.keepsWorking()), ("recovers", self.recovers()),
            ("keeps its locks", self.keepsLocks()),
            ("contained", self.contained()), ("proportionate", self.proportionate()), ("seen", self.seen()),
        ]
    }

    /// Returns the faults that overlap a time, if they lasted some seconds longer.
    func faults(during time: ClosedRange<Double>, lasting seconds: Double = 0) -> [History.Incident] {
        self.history.incidents.filter { $0.isFault && $0.time.extended(by: seconds).overlaps(time) }
    }
}
