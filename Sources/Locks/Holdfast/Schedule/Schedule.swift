// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
public import HoldfastSystem

/// When a job runs: at the times of a crontab, or at equal intervals.
///
/// ```swift
/// let nightly = try Schedule.cron("0 3 * * *", in: "Europe/Berlin")
/// let often = try Schedule.interval(.seconds(300))
/// ```
///
/// A schedule depends on nothing but the time of day, so that all hosts agree on it.
public struct Schedule: Sendable, Hashable {
    private enum Rule: Sendable, Hashable {
        case interval(seconds: Int64)
        case cron(CronExpression, TimeZoneRules)
    }

    private let rule: Rule
    /// The schedule for people and in records, such as `every 300s` or `0 3 * * * Europe/Berlin`.
    let text: String

    /// Returns whether two schedules have the same rule, however it was written.
    public static func == (left: Schedule, right: Schedule) -> Bool { left.rule == right.rule }

    /// Hashes the rule.
    ///
    /// - Parameter hasher: The hasher.
    public func hash(into hasher: inout Hasher) { hasher.combine(self.rule) }

    /// Reads ``text``.
    static func parse(_ text: String) -> Schedule? {
        let words = text.split(separator: " ")
        guard let last = words.last else { return nil }
        if words[0] == "every" { return Int64(last.dropLast()).flatMap { try? .interval(.seconds($0)) } }
        // A stored line may have a step that is refused today.
        return try? Schedule(line: words.dropLast().joined(separator: " "), timeZone: String(last))
    }

    /// Runs at equal intervals, counted from 1970-01-01 00:00 UTC: every 300 seconds is at :00, :05, :10 and so on.
    ///
    /// - Parameter interval: Whole seconds, at least one.
    /// - Returns: The schedule.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument``.
    public static func interval(_ interval: Duration) throws(LockError) -> Schedule {
        let (seconds, fraction) = interval.components
        guard seconds >= 1, fraction == 0 else {
            throw LockError(
                .invalidArgument,
                "a schedule repeats after whole seconds, at least 1, not \(interval.brief)"
            )
        }
        return Schedule(rule: .interval(seconds: seconds), text: "every \(seconds)s")
    }

    /// Runs at the times of a crontab line: `minute hour day month weekday`.
    ///
    /// Lists (`1,15`), ranges (`mon-fri`), steps (`*/10`), names of months and weekdays, and `@hourly`, `@daily`,
    /// `@weekly`, `@monthly` and `@yearly` work as in Vixie cron. The day `L` is the last of its month. A step that is longer
    /// than its field, such as `*/90` in the minutes, is refused; use ``interval(_:)``.
    /// When the clocks of the time zone change, a time that
    /// is left out comes after the gap, and one that comes twice counts once, unless the hour is `*`.
    ///
    /// - Parameters:
    ///   - line: The five fields.
    ///   - timeZone: A name of the system's time zone database. The default is the same on all hosts.
    /// - Returns: The schedule.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` that says what is wrong.
    public static func cron(_ line: String, in timeZone: String = "UTC") throws(LockError) -> Schedule {
        let schedule = try Schedule(line: line, timeZone: timeZone)
        try CronExpression.checkSteps(in: line)
        return schedule
    }

    private init(rule: Rule, text: String) {
        self.rule = rule
        self.text = text
    }

    private init(line: String, timeZone: String) throws(LockError) {
        self.rule = .cron(try CronExpression(line), try TimeZoneRules(name: timeZone))
        self.text = "\(line) \(timeZone)".split(whereSeparator: \.isWhitespace).joined(separator: " ")
    }

    /// The first time after a date, or `nil` if there is none.
    ///
    /// - Parameter date: The date.
    /// - Returns: A time of the schedule, in whole seconds.
    public func next(after date: Date) -> Date? {
        // Dates beyond these limits are of no practical use.
        let seconds = min(max(date.timeIntervalSince1970.rounded(.down), -1e11), 1e11)
        return self.next(after: Int64(seconds)).map { Date(timeIntervalSince1970: Double($0)) }
    }

    /// The first time after another, both in seconds since 1970.
    func next(after time: Int64) -> Int64? {
        switch self.rule {
        case .interval(let seconds): (time.dividedDown(by: seconds) + 1) * seconds
        case .cron(let expression, let zone): expression.next(after: time, in: zone)
        }
    }

    /// The number of times after one and up to another; of a cron line, at most 10,000.
    func count(after start: Int64, through end: Int64) -> Int {
        if case .interval(let seconds) = self.rule {
            return Int(max(0, end.dividedDown(by: seconds) - start.dividedDown(by: seconds)))
        }
        return sequence(first: start, next: self.next(after:)).dropFirst().prefix(10_000).prefix { $0 <= end }.count
    }

    /// Returns the time of this schedule that has passed in an hour, day, week or month whose former time had not come.
    ///
    /// Neither schedule runs in that period: a daily job that is moved at noon from 18:00 to 09:00 skips a day.
    func timeSkipped(byChangeFrom former: Schedule, at change: Int64) -> Int64? {
        let formerLast = former.last(after: change - 366 * 86_400, through: change)
        guard let formerLast, let formerNext = former.next(after: change), let next = self.next(after: change),
            let passed = self.last(after: formerLast, through: change)
        else { return nil }
        // A period in which neither schedule has another time.
        let isSkipped = ["@hourly", "@daily", "0 0 * * mon", "@monthly"].contains { line in
            guard let period = self.inSameZone(line), let end = period.next(after: passed) else { return false }
            return formerNext < end && next >= end && period.next(after: formerLast) != end
        }
        return isSkipped ? passed : nil
    }

    private func inSameZone(_ line: String) -> Schedule? {
        guard case .cron(_, let zone) = self.rule else { return try? .cron(line) }
        return try? Schedule(rule: .cron(CronExpression(line), zone), text: line)
    }

    /// Returns whether a time is one of the schedule.
    func contains(_ time: Int64) -> Bool { self.next(after: time - 1) == time }

    /// The last time of those after one and up to another.
    func last(after start: Int64, through end: Int64) -> Int64? {
        if case .interval(let seconds) = self.rule {
            let last = end.dividedDown(by: seconds) * seconds
            return last > start ? last : nil
        }
        // A binary search: no time lies after `high` and up to the end.
        guard var last = self.next(after: start), last <= end else { return nil }
        var high = end
        while let following = self.next(after: last), following <= high {
            let middle = following + (high - following) / 2
            if let later = self.next(after: middle), later <= high {
                last = later
            } else {
                last = following
                high = middle
            }
        }
        return last
    }
}
