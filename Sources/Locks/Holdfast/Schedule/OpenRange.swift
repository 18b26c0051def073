// SPDX-License-Identifier: Apache-2.0

/// Consecutive times of a schedule that are open for the same reason; times are seconds since 1970.
package struct OpenRange: Sendable, Hashable {
    /// The first and the last time.
    package var times: ClosedRange<Int64>
    /// How many times there are.
    package var count = 1
    /// `failed`, `timedOut` or `missed`.
    package var reason: JobEvent.Outcome
    /// Whether the times were missed because an earlier run was in progress.
    var isSkipped = false
    /// The text of the schedule, which the job may have replaced since; a single time needs none.
    var schedule: String?
    /// The beginning of the text of the error.
    package var error: String?

    private var parsed: Schedule? { self.schedule.flatMap(Schedule.parse) }

    func contains(_ time: Int64) -> Bool {
        guard self.times.contains(time) else { return false }
        return time == self.times.lowerBound || time == self.times.upperBound || self.parsed?.contains(time) != false
    }

    /// Returns the times from one on.
    func part(from start: Int64) -> OpenRange? {
        guard start > self.times.lowerBound else { return self }
        guard start <= self.times.upperBound else { return nil }
        let schedule = self.parsed
        let first = min(schedule?.next(after: start - 1) ?? start, self.times.upperBound)
        return self.narrowed(to: first...self.times.upperBound, of: schedule)
    }

    /// Returns the times before one.
    func part(before end: Int64) -> OpenRange? {
        guard end <= self.times.upperBound else { return self }
        guard end > self.times.lowerBound else { return nil }
        let schedule = self.parsed
        let last = schedule?.last(after: self.times.lowerBound - 1, through: end - 1) ?? end - 1
        return self.narrowed(to: self.times.lowerBound...last, of: schedule)
    }

    /// Returns up to some of the last times, the oldest first.
    func latest(_ limit: Int) -> [Int64] {
        let last = self.times.upperBound
        guard self.times.count > 1, let schedule = self.parsed else { return [last].suffix(limit) }
        var reach = max(1, Int64(self.times.count / max(1, self.count))) * Int64(limit + 1)
        while true {
            let start = max(self.times.lowerBound - 1, last - reach)
            let found = Array(sequence(first: start, next: schedule.next(after:)).dropFirst().prefix { $0 <= last })
            if found.count >= limit || start < self.times.lowerBound { return found.suffix(limit) }
            reach *= 2
        }
    }

    /// Returns both ranges as one, if the other one continues this one in a schedule.
    func joined(with next: OpenRange, in schedule: Schedule) -> OpenRange? {
        guard self.reason == next.reason, self.isSkipped == next.isSkipped, self.error == next.error,
            [self, next].allSatisfy({ $0.schedule == nil || $0.schedule == schedule.text }),
            schedule.next(after: self.times.upperBound) == next.times.lowerBound,
            schedule.contains(self.times.lowerBound)
        else { return nil }
        var both = self
        both.times = self.times.lowerBound...next.times.upperBound
        both.count += next.count
        both.schedule = schedule.text
        return both
    }

    /// Returns a range with the same reason, and other times of a schedule.
    func narrowed(to times: ClosedRange<Int64>, of schedule: Schedule?) -> OpenRange {
        var range = self
        range.times = times
        range.count = max(1, schedule?.count(after: times.lowerBound - 1, through: times.upperBound) ?? self.count)
        range.schedule = times.count == 1 ? nil : schedule?.text ?? self.schedule
        return range
    }
}

extension [OpenRange] {
    /// The number of all times.
    var total: Int { self.reduce(0) { $0 + $1.count } }

    /// Returns the earliest time that is not before a start.
    func firstTime(from start: Int64) -> Int64? { self.compactMap { $0.part(from: start)?.times.lowerBound }.min() }

    /// Returns the ranges without some times.
    func removing(_ times: Range<Int64>) -> [OpenRange] {
        self.flatMap { [$0.part(before: times.lowerBound), $0.part(from: times.upperBound)].compactMap(\.self) }
    }

    /// Returns up to some single times, the oldest first: the latest that have failed, and then the latest missed ones.
    func listed(limit: Int = TimeAccount.limit) -> [TimeAccount.OpenTime] {
        var listed: [TimeAccount.OpenTime] = []
        let byImportance = self.filter { $0.reason == .missed } + self.filter { $0.reason != .missed }
        for range in byImportance.reversed() where listed.count < limit {
            listed += range.latest(limit - listed.count).map {
                .init(time: $0, reason: range.reason, error: range.error)
            }
        }
        return listed.sorted { $0.time < $1.time }
    }
}
