// SPDX-License-Identifier: Apache-2.0

import ShopAPI

/// The promises of the day of pressure.
extension Judge {
    /// The seconds after which a call hangs.
    static let timeOfHang = 5.0
    /// The seconds after a single failure in which `holdfast serve` would have sent an alert for it.
    static let timeToAlert = 60.0
    /// The seconds of a hang that must send an alert before it ends.
    static let timeOfLastingHang = 90.0
    /// The share of a rate that the service must keep.
    private static let leastShareOfRate = 0.7
    /// The jobs that show a stalled replica, for which others would stand in at the shared ones.
    private static let jobsOfReplicas = (0..<Fleet.size).map(Shop.job(ofReplica:))

    /// A rush leaves most of the best rate, and a busy page and a job with many tasks get their work done.
    func keepsWorking() -> [Finding] {
        let rushes = self.history.rushes.compactMap { rush in
            self.shortfall(during: rush.time, from: rush.bestRate).map { Finding("a rush lowers the rate", [$0]) }
        }
        let slowPages = self.history.calls.filter {
            $0.request.path == "/sales" && $0.time.length > 4 * Shop.timeOfSalesQuery
                && !self.isAllSlow(during: $0.time)
        }
        return rushes + slowPages.map { Finding("a read of a busy table takes more than four queries", [Event($0)]) }
            + self.unfinishedBatches() + self.overtakenWriters()
    }

    private func unfinishedBatches() -> [Finding] {
        self.history.batches.compactMap { call, batch in
            guard let batch else { return Finding("a job with many tasks fails", [Event(call)]) }
            let isInTime =
                batch.finished == Shop.Batch.tasks || (batch.finished > 0 && self.isAllSlow(during: call.time))
            guard !isInTime || !batch.errors.isEmpty else { return nil }
            let text = "\(batch.finished) of \(Shop.Batch.tasks) tasks have finished; errors: \(batch.errors)"
            return Finding("tasks of a job do not do their work", [Event(call), Event(text, at: call.time.upperBound)])
        }
    }

    /// Each worker can have asked before the writer, and once more while the writer's request is on its way.
    private func overtakenWriters() -> [Finding] {
        self.history.calls.filter { $0.request.path == "/floor-plan" && $0.number ?? 0 > 2 * Shop.Batch.permits }.map {
            Finding("later readers overtake a writer", [Event($0)])
        }
    }

    /// Soon after each episode, the rate and the waits are those of the calm.
    func recovers() -> [Finding] {
        let calmRate = self.history.answersPerSecond(during: self.history.calm.time)
        return self.history.episodes.flatMap { episode in
            let time = episode.recovery
            let rate = self.shortfall(during: time, from: calmRate).map { [Finding("the rate stays low", [$0])] }
            return (rate ?? []) + self.callsWorseThanInCalm(during: time)
                + self.lateRuns(of: Self.jobsOfReplicas + [Shop.exportJob], during: time)
        }
    }

    /// No holder loses its lease, and each time of a job has a result; a logged failure is no excuse on this day.
    func keepsLocks() -> [Finding] {
        let openTransactions = self.history.episodes.filter { $0.pressures.contains(.transaction) }
        let losses = self.history.lostLocks.filter { loss in
            loss.resource != Shop.exportJob
                || !openTransactions.contains { $0.time.extended(by: 1).contains(loss.time) }
        }
        let missed = Shop.jobs(inRelease: 0).keys.flatMap { job in
            self.timesWithoutResult(of: job).map { Finding("a job misses a time", [Event("\(job) is due", at: $0)]) }
        }
        return missed
            + losses.map {
                Finding("a live holder loses its lease", [Event("\($0.resource): \($0.reason)", at: $0.time)])
            }
    }

    /// While one thing hangs or is busy, the other requests and jobs are served as in the calm.
    func contained() -> [Finding] {
        self.history.episodes.filter { !$0.pressures.slowsEverything }.flatMap { episode in
            self.callsWorseThanInCalm(during: episode.time)
                + self.lateRuns(of: Self.jobsOfReplicas, during: episode.time)
        }
    }

    private func lateRuns(of jobs: [String], during period: ClosedRange<Double>) -> [Finding] {
        let interval = Shop.intervalOfBackOffice
        let first = (period.lowerBound / interval).rounded(.up) * interval
        return jobs.flatMap { job in
            stride(from: first, to: period.upperBound, by: interval)
                .filter { self.history.commits[job]?[$0] ?? .infinity > $0 + Self.timeToReact }
                .map { Finding("a job is late or does not run", [Event("\(job) is due", at: $0)]) }
        }
    }

    /// The store has at most twice the work of the calm for each request.
    func proportionate() -> [Finding] {
        self.history.episodes.compactMap { episode in
            let work = self.history.relativeWork(in: episode)
            guard work > 2 else { return nil }
            let text = "a request takes \(work.withOneDecimal) times the work of the calm"
            return Finding("the store has more than twice the work", [Event(text, at: episode.time.lowerBound)])
        }
    }

    /// The verdict is not well while callers hang, and a hang that lasts sends an alert.
    func seen() -> [Finding] {
        let unreported = self.history.episodes.filter { episode in
            episode.pressures.isLasting && episode.end - episode.time.lowerBound >= Self.timeOfLastingHang
                && !self.history.alerts.contains { episode.time.contains($0.time) }
        }
        return self.history.episodes.compactMap(self.unseenHang)
            + unreported.map {
                Finding("a hang that lasts sends no alert", [Event("it begins", at: $0.time.lowerBound)])
            }
    }

    private func unseenHang(in episode: History.Episode) -> Finding? {
        let hanging = self.history.calls(begunDuring: episode.time)
            .filter { $0.time.length >= Self.timeOfHang && !$0.request.belongsToBatch }
            .sorted { $0.time.lowerBound < $1.time.lowerBound }
        // Single calls need not change the verdict.
        guard let third = hanging.dropFirst(2).first else { return nil }
        let start = third.time.lowerBound + Self.timeOfHang
        let verdicts = self.history.verdicts.filter { (start...start + Self.timeToNotice).contains($0.time) }
        guard verdicts.allSatisfy({ ["well", "missing"].contains($0.status) }) else { return nil }
        let text =
            "\(hanging.count) calls hang, and none of the \(verdicts.count) verdicts of the next 15 s has a problem"
        return Finding("the verdict is well while callers hang", [Event(third), Event(text, at: start)])
    }

    // MARK: - Comparisons

    /// Returns whether a time overlaps a rush or a slowdown, if those lasted some seconds longer.
    func isAllSlow(during time: ClosedRange<Double>, lasting seconds: Double = 0) -> Bool {
        self.history.episodes.contains { $0.time.extended(by: seconds).overlaps(time) && $0.pressures.slowsEverything }
    }

    private func shortfall(during time: ClosedRange<Double>, from expected: Double) -> Event? {
        let rate = self.history.answersPerSecond(during: time)
        guard rate < Self.leastShareOfRate * expected else { return nil }
        return Event("\(Int(rate)) answers a second, instead of \(Int(expected))", at: time.lowerBound)
    }

    /// Finds the kinds of calls of which over a fifth, and at least three, fail or take much longer than in the calm.
    func callsWorseThanInCalm(during time: ClosedRange<Double>) -> [Finding] {
        let calm = self.history.calls(begunDuring: self.history.calm.time).filter { $0.outcome == .succeeded }
        let present = self.history.calls(begunDuring: time).filter { !$0.request.mayFail }
        return Dictionary(grouping: calm, by: \.request.kind).compactMap { kind, before in
            let limit = 2 * before.map(\.time.length).percentile(0.9) + 0.1
            let calls = present.filter { $0.request.kind == kind && ($0.outcome != .left || $0.time.length > limit) }
            let worse = calls.filter { $0.hasFailed || $0.time.length > limit }
            guard worse.count >= 3, worse.count * 5 > calls.count else { return nil }
            let text = "\(worse.count) of \(calls.count) fail or take over \(Int(limit * 1000)) ms"
            return Finding(
                "\(kind) are slow or fail",
                [Event(text, at: time.lowerBound), Event(worse[worse.count / 2])]
            )
        }
    }
}
