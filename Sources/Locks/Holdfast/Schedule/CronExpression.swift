// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// The times that a line of a crontab names: `minute hour day month weekday`.
///
/// As in Vixie cron, a day matches if *either* the day of the month or the weekday does when both are restricted.
struct CronExpression: Sendable, Hashable {
    private let minutes: Field
    private let hours: Field
    private let days: Field
    private let months: Field
    private let weekdays: Field

    /// How far ahead a time is looked for: 29 February can be 8 years away.
    private static let horizon: Int64 = 366 * 9

    /// Reads five fields, or a name such as `@daily`.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` that names the field.
    init(_ text: String) throws(LockError) {
        var fields = text.split(whereSeparator: \.isWhitespace).map(String.init)
        if fields.count == 1, fields[0].hasPrefix("@") {
            guard let line = Self.nicknames[fields[0].lowercased()] else {
                let known = Self.nicknames.keys.sorted().joined(separator: ", ")
                throw Self.error("'\(fields[0])' is not a time; known are \(known)")
            }
            fields = line.split(separator: " ").map(String.init)
        }
        guard fields.count == 5 else {
            let hint = fields.count == 6 ? "; seconds are not supported" : ""
            throw Self.error("it has \(fields.count) fields instead of 5: minute hour day month weekday\(hint)")
        }
        self.minutes = try Field(fields[0], name: "minute", range: 0...59)
        self.hours = try Field(fields[1], name: "hour", range: 0...23)
        self.days = try Field(fields[2], name: "day", range: 1...31)
        self.months = try Field(fields[3], name: "month", range: 1...12, words: Self.monthNames, firstWord: 1)
        self.weekdays = try Field(fields[4], name: "weekday", range: 0...7, words: Self.weekdayNames, firstWord: 0)
        guard self.next(after: 0, in: .utc) != nil else { throw Self.error("that day never comes") }
    }

    /// Throws if a step is longer than its field: `*/90` in the minutes would run each hour.
    static func checkSteps(in line: String) throws(LockError) {
        let units = [("minute", 60), ("hour", 24), ("day", 31), ("month", 12), ("weekday", 7)]
        for (field, (name, count)) in zip(line.split(whereSeparator: \.isWhitespace), units) {
            let steps = field.split(separator: ",").flatMap { $0.split(separator: "/").dropFirst() }
            guard let step = steps.first(where: { Int($0) ?? 0 > count }) else { continue }
            throw Self.error(
                "the step '\(step)' of the \(name) is above \(count), and cron begins to count anew after that; "
                    + "use .interval for such a pace"
            )
        }
    }

    private static let nicknames = [
        "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@monthly": "0 0 1 * *", "@weekly": "0 0 * * 0",
        "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@hourly": "0 * * * *",
    ]
    private static let monthNames = [
        "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
    ]
    private static let weekdayNames = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"]

    private static func error(_ problem: String) -> LockError {
        LockError(.invalidArgument, "the cron schedule cannot be read: \(problem)")
    }

    /// The first time after another, both in seconds since 1970.
    ///
    /// A time that a change of the clock leaves out is moved behind the gap. One that comes twice counts once, or twice
    /// if the hour is `*`: then it is the pace that matters.
    ///
    /// - Returns: The time, or `nil` if it never comes.
    func next(after time: Int64, in zone: TimeZoneRules) -> Int64? {
        // A gap can move a time of yesterday behind midnight.
        let yesterday = CalendarDay(containing: time + zone.offset(at: time)).number - 1
        var first: Int64?
        for number in yesterday...(yesterday + Self.horizon) {
            let day = CalendarDay(number: number)
            // Clocks that go back over midnight mix the times of two days. No zone is a day ahead of UTC.
            if let first, first < day.start - CalendarDay.seconds { break }
            guard self.matches(day) else { continue }
            let offset = zone.offset(at: day.start - CalendarDay.seconds)
            let laterOffset = zone.offset(at: day.start + 2 * CalendarDay.seconds)
            let isEven = offset == laterOffset
            // Local times up to this one are too early by either offset.
            let passed = time + min(offset, laterOffset)
            for hour in self.hours where day.start + Int64(hour + 1) * 3600 > passed {
                for minute in self.minutes {
                    let local = day.start + Int64(hour * 3600 + minute * 60)
                    guard local > passed else { continue }
                    if isEven { return min(first ?? .max, local - offset) }
                    if let first, first <= local - max(offset, laterOffset) { return first }
                    let times = zone.times(ofLocal: local)
                    for candidate in self.hours.isAny ? times[...] : times.prefix(1) where candidate > time {
                        first = min(first ?? candidate, candidate)
                    }
                }
            }
        }
        return first
    }

    private func matches(_ day: CalendarDay) -> Bool {
        guard self.months.contains(day.month) else { return false }
        let isDay = self.days.contains(day.day) || self.days.hasLast && CalendarDay(number: day.number + 1).day == 1
        let isWeekday = self.weekdays.contains(day.weekday)
        return self.days.isAny || self.weekdays.isAny ? isDay && isWeekday : isDay || isWeekday
    }

    /// One field: the numbers that match, as bits.
    private struct Field: Sendable, Hashable, Sequence {
        private var bits: UInt64 = 0
        /// Whether it begins with `*`.
        let isAny: Bool
        /// Whether it has `L`, the last day of the month.
        private(set) var hasLast = false

        /// Reads a list of numbers, ranges and steps, such as `*/15`, `1-5` or `mon,wed-fri`.
        init(
            _ text: String,
            name: String,
            range: ClosedRange<Int>,
            words: [String] = [],
            firstWord: Int = 0
        ) throws(LockError) {
            self.isAny = text.hasPrefix("*") || text == "?"
            let unit = Unit(name: name, range: range, words: words, firstWord: firstWord)
            for part in text.split(separator: ",", omittingEmptySubsequences: false) {
                if name == "day", part.uppercased() == "L" {
                    self.hasLast = true
                    continue
                }
                for number in try unit.numbers(part) {
                    // Sunday is 0 and 7.
                    self.bits |= 1 << UInt64(name == "weekday" ? number % 7 : number)
                }
            }
        }

        func contains(_ number: Int) -> Bool { self.bits & (1 << UInt64(number)) != 0 }

        func makeIterator() -> some IteratorProtocol<Int> {
            var rest = self.bits
            return AnyIterator {
                guard rest != 0 else { return nil }
                defer { rest &= rest - 1 }
                return rest.trailingZeroBitCount
            }
        }
    }

    /// What the numbers of a field mean.
    private struct Unit {
        let name: String
        let range: ClosedRange<Int>
        let words: [String]
        let firstWord: Int

        func numbers(_ part: Substring) throws(LockError) -> StrideThrough<Int> {
            let halves = part.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
            var step = 1
            if halves.count == 2 {
                guard let number = Int(halves[1]), number > 0 else {
                    throw CronExpression.error("the step '\(halves[1])' of the \(self.name) is not a number above 0")
                }
                step = number
            }
            let bounds = halves[0].split(separator: "-", maxSplits: 1, omittingEmptySubsequences: false)
            let last = self.name == "weekday" && halves[0].hasPrefix("*") ? 6 : self.range.upperBound
            if halves[0] == "*" || halves[0] == "?" {
                return stride(from: self.range.lowerBound, through: last, by: step)
            }
            let from = try self.number(bounds[0])
            var through = bounds.count == 2 ? try self.number(bounds[1]) : halves.count == 2 ? last : from
            // The week ends on Sunday in `fri-sun`.
            if self.name == "weekday", through == 0, from > 0 { through = 7 }
            guard from <= through else {
                throw CronExpression.error("the \(self.name) '\(part)' ends before it begins")
            }
            return stride(from: from, through: through, by: step)
        }

        private func number(_ text: Substring) throws(LockError) -> Int {
            if let index = self.words.firstIndex(of: text.lowercased()) { return index + self.firstWord }
            guard let number = Int(text), self.range.contains(number) else {
                let words = self.words.first.map { " or a name such as '\($0)'" } ?? ""
                throw CronExpression.error(
                    "the \(self.name) '\(text)' is not a number from \(self.range.lowerBound) to "
                        + "\(self.range.upperBound)\(words)"
                )
            }
            return number
        }
    }
}
