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

    /// How many open times are listed singly, and how many errors are kept.
    package static let limit = 32
    /// How many ranges of each kind are kept.
    private static let maximumRanges = 128

    /// The open times, the oldest first.
    package var open: [OpenRange] = []
    /// How many open times are no longer known, because there were too many ranges, or Holdfast 0.5 has only counted them.
    package var forgotten = 0
    /// The times of which the account knows; those after them were not begun.
    ///
    /// It is `nil` in a record of Holdfast 0.4.
    var accounted: Range<Int64>?
    /// The times that were paused or dismissed, the oldest first.
    var excused: [Range<Int64>] = []
    /// The times before ``accounted`` that have succeeded since, as by a forced run.
    var madeUp: [Range<Int64>] = []

    /// The last open time that was run.
    package var lastFailed: Int64? { self.open.last { $0.reason != .missed }?.times.upperBound }

    /// The ranges in which each time of the schedule has succeeded, or is that of the run in progress.
    var successes: [Range<Int64>] {
        let exceptions = self.excused + self.open.map { Range($0.times) }
        return exceptions.reduce(self.madeUp + [self.accounted].compactMap(\.self)) { $0.removing($1) }
    }

    /// Returns the first open time from one on.
    func firstOpen(from start: Int64) -> Int64? { self.open.firstTime(from: start) }

    func isOpen(_ time: Int64) -> Bool { self.open.contains { $0.contains(time) } }
    func isExcused(_ time: Int64) -> Bool { self.excused.contains { $0.contains(time) } }

    // MARK: - Times without a run

    /// Notes that no run was begun for the times of a schedule up to an end: each is excused by a pause, or missed.
    ///
    /// With `isSkipped`, an earlier run was in progress at these times.
    mutating func pass(
        through limit: Int64,
        of schedule: Schedule,
        excusing pauses: [Range<Int64>],
        isSkipped: Bool = false
    ) {
        guard var start = self.accounted?.upperBound, let last = schedule.last(after: start - 1, through: limit) else {
            return
        }
        self.extend(through: last)
        for pause in pauses {
            let inside = pause.clamped(to: start..<last + 1)
            guard schedule.last(after: inside.lowerBound - 1, through: inside.upperBound - 1) != nil else { continue }
            self.miss(start..<inside.lowerBound, of: schedule, isSkipped: isSkipped)
            self.excuse(inside)
            start = inside.upperBound
        }
        self.miss(start..<last + 1, of: schedule, isSkipped: isSkipped)
    }

    /// Opens the times of a schedule in a range.
    mutating func miss(_ times: Range<Int64>, of schedule: Schedule, isSkipped: Bool = false) {
        guard let first = schedule.next(after: times.lowerBound - 1),
            let last = schedule.last(after: first - 1, through: times.upperBound - 1)
        else { return }
        let missed = OpenRange(times: first...first, reason: .missed, isSkipped: isSkipped)
        self.add(missed.narrowed(to: first...last, of: schedule), in: schedule)
    }

    // MARK: - Runs

    /// Notes the beginning of a run; an open time stays open until it succeeds.
    mutating func begin(_ time: Int64) {
        self.extend(through: time)
        self.excused = self.excused.removing(time..<time + 1)
        self.trimExcused()
    }

    /// Notes the end of an attempt that has succeeded or failed.
    mutating func end(_ run: JobRecord.Run, of schedule: Schedule?) {
        if run.completion == .failed, let reason = run.outcome {
            let error = run.error.map { String($0.prefix(120)) }
            return self.add(OpenRange(times: run.time...run.time, reason: reason, error: error), in: schedule)
        }
        self.open = self.open.removing(run.time..<run.time + 1)
        guard run.time < self.accounted?.lowerBound ?? .min, !self.madeUp.contains(where: { $0.contains(run.time) })
        else { return }
        var first = run.time
        if let last = self.madeUp.last, schedule?.next(after: last.upperBound - 1) == run.time {
            first = self.madeUp.removeLast().lowerBound
        }
        self.madeUp = (self.madeUp + [first..<run.time + 1]).suffix(Self.maximumRanges)
    }

    /// Closes open times without a run.
    mutating func dismiss(_ times: ClosedRange<Int64>) {
        self.open = self.open.removing(Range(times))
        self.excuse(Range(times))
    }

    // MARK: - What is known

    /// Knows nothing of the times up to one from now on, except those that are listed.
    mutating func restart(after time: Int64) { self.accounted = time + 1..<time + 1 }

    /// Takes back what a clock that was ahead has said of the times after one.
    mutating func rewind(to time: Int64) {
        guard let accounted = self.accounted else { return }
        if accounted.lowerBound > time { self.forgotten = 0 }
        self.open = self.open.removing(time + 1..<Int64.max)
        self.madeUp = self.madeUp.removing(time + 1..<Int64.max)
        self.excused.removeAll { $0.lowerBound > time }
        self.accounted = min(accounted.lowerBound, time + 1)..<time + 1
    }

    private mutating func extend(through time: Int64) {
        self.accounted = self.accounted.map { $0.lowerBound..<max($0.upperBound, time + 1) }
    }

    /// Beyond the limit, it forgets the oldest missed range, or else the oldest failed one.
    private mutating func add(_ range: OpenRange, in schedule: Schedule?) {
        var ranges = self.open.removing(Range(range.times))
        ranges.insert(range, at: ranges.count { $0.times.lowerBound < range.times.lowerBound })
        for index in ranges.indices.filter({ ranges[$0].error != nil }).dropLast(Self.limit) {
            ranges[index].error = nil
        }
        self.open = []
        for range in ranges {
            let joined = schedule.flatMap { self.open.last?.joined(with: range, in: $0) }
            if joined != nil { self.open.removeLast() }
            self.open.append(joined ?? range)
        }
        while self.open.count > Self.maximumRanges {
            let oldest = self.open.remove(at: self.open.firstIndex { $0.reason == .missed } ?? 0)
            self.forget(through: oldest.times.upperBound)
            self.forgotten += oldest.count
        }
    }

    private mutating func excuse(_ times: Range<Int64>) {
        self.excused.insert(times, at: self.excused.count { $0.lowerBound < times.lowerBound })
        self.trimExcused()
    }

    private mutating func trimExcused() {
        while self.excused.count > Self.maximumRanges {
            self.forget(through: self.excused.removeFirst().upperBound - 1)
        }
    }

    private mutating func forget(through time: Int64) {
        self.accounted = self.accounted.map { $0.clamped(to: time + 1..<Int64.max) }
    }
}

extension [Range<Int64>] {
    /// Returns the ranges without some times.
    func removing(_ times: Range<Int64>) -> [Range<Int64>] {
        self.flatMap { [$0.clamped(to: Int64.min..<times.lowerBound), $0.clamped(to: times.upperBound..<Int64.max)] }
            .filter { !$0.isEmpty }
    }
}
