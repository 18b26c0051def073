// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore

/// The processes that an operator has heard from: which have fallen silent, and how their figures change.
///
/// A pure value. Times are nanoseconds.
struct ProcessRoster: Sendable {
    private struct Member: Sendable {
        var report: ProcessReport
        var heardAt: Int64
        /// The figures that become ``ProcessReport/earlier`` next, and their time.
        var baseline: (figures: [String: CacheFigures], time: Int64)
        var failures: [String: OutcomeCounter] = [:]
        /// When another process of its program has appeared in its place.
        var replacedAt = Int64.min

        /// Whether it should go on reporting.
        var isExpected: Bool { self.report.ended != true && self.heardAt > self.replacedAt }
    }

    /// The silence after which a process counts as stopped: four reports.
    private static let patience = ReportExchange.reportInterval * 4
    /// How long a silent process is remembered unless another one of its program starts, and the period of baselines.
    private static let memory: Duration = .seconds(300)

    private var members: [String: Member] = [:]
    private var lookedAt: Int64?
    /// Since when processes could report without an interruption.
    private var askedSince: Int64?

    /// Whether processes without a working bus may not have answered yet.
    func isCollecting(at now: Int64) -> Bool { now < (self.askedSince ?? now).after(ReportExchange.discoveryTime) }

    /// The processes that have neither reported lately nor signed off.
    func silent(at now: Int64) -> [ProcessReport] {
        guard !self.isCollecting(at: now) else { return [] }
        return self.members.values.filter { $0.isExpected && now >= $0.heardAt.after(Self.patience) }
            .map(\.report).sorted { $0.name < $1.name }
    }

    /// Notes that processes could not be asked.
    mutating func interrupt(at now: Int64) { (self.askedSince, self.lookedAt) = (nil, now) }

    /// Adds a reading of all reports.
    ///
    /// - Returns: The reports of running processes, with what earlier ones add to them.
    mutating func add(_ reports: [ProcessReport], at now: Int64) -> [ProcessReport] {
        let last = self.lookedAt ?? now
        if now > last.after(Self.patience) {
            // A sign-off may have expired unseen, so only those stay that were silent before.
            let silent = Set(self.silent(at: last).map(\.id))
            self.members = self.members.filter { silent.contains($0.key) }
        }
        if now > last.after(ReportExchange.watchTTL - Self.patience) { self.askedSince = nil }
        (self.lookedAt, self.askedSince) = (now, self.askedSince ?? now)
        self.members = self.members.filter { now < $0.value.heardAt.after(Self.memory) }
        let new = reports.filter { self.members[$0.id] == nil }
        for report in reports where self.members[report.id]?.report.ended != true { self.add(report, at: now) }
        for report in new { self.forgetPredecessor(of: report, at: now) }
        return reports.compactMap { self.members[$0.id]?.report }.filter { $0.ended != true }
    }

    private mutating func add(_ report: ProcessReport, at now: Int64) {
        var member = self.members[report.id] ?? Member(report: report, heardAt: now, baseline: (report.figures, now))
        let (before, earlier) = (member.report.figures, member.report.earlier)
        (member.report, member.heardAt) = (report, now - min(report.age, Self.memory).nanoseconds)
        member.report.earlier = earlier
        if now >= member.baseline.time.after(Self.memory) {
            (member.report.earlier, member.baseline) = (member.baseline.figures, (report.figures, now))
        }
        for (index, cache) in report.caches.enumerated() where cache.recent == nil {
            var loads = member.failures[cache.name] ?? .ofLoads
            let failed = before[cache.name].map { cache.figures[.loadFailures] - $0[.loadFailures] } ?? 0
            if failed > 0 { loads.fail(failed, with: nil, at: now) }
            loads.succeeded = cache.figures[.loads]
            member.failures[cache.name] = loads
            member.report.caches[index].recent = loads.failed > 0 ? loads.recent(at: now) : nil
        }
        self.members[report.id] = member
    }

    /// Forgets the process of the same program that has been silent longest; if it still runs, it comes back.
    private mutating func forgetPredecessor(of report: ProcessReport, at now: Int64) {
        let quiet = self.members.values.filter {
            $0.report.program == report.program && $0.report.id != report.id && $0.isExpected
                && now > $0.heardAt.after(ReportExchange.reportInterval)
        }
        if let oldest = quiet.min(by: { $0.heardAt < $1.heardAt }) { self.members[oldest.report.id]?.replacedAt = now }
    }
}

extension ProcessReport {
    fileprivate var program: Substring { self.name.prefix { $0 != "[" } }

    fileprivate var figures: [String: CacheFigures] { Dictionary(self.caches.map { ($0.name, $0.figures) }) { $1 } }
}
