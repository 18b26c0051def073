// SPDX-License-Identifier: Apache-2.0

// The strings that Django's JSON encoder makes of dates, times and durations.

extension PythonDate: Codable {
    /// Decodes a date from a string such as `2024-02-29`.
    ///
    /// - Parameter decoder: The decoder.
    /// - Throws: `DecodingError`.
    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        guard let date = Self(iso8601: try container.decode(String.self)) else {
            throw DecodingError.dataCorruptedError(in: container, debugDescription: "the string is no date")
        }
        self = date
    }

    /// Encodes the date as a string such as `2024-02-29`; in a pickle it is a `date`.
    ///
    /// - Parameter encoder: The encoder.
    /// - Throws: `EncodingError`.
    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(self.description)
    }

    init?(iso8601 text: String) {
        var scanner = TimeScanner(text)
        guard let date = scanner.date(), scanner.isAtEnd else { return nil }
        self = date
    }
}

extension PythonDateTime {
    /// Reads `2024-02-29T12:30:45.123+01:00`, with or without fraction and offset.
    init?(iso8601 text: String) {
        var scanner = TimeScanner(text)
        guard let date = scanner.date(), scanner.skip("T") || scanner.skip(" "),
            let hour = scanner.number(digits: 2...2, before: ":"),
            let minute = scanner.number(digits: 2...2, before: ":"),
            let second = scanner.number(digits: 2...2), let microsecond = scanner.microseconds()
        else { return nil }
        var offset: PythonTimeDelta? = scanner.skip("Z") ? .zero : nil
        if offset == nil, let sign = scanner.skip("+") ? 1 : scanner.skip("-") ? -1 : nil {
            guard let hours = scanner.number(digits: 2...2) else { return nil }
            var seconds = hours * 3600
            for unit in [60, 1] where !scanner.isAtEnd {
                _ = scanner.skip(":")
                guard let count = scanner.number(digits: 2...2) else { return nil }
                seconds += count * unit
            }
            offset = PythonTimeDelta(seconds: sign * seconds)
        }
        guard scanner.isAtEnd,
            let time = PythonTime(hour: hour, minute: minute, second: second, microsecond: microsecond, offset: offset)
        else { return nil }
        self.init(date: date, time: time)
    }

    /// A time in UTC, with no, three or six digits of its second.
    var utcISO8601: String {
        let local = "\(self.date)T\(self.time.with(offset: nil))"
        let isMilliseconds = self.time.microsecond != 0 && self.time.microsecond.isMultiple(of: 1000)
        return "\(local.dropLast(isMilliseconds ? 3 : 0))Z"
    }
}

extension PythonTimeDelta {
    /// Reads `-P1DT02H03M04.500000S`.
    init?(iso8601 text: String) {
        var scanner = TimeScanner(text)
        let sign = scanner.skip("-") ? -1 : 1
        guard scanner.skip("P"), let days = scanner.number(digits: 1...9, before: "DT"),
            let hours = scanner.number(digits: 2...2, before: "H"),
            let minutes = scanner.number(digits: 2...2, before: "M"), let seconds = scanner.number(digits: 2...2),
            let microseconds = scanner.microseconds(), scanner.skip("S"), scanner.isAtEnd
        else { return nil }
        let all = hours * 3600 + minutes * 60 + seconds
        self.init(days: sign * days, seconds: sign * all, microseconds: sign * microseconds)
    }

    /// The duration as `-P1DT02H03M04.500000S`; `nil` if that would have too many days.
    var iso8601: String? {
        guard let length = self.days < 0 ? Self(.zero - self.duration) : self else { return nil }
        let parts = [length.seconds / 3600, length.seconds / 60 % 60, length.seconds % 60].map { padded($0, to: 2) }
        let fraction = length.microseconds == 0 ? "" : "." + padded(length.microseconds, to: 6)
        return "\(self.days < 0 ? "-" : "")P\(length.days)DT\(parts[0])H\(parts[1])M\(parts[2])\(fraction)S"
    }
}

/// Reads the parts of a date or duration from left to right.
private struct TimeScanner {
    private var rest: Substring.UTF8View

    init(_ text: String) { self.rest = text[...].utf8 }

    var isAtEnd: Bool { self.rest.isEmpty }

    mutating func skip(_ text: String) -> Bool {
        guard self.rest.starts(with: text.utf8) else { return false }
        self.rest.removeFirst(text.utf8.count)
        return true
    }

    mutating func number(digits count: ClosedRange<Int>, before end: String = "") -> Int? {
        let digits = self.rest.prefix(count.upperBound).prefix { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) }
        self.rest.removeFirst(digits.count)
        guard count.contains(digits.count), self.skip(end) else { return nil }
        return digits.reduce(0) { $0 * 10 + Int($1 - UInt8(ascii: "0")) }
    }

    mutating func date() -> PythonDate? {
        guard let year = self.number(digits: 4...4, before: "-"), let month = self.number(digits: 2...2, before: "-"),
            let day = self.number(digits: 2...2)
        else { return nil }
        return PythonDate(year: year, month: month, day: day)
    }

    /// The fraction of a second, or 0 if there is none.
    mutating func microseconds() -> Int? {
        guard self.skip(".") else { return 0 }
        let before = self.rest.count
        guard var fraction = self.number(digits: 1...6) else { return nil }
        for _ in before - self.rest.count..<6 { fraction *= 10 }
        while self.skip("0") {}
        return fraction
    }
}
