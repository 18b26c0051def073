// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// A time zone whose clocks change on the same days each year, as POSIX writes it: `CET-1CEST,M3.5.0,M10.5.0/3`.
struct PosixTimeZone: Sendable, Hashable {
    /// A day of each year, and a time of day on the clock until then.
    private struct Change: Sendable, Hashable {
        enum Day: Sendable, Hashable {
            /// 1 to 365; 29 February is never counted.
            case julian(Int)
            /// 0 to 365.
            case ordinal(Int)
            /// The n-th weekday of a month; 5 is the last.
            case weekday(month: Int, week: Int, weekday: Int)
        }

        let day: Day
        let seconds: Int64

        /// When it comes in a year, in seconds since 1970 on the clock until then.
        func time(in year: Int64) -> Int64 {
            let first = CalendarDay(year: year, month: 1, day: 1)
            switch self.day {
            case .julian(let day):
                let leapDay = CalendarDay.isLeap(year) && day >= 60 ? 1 : 0
                return CalendarDay(number: first.number + Int64(day - 1 + leapDay)).start + self.seconds
            case .ordinal(let day): return CalendarDay(number: first.number + Int64(day)).start + self.seconds
            case .weekday(let month, let week, let weekday):
                let start = CalendarDay(year: year, month: month, day: 1)
                var day = start.number + Int64((weekday - start.weekday + 7) % 7 + (week - 1) * 7)
                // The fifth may be in the next month.
                if CalendarDay(number: day).month != month { day -= 7 }
                return CalendarDay(number: day).start + self.seconds
            }
        }
    }

    private let standard: Int64
    private let summer: Int64
    private let start: Change?
    private let end: Change?

    /// Reads a description; `nil` if it breaks the format.
    init?(_ text: String) {
        var rest = text[...]
        guard Self.skipName(&rest), let offset = Self.takeTime(&rest) else { return nil }
        // POSIX counts west of Greenwich.
        self.standard = -offset
        guard !rest.isEmpty else {
            (self.summer, self.start, self.end) = (-offset, nil, nil)
            return
        }
        guard Self.skipName(&rest) else { return nil }
        if rest.isEmpty || rest.first == "," {
            self.summer = -offset + 3600
        } else {
            guard let offset = Self.takeTime(&rest) else { return nil }
            self.summer = -offset
        }
        let changes = rest.dropFirst().split(separator: ",").map(Self.change)
        guard changes.count == 2, let start = changes[0], let end = changes[1] else { return nil }
        (self.start, self.end) = (start, end)
    }

    /// How many seconds the local clock is ahead of UTC at a time, which is given in seconds since 1970.
    func offset(at time: Int64) -> Int64 {
        guard let start = self.start, let end = self.end else { return self.standard }
        let year = CalendarDay(containing: time + self.standard).year
        let begins = start.time(in: year) - self.standard
        let ends = end.time(in: year) - self.summer
        // In the south, summer passes the end of the year.
        let isSummer = begins < ends ? time >= begins && time < ends : time >= begins || time < ends
        return isSummer ? self.summer : self.standard
    }

    /// Skips letters, or anything in angle brackets.
    private static func skipName(_ text: inout Substring) -> Bool {
        let before = text
        if text.first == "<" {
            guard let end = text.firstIndex(of: ">") else { return false }
            text = text[text.index(after: end)...]
        } else {
            text = text.drop { $0.isLetter }
        }
        return text.startIndex != before.startIndex
    }

    /// Takes `[+-]hours[:minutes[:seconds]]`.
    private static func takeTime(_ text: inout Substring) -> Int64? {
        let end = text.firstIndex { !($0.isNumber || $0 == ":" || $0 == "+" || $0 == "-") } ?? text.endIndex
        defer { text = text[end...] }
        return Self.seconds(text[..<end])
    }

    private static func seconds(_ text: Substring) -> Int64? {
        let isNegative = text.first == "-"
        let digits = text.first == "-" || text.first == "+" ? text.dropFirst() : text
        let parts = digits.split(separator: ":", omittingEmptySubsequences: false).map { Int64($0) }
        guard (1...3).contains(parts.count), parts.allSatisfy({ $0 != nil }) else { return nil }
        let numbers = parts.compactMap(\.self) + [0, 0]
        let seconds = numbers[0] * 3600 + numbers[1] * 60 + numbers[2]
        return isNegative ? -seconds : seconds
    }

    /// Reads `Mmonth.week.weekday[/time]`, `Jday[/time]` or `day[/time]`.
    private static func change(_ text: Substring) -> Change? {
        let halves = text.split(separator: "/", maxSplits: 1)
        guard let date = halves.first else { return nil }
        // The default is 02:00.
        guard let seconds = halves.count == 2 ? Self.seconds(halves[1]) : 7200 else { return nil }
        if date.first == "M" {
            let parts = date.dropFirst().split(separator: ".").compactMap { Int($0) }
            guard parts.count == 3, (1...12).contains(parts[0]), (1...5).contains(parts[1]), (0...6).contains(parts[2])
            else { return nil }
            return Change(day: .weekday(month: parts[0], week: parts[1], weekday: parts[2]), seconds: seconds)
        }
        if date.first == "J" {
            guard let day = Int(date.dropFirst()), (1...365).contains(day) else { return nil }
            return Change(day: .julian(day), seconds: seconds)
        }
        guard let day = Int(date), (0...365).contains(day) else { return nil }
        return Change(day: .ordinal(day), seconds: seconds)
    }
}
