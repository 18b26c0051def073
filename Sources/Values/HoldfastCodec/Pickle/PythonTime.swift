// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// A Python `date`: a day of the Gregorian calendar in the years 1 to 9999.
public struct PythonDate: Hashable, Sendable, CustomStringConvertible {
    private let packedYear: Int16
    private let packedMonth: UInt8
    private let packedDay: UInt8

    /// The year, 1 to 9999.
    public var year: Int { Int(self.packedYear) }

    /// The month, 1 to 12.
    public var month: Int { Int(self.packedMonth) }

    /// The day of the month, from 1.
    public var day: Int { Int(self.packedDay) }

    /// Creates a date.
    ///
    /// The result is `nil` if there is no such day.
    ///
    /// - Parameters:
    ///   - year: 1 to 9999.
    ///   - month: 1 to 12.
    ///   - day: From 1.
    public init?(year: Int, month: Int, day: Int) {
        guard (1...9999).contains(year), CalendarDay.exists(year: Int64(year), month: month, day: day) else {
            return nil
        }
        (self.packedYear, self.packedMonth, self.packedDay) = (Int16(year), UInt8(month), UInt8(day))
    }

    /// The date as `2024-02-29`.
    public var description: String {
        "\(padded(self.year, to: 4))-\(padded(self.month, to: 2))-\(padded(self.day, to: 2))"
    }

    /// The number of days since 1 January 1970.
    var daysSince1970: Int { Int(CalendarDay(year: Int64(self.year), month: self.month, day: self.day).number) }

    /// Creates a date from the number of days since 1 January 1970.
    init?(daysSince1970 days: Int) {
        // The years 1 to 9999.
        guard (-719_162...2_932_896).contains(days) else { return nil }
        let date = CalendarDay(number: Int64(days))
        self.init(year: Int(date.year), month: date.month, day: date.day)
    }
}

/// A Python `time`: a time of the day, with or without an offset from UTC.
public struct PythonTime: Hashable, Sendable, CustomStringConvertible {
    private let packedHour: UInt8
    private let packedMinute: UInt8
    private let packedSecond: UInt8
    private let packedMicrosecond: Int32

    /// Whether this is the second of two equal times when clocks are set back.
    public let isFolded: Bool

    /// The offset from UTC, or `nil` for a time without time zone.
    public let offset: PythonTimeDelta?

    /// The hour, 0 to 23.
    public var hour: Int { Int(self.packedHour) }

    /// The minute, 0 to 59.
    public var minute: Int { Int(self.packedMinute) }

    /// The second, 0 to 59.
    public var second: Int { Int(self.packedSecond) }

    /// The microsecond, 0 to 999,999.
    public var microsecond: Int { Int(self.packedMicrosecond) }

    /// Creates a time.
    ///
    /// The result is `nil` if there is no such time.
    ///
    /// - Parameters:
    ///   - hour: 0 to 23.
    ///   - minute: 0 to 59.
    ///   - second: 0 to 59.
    ///   - microsecond: 0 to 999,999.
    ///   - isFolded: Whether this is the second of two equal times when clocks are set back.
    ///   - offset: The offset from UTC, less than a day.
    public init?(
        hour: Int = 0,
        minute: Int = 0,
        second: Int = 0,
        microsecond: Int = 0,
        isFolded: Bool = false,
        offset: PythonTimeDelta? = nil
    ) {
        guard (0..<24).contains(hour), (0..<60).contains(minute), (0..<60).contains(second),
            (0..<1_000_000).contains(microsecond), offset?.isOffset ?? true
        else { return nil }
        (self.packedHour, self.packedMinute, self.packedSecond) = (UInt8(hour), UInt8(minute), UInt8(second))
        self.packedMicrosecond = Int32(microsecond)
        self.isFolded = isFolded
        self.offset = offset
    }

    /// Returns the same time of the day with another offset from UTC.
    ///
    /// - Parameter offset: The offset, less than a day, or `nil` for none.
    /// - Returns: The time. It has no offset if that is a day or more.
    public func with(offset: PythonTimeDelta?) -> Self {
        Self(self, offset: offset?.isOffset == true ? offset : nil)
    }

    private init(_ time: Self, offset: PythonTimeDelta?) {
        self.packedHour = time.packedHour
        self.packedMinute = time.packedMinute
        self.packedSecond = time.packedSecond
        self.packedMicrosecond = time.packedMicrosecond
        self.isFolded = time.isFolded
        self.offset = offset
    }

    /// The time as `12:30:45.123456+01:00`.
    public var description: String {
        var text = "\(padded(self.hour, to: 2)):\(padded(self.minute, to: 2)):\(padded(self.second, to: 2))"
        if self.microsecond != 0 { text += "." + padded(self.microsecond, to: 6) }
        guard let offset = self.offset else { return text }
        let isNegative = offset.days < 0
        let distance = isNegative ? offset.negated : offset
        text += "\(isNegative ? "-" : "+")\(padded(distance.seconds / 3600, to: 2)):"
        text += padded(distance.seconds / 60 % 60, to: 2)
        if distance.seconds % 60 != 0 || distance.microseconds != 0 {
            text += ":" + padded(distance.seconds % 60, to: 2)
        }
        if distance.microseconds != 0 { text += "." + padded(distance.microseconds, to: 6) }
        return text
    }
}

/// A Python `datetime`: a date and a time, with or without an offset from UTC.
public struct PythonDateTime: Hashable, Sendable, CustomStringConvertible {
    /// The date.
    public let date: PythonDate

    /// The time, with the offset.
    public let time: PythonTime

    /// The key of the `ZoneInfo` that the offset comes from, such as `Europe/Berlin`; `nil` for a fixed offset.
    public internal(set) var zone: String?

    /// Creates a date with a time.
    ///
    /// - Parameters:
    ///   - date: The date.
    ///   - time: The time, with the offset.
    public init(date: PythonDate, time: PythonTime) {
        self.date = date
        self.time = time
    }

    /// The date and time as `2024-02-29T12:30:45+00:00`.
    public var description: String { "\(self.date)T\(self.time)" }

    /// Creates a time in UTC.
    ///
    /// The result is `nil` outside of the years 1 to 9999.
    ///
    /// - Parameter microseconds: The microseconds since 1 January 1970 in UTC.
    public init?(microsecondsSince1970 microseconds: Int) {
        var (days, rest) = microseconds.quotientAndRemainder(dividingBy: 86_400_000_000)
        if rest < 0 { (days, rest) = (days - 1, rest + 86_400_000_000) }
        let seconds = rest / 1_000_000
        guard let date = PythonDate(daysSince1970: days),
            let time = PythonTime(
                hour: seconds / 3600,
                minute: seconds / 60 % 60,
                second: seconds % 60,
                microsecond: rest % 1_000_000,
                offset: .zero
            )
        else { return nil }
        self.init(date: date, time: time)
    }

    /// The microseconds since 1 January 1970 in UTC, or `nil` without offset.
    public var microsecondsSince1970: Int? {
        guard let offset = self.time.offset else { return nil }
        let seconds = (self.time.hour * 60 + self.time.minute) * 60 + self.time.second
        let local = (self.date.daysSince1970 * 86_400 + seconds) * 1_000_000 + self.time.microsecond
        return local - (offset.days * 86_400 + offset.seconds) * 1_000_000 - offset.microseconds
    }
}

/// A Python `timedelta`: a duration in days, seconds and microseconds.
///
/// Only the days can be negative: one second less than nothing is -1 day and 86,399 seconds.
public struct PythonTimeDelta: Hashable, Sendable, CustomStringConvertible {
    private let packedDays: Int32
    private let packedSeconds: Int32
    private let packedMicroseconds: Int32

    /// No time.
    public static let zero = Self(normalizedDays: 0, seconds: 0, microseconds: 0)

    /// The days, at most 999,999,999 in both directions.
    public var days: Int { Int(self.packedDays) }

    /// The seconds of the last day, 0 to 86,399.
    public var seconds: Int { Int(self.packedSeconds) }

    /// The microseconds of the last second, 0 to 999,999.
    public var microseconds: Int { Int(self.packedMicroseconds) }

    private init(normalizedDays days: Int32, seconds: Int32, microseconds: Int32) {
        self.packedDays = days
        self.packedSeconds = seconds
        self.packedMicroseconds = microseconds
    }

    /// Creates a duration, the sum of its parts.
    ///
    /// The result is `nil` if the sum has more than 999,999,999 days.
    ///
    /// - Parameters:
    ///   - days: The days.
    ///   - seconds: The seconds, which can be more than a day, or negative.
    ///   - microseconds: The microseconds, which can be more than a second, or negative.
    public init?(days: Int = 0, seconds: Int = 0, microseconds: Int = 0) {
        var (wholeSeconds, restOfSecond) = microseconds.quotientAndRemainder(dividingBy: 1_000_000)
        if restOfSecond < 0 { (wholeSeconds, restOfSecond) = (wholeSeconds - 1, restOfSecond + 1_000_000) }
        let (allSeconds, tooLong) = seconds.addingReportingOverflow(wholeSeconds)
        var (wholeDays, restOfDay) = allSeconds.quotientAndRemainder(dividingBy: 86_400)
        if restOfDay < 0 { (wholeDays, restOfDay) = (wholeDays - 1, restOfDay + 86_400) }
        let (allDays, tooManyDays) = days.addingReportingOverflow(wholeDays)
        guard !tooLong, !tooManyDays, (-999_999_999...999_999_999).contains(allDays) else { return nil }
        self.init(normalizedDays: Int32(allDays), seconds: Int32(restOfDay), microseconds: Int32(restOfSecond))
    }

    /// Creates a duration, without what is shorter than a microsecond.
    ///
    /// The result is `nil` if it has more than 999,999,999 days.
    ///
    /// - Parameter duration: The duration.
    public init?(_ duration: Duration) {
        let (seconds, attoseconds) = duration.components
        self.init(seconds: Int(seconds), microseconds: Int(attoseconds / 1_000_000_000_000))
    }

    /// The same as a `Duration`.
    public var duration: Duration {
        .seconds(self.days * 86_400 + self.seconds) + .microseconds(self.microseconds)
    }

    /// The duration as Python prints it, such as `-1 day, 23:59:59`.
    public var description: String {
        var text = self.days == 0 ? "" : "\(self.days) day\(abs(self.days) == 1 ? "" : "s"), "
        text += "\(self.seconds / 3600):\(padded(self.seconds / 60 % 60, to: 2)):\(padded(self.seconds % 60, to: 2))"
        return self.microseconds == 0 ? text : text + "." + padded(self.microseconds, to: 6)
    }

    /// Whether this can be an offset from UTC: less than a day in both directions.
    var isOffset: Bool {
        self.days == 0 || self.days == -1 && (self.seconds > 0 || self.microseconds > 0)
    }

    /// The duration in the other direction, for an offset from UTC.
    fileprivate var negated: Self {
        let all = (self.days * 86_400 + self.seconds) * 1_000_000 + self.microseconds
        return Self(microseconds: -all) ?? .zero
    }
}

/// Returns a number with zeros before it.
func padded(_ number: Int, to width: Int) -> String {
    let digits = String(number)
    return String(repeating: "0", count: max(0, width - digits.count)) + digits
}
