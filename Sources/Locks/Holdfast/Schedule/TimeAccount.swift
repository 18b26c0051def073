// SPDX-License-Identifier: Apache-2.0

/// What has become of the past times of a schedule, as a pure value; times are seconds since 1970.
///
/// It keeps no history of successes: a time of ``accounted`` that is neither open nor excused has succeeded.
package struct TimeAccount: Sendable, Hashable {
    /// A time that has failed or was missed, and has not succeeded since.
    package struct OpenTime: Sendable, Hashable {
        /// The time.
        package var time: Int64
        /// `failed`, `timedOut` or `missed`.
        package var reason: JobEvent.Outcome
        /// The beginning of the text of its error.
        package var error: String?
    }

    /// How many open times and excused ranges are kept.
    package static let limit = 32

    /// The open times, the oldest first.
    package var open: [OpenTime] = []
    /// How many further ones there are.
    package var unlisted = 0
    /// The times of which the account knows; those after them were not begun.
    ///
    /// It is `nil` in a record of Holdfast 0.4.
    var accounted: Range<Int64>?
    /// The times that were paused or dismissed, the oldest first.
    var excused: [Range<Int64>] = []

    /// The last open time that was run.
    package var lastFailed: Int64? { self.open.last { $0.reason != .missed }?.time }

    func isOpen(_ time: Int64) -> Bool { self.open.contains { $0.time == time } }
    func isExcused(_ time: Int64) -> Bool { self.excused.contains { $0.contains(time) } }

    // MARK: - Times without a run

    /// Notes that no run was begun for the times of a schedule up to an end: each is excused by a pause, or missed.
    mutating func pass(through limit: Int64, of schedule: Schedule, excusing pauses: [Range<Int64>]) {
        guard var start = self.accounted?.upperBound, let last = schedule.last(after: start - 1, through: limit) else {
            return
        }
        self.extend(through: last)
        for pause in pauses {
            let inside = pause.clamped(to: start..<last + 1)
            guard schedule.last(after: inside.lowerBound - 1, through: inside.upperBound - 1) != nil else { continue }
            self.miss(start..<inside.lowerBound, of: schedule)
            self.excuse(inside)
            start = inside.upperBound
        }
        self.miss(start..<last + 1, of: schedule)
    }

    private mutating func miss(_ times: Range<Int64>, of schedule: Schedule) {
        var end = times.upperBound - 1
        for _ in 0...Self.limit {
            guard let time = schedule.last(after: times.lowerBound - 1, through: end) else { return }
            self.add(OpenTime(time: time, reason: .missed))
            end = time - 1
        }
        self.unlisted += schedule.count(after: times.lowerBound - 1, through: end)
    }

    // MARK: - Runs

    /// Notes the beginning of a run; an open time stays open until it succeeds.
    mutating func begin(_ time: Int64) {
        self.extend(through: time)
        self.excused = self.excused.flatMap { range in
            range.contains(time) ? [range.lowerBound..<time, time + 1..<range.upperBound] : [range]
        }.filter { !$0.isEmpty }
        self.trimExcused()
    }

    /// Notes the end of an attempt that has succeeded or failed.
    mutating func end(_ run: JobRecord.Run) {
        self.open.removeAll { $0.time == run.time }
        guard run.completion == .failed, let reason = run.outcome else { return }
        self.add(OpenTime(time: run.time, reason: reason, error: run.error.map { String($0.prefix(120)) }))
    }

    /// Closes an open time without a run.
    mutating func dismiss(_ time: Int64) {
        self.open.removeAll { $0.time == time }
        self.excuse(time..<time + 1)
    }

    // MARK: - What is known

    /// Knows nothing of the times up to one from now on, except those that are listed.
    mutating func restart(after time: Int64) { self.accounted = time + 1..<time + 1 }

    /// Takes back what a clock that was ahead has said of the times after one.
    mutating func rewind(to time: Int64) {
        guard let accounted = self.accounted else { return }
        if accounted.lowerBound > time { self.unlisted = 0 }
        self.open.removeAll { $0.time > time }
        self.excused.removeAll { $0.lowerBound > time }
        self.accounted = min(accounted.lowerBound, time + 1)..<time + 1
    }

    private mutating func extend(through time: Int64) {
        self.accounted = self.accounted.map { $0.lowerBound..<max($0.upperBound, time + 1) }
    }

    /// Beyond the limit, it only counts the oldest missed time, or else the oldest failed one.
    private mutating func add(_ time: OpenTime) {
        self.open.removeAll { $0.time == time.time }
        self.open.insert(time, at: self.open.count { $0.time < time.time })
        guard self.open.count > Self.limit else { return }
        self.forget(through: self.open.remove(at: self.open.firstIndex { $0.reason == .missed } ?? 0).time)
        self.unlisted += 1
    }

    private mutating func excuse(_ times: Range<Int64>) {
        self.excused.insert(times, at: self.excused.count { $0.lowerBound < times.lowerBound })
        self.trimExcused()
    }

    private mutating func trimExcused() {
        while self.excused.count > Self.limit { self.forget(through: self.excused.removeFirst().upperBound - 1) }
    }

    private mutating func forget(through time: Int64) {
        self.accounted = self.accounted.map { $0.clamped(to: time + 1..<Int64.max) }
    }
}
