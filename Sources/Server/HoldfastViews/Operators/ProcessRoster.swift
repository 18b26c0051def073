// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore

/// Sorts the reports in a tier into running and silent processes, and follows how their figures change.
///
/// Who should be running is in the reports, so an operator that has just started comes to the same result as one that has
/// watched for long. A pure value. Times are nanoseconds.
struct ProcessRoster: Sendable {
    /// Keeps the figures that the caches of a process had between one and two periods ago.
    private struct Baseline: Sendable {
        private typealias Reading = (figures: [String: CacheFigures], time: Int64)

        private let period: Duration
        private var current: Reading?
        private var next: Reading?

        init(period: Duration) { self.period = period }

        /// Notes a report, and returns the figures to compare it with.
        mutating func follow(_ report: ProcessReport, at now: Int64) -> ProcessReport.Past {
            if now >= self.next?.time.after(self.period) ?? now {
                self.current = self.next
                self.next = (report.figures, now)
            }
            guard let current = self.current else { return ProcessReport.Past() }
            return ProcessReport.Past(figures: current.figures, age: .nanoseconds(now - current.time))
        }
    }

    private struct Member: Sendable {
        var report: ProcessReport
        var earlier = Baseline(period: .seconds(300))
        var lately = Baseline(period: .seconds(25))
    }

    private var members: [String: Member] = [:]
    private var lookedAt: Int64?
    /// Since when processes could answer without an interruption.
    private var askedSince: Int64?

    /// Notes that processes could not be asked.
    mutating func interrupt() { self.askedSince = nil }

    /// Adds a reading of all reports to the status of their tier.
    mutating func add(_ reports: [ProcessReport], to status: inout TierStatus, at now: Int64) {
        let endOfRequest = (self.lookedAt ?? now).after(ReportExchange.watchTTL - ReportExchange.longestSilence)
        let askedSince = now > endOfRequest ? now : self.askedSince ?? now
        self.askedSince = askedSince
        self.lookedAt = now
        let asked = Duration.nanoseconds(now - askedSince)
        let expected = reports.filter { $0.ended != true }
        let isCollecting =
            asked < ReportExchange.discoveryTime && expected.contains { $0.age > asked + ReportExchange.reportInterval }
        let longestSilence = isCollecting ? ReportExchange.discoveryTime : ReportExchange.longestSilence
        let running = expected.filter { $0.age < longestSilence }
        for report in running { self.add(report, at: now) }
        let ids = Set(expected.map(\.id))
        self.members = self.members.filter { ids.contains($0.key) }
        status.processes = running.compactMap { self.members[$0.id]?.report }
        status.endedOrServing = reports.filter { $0.ended == true }
        status.isCollecting = isCollecting
        guard !isCollecting else { return }
        let ended = reports.filter(\.isFinal)
        let restarts = Restarts(
            of: expected.filter { $0.age >= longestSilence } + ended.filter(\.endsInFailure),
            beside: running + ended.filter { !$0.endsInFailure }
        )
        status.silent = restarts.unreplaced.filter { !$0.isFinal }
        status.failed = restarts.unreplaced.filter { $0.error != nil }
        status.crashLoops = restarts.loops
    }

    private mutating func add(_ report: ProcessReport, at now: Int64) {
        var member = self.members[report.id] ?? Member(report: report)
        member.report = report
        member.report.earlier = member.earlier.follow(report, at: now)
        member.report.lately = member.lately.follow(report, at: now)
        self.members[report.id] = member
    }
}

extension ProcessReport {
    fileprivate var figures: [String: CacheFigures] { Dictionary(self.caches.map { ($0.name, $0.figures) }) { $1 } }
}
