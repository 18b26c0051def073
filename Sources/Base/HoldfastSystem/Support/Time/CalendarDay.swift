// SPDX-License-Identifier: Apache-2.0

/// A day of the Gregorian calendar.
///
/// Years are counted from March, so that the leap day is the last day of a year: then the months have a regular
/// pattern of lengths, and 400 years always have 146,097 days.
package struct CalendarDay: Sendable, Hashable {
    package static let seconds: Int64 = 86400

    /// How many days after 1970-01-01 it is.
    package let number: Int64
    package let year: Int64
    /// 1 to 12.
    package let month: Int
    /// 1 to 31.
    package let day: Int

    /// The day with a number.
    package init(number: Int64) {
        self.number = number
        let shifted = number + 719_468  // days from 0000-03-01 to 1970-01-01
        let era = shifted.dividedDown(by: 146_097)
        let dayOfEra = shifted - era * 146_097
        let yearOfEra = (dayOfEra - dayOfEra / 1460 + dayOfEra / 36524 - dayOfEra / 146_096) / 365
        let dayOfYear = dayOfEra - (365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100)
        let monthFromMarch = (5 * dayOfYear + 2) / 153
        self.day = Int(dayOfYear - (153 * monthFromMarch + 2) / 5) + 1
        self.month = Int(monthFromMarch < 10 ? monthFromMarch + 3 : monthFromMarch - 9)
        self.year = yearOfEra + era * 400 + (self.month <= 2 ? 1 : 0)
    }

    /// The day of a time, which is given in seconds since 1970 on the local clock.
    package init(containing time: Int64) { self.init(number: time.dividedDown(by: Self.seconds)) }

    /// The day with a date.
    package init(year: Int64, month: Int, day: Int) {
        let yearFromMarch = month <= 2 ? year - 1 : year
        let era = yearFromMarch.dividedDown(by: 400)
        let yearOfEra = yearFromMarch - era * 400
        let monthFromMarch = Int64(month > 2 ? month - 3 : month + 9)
        let dayOfYear = (153 * monthFromMarch + 2) / 5 + Int64(day) - 1
        let dayOfEra = yearOfEra * 365 + yearOfEra / 4 - yearOfEra / 100 + dayOfYear
        self.init(number: era * 146_097 + dayOfEra - 719_468)
    }

    /// When it begins, in seconds since 1970 on the local clock.
    package var start: Int64 { self.number * Self.seconds }

    /// 0 for Sunday to 6 for Saturday.
    package var weekday: Int { Int((self.number + 4) - (self.number + 4).dividedDown(by: 7) * 7) }

    package static func isLeap(_ year: Int64) -> Bool { year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) }

    /// Whether the calendar has a date.
    package static func exists(year: Int64, month: Int, day: Int) -> Bool {
        switch month {
        case 2: day >= 1 && day <= (Self.isLeap(year) ? 29 : 28)
        case 4, 6, 9, 11: (1...30).contains(day)
        default: (1...12).contains(month) && (1...31).contains(day)
        }
    }
}

extension Int64 {
    /// The quotient rounded down, also for numbers below zero.
    package func dividedDown(by divisor: Int64) -> Int64 { self >= 0 ? self / divisor : (self + 1) / divisor - 1 }
}
