// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
package import HoldfastSystem

/// A parser for dates in HTTP headers (RFC 9110, section 5.6.7).
///
/// Foundation has no public parser for them.
package enum HTTPDate {
    private static let months = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"]
    private static let weekdays = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"]
    /// The formats after the day of the week, with `D`, `M`, `Y` and `T` for each character of the day, the month, the
    /// year and the time.
    private static let formats = [
        (text: ", DD MMM YYYY TTTTTTTT gmt", hasLongWeekday: false),
        (text: ", DD-MMM-YY TTTTTTTT gmt", hasLongWeekday: true),
        (text: " MMM DD TTTTTTTT YYYY", hasLongWeekday: false),
        (text: " MMM  D TTTTTTTT YYYY", hasLongWeekday: false),
    ]

    /// Parses a date.
    ///
    /// It accepts exactly the three formats of the standard, in uppercase or lowercase. It does not compare the day of
    /// the week with the date.
    ///
    /// - Parameter text: The value of a header.
    /// - Returns: The date, or `nil` if the text is not a date, such as the `0` or `-1` in many `Expires` headers.
    package static func parse(_ text: String) -> Date? {
        guard let parts = Self.parts(of: HTTPList.trim(text[...]).lowercased()),
            let month = Self.months.firstIndex(of: parts["M", default: ""]).map({ $0 + 1 }),
            let day = Self.number(parts["D", default: ""][...], in: 1...31),
            let year = Self.year(parts["Y", default: ""][...]),
            let second = Self.secondOfDay(parts["T", default: ""][...]),
            CalendarDay.exists(year: Int64(year), month: month, day: day)
        else {
            return nil
        }
        let start = CalendarDay(year: Int64(year), month: month, day: day).start
        return Date(timeIntervalSince1970: Double(start + Int64(second)))
    }

    // MARK: - Parts

    /// Returns the parts of a lowercase date by their letters in the format that it matches.
    private static func parts(of text: String) -> [Character: String]? {
        let weekday = text.prefix(while: \.isLetter)
        let rest = text[weekday.endIndex...]
        for format in Self.formats where format.text.count == rest.count {
            let pairs = zip(format.text, rest)
            guard Self.weekdays.contains(where: { $0.prefix(format.hasLongWeekday ? .max : 3) == weekday }),
                pairs.allSatisfy({ $0.isUppercase || $0 == $1 })
            else {
                continue
            }
            let parts = Dictionary(pairs.map { ($0, String($1)) }, uniquingKeysWith: +)
            if parts["D"]?.first != " " { return parts }
        }
        return nil
    }

    private static func number(_ text: Substring, in range: ClosedRange<Int>) -> Int? {
        guard text.utf8.allSatisfy({ (0x30...0x39).contains($0) }), let number = Int(text) else { return nil }
        return range.contains(number) ? number : nil
    }

    /// Parses a year; two digits mean a year from 1970 to 2069.
    private static func year(_ text: Substring) -> Int? {
        switch text.utf8.count {
        case 2: Self.number(text, in: 0...99).map { $0 < 70 ? 2000 + $0 : 1900 + $0 }
        case 4: Self.number(text, in: 1601...9999)
        default: nil
        }
    }

    private static func secondOfDay(_ text: Substring) -> Int? {
        let parts = text.split(separator: ":", omittingEmptySubsequences: false)
        guard parts.map(\.count) == [2, 2, 2], let hour = Self.number(parts[0], in: 0...23),
            let minute = Self.number(parts[1], in: 0...59),
            // The value 60 is a leap second.
            let second = Self.number(parts[2], in: 0...60)
        else {
            return nil
        }
        return hour * 3600 + minute * 60 + min(second, 59)
    }
}
#endif
