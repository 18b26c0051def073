// SPDX-License-Identifier: Apache-2.0

public import HoldfastSystem

/// A Swift type that has a counterpart in Python, so that it is encoded as one value.
protocol PythonConvertible {
    /// Creates a value from its counterpart, or returns `nil` for any other value.
    init?(python value: PythonValue)

    /// The counterpart, or `nil` if Python's type does not reach as far.
    var pythonValue: PythonValue? { get }

    /// What stands for the value in JSON, or `nil` if there is nothing.
    var jsonValue: PythonValue? { get }

    /// The counterpart that a value of JSON stands for, or that value itself.
    static func pythonValue(ofJSON value: PythonValue) -> PythonValue
}

extension PythonConvertible {
    var jsonValue: PythonValue? { self.pythonValue }

    static func pythonValue(ofJSON value: PythonValue) -> PythonValue { value }
}

extension PythonValue: PythonConvertible {
    init?(python value: PythonValue) { self = value }

    var pythonValue: PythonValue? { self }
}

extension Bool: PythonConvertible {
    init?(python value: PythonValue) {
        guard let bool = value.bool else { return nil }
        self = bool
    }

    var pythonValue: PythonValue? { .bool(self) }
}

extension String: PythonConvertible {
    init?(python value: PythonValue) {
        guard let text = value.text else { return nil }
        self = text
    }

    var pythonValue: PythonValue? { .text(self) }
}

// MARK: - Numbers

extension PythonConvertible where Self: FixedWidthInteger {
    init?(python value: PythonValue) {
        switch value {
        case .int(let value): self.init(exactly: value)
        case .largeInt(let value) where value.littleEndianBytes.count <= 17: self.init(value.description)
        default: return nil
        }
    }

    var pythonValue: PythonValue? { PythonValue(self) }

    static func pythonValue(ofJSON value: PythonValue) -> PythonValue {
        if case .float(let number) = value, abs(number) < 0x1p53, let integer = Int(exactly: number) {
            .int(integer)
        } else {
            value
        }
    }
}

extension Int: PythonConvertible {}
extension Int8: PythonConvertible {}
extension Int16: PythonConvertible {}
extension Int32: PythonConvertible {}
extension Int64: PythonConvertible {}
extension Int128: PythonConvertible {}
extension UInt: PythonConvertible {}
extension UInt8: PythonConvertible {}
extension UInt16: PythonConvertible {}
extension UInt32: PythonConvertible {}
extension UInt64: PythonConvertible {}
extension UInt128: PythonConvertible {}

extension Double: PythonConvertible {
    init?(python value: PythonValue) {
        switch value {
        case .float(let number): self = number
        case .int(let number): self.init(exactly: number)
        default:
            guard let number = Int128(python: value) else { return nil }
            self.init(exactly: number)
        }
    }

    var pythonValue: PythonValue? { .float(self) }

    static func pythonValue(ofJSON value: PythonValue) -> PythonValue {
        // Python reads the same `float`.
        guard case .decimal(let text) = value, let number = Double(text.description), number.isFinite else {
            return value
        }
        return .float(number)
    }
}

extension Float: PythonConvertible {
    package init?(python value: PythonValue) {
        guard let double = Double(python: value) else { return nil }
        self.init(double)
        guard Double(self) == double || double.isNaN || Double(self.description) == double else { return nil }
    }

    var pythonValue: PythonValue? { .float(self.decimalDouble) }

    /// The `Double` that prints like this number: 0.1, and not 0.10000000149011612.
    package var decimalDouble: Double {
        guard self != self.rounded(), let short = Double(self.description), Float(short) == self else {
            return Double(self)
        }
        return short
    }
}

extension Decimal: PythonConvertible {
    init?(python value: PythonValue) {
        switch value {
        case .decimal(let number):
            guard let decimal = number.decimal else { return nil }
            self = decimal
        case .int(let number): self.init(number)
        case .largeInt(let number):
            guard let decimal = PythonDecimal(number.description)?.decimal else { return nil }
            self = decimal
        default: return nil
        }
    }

    var pythonValue: PythonValue? { self.isNaN ? nil : PythonDecimal(self.description).map(PythonValue.decimal) }

    var jsonValue: PythonValue? { self.isNaN ? nil : .text(self.description) }

    static func pythonValue(ofJSON value: PythonValue) -> PythonValue {
        let text = if case .float(let number) = value { number.description } else { value.text }
        return text.flatMap { PythonDecimal($0) }.map(PythonValue.decimal) ?? value
    }
}

extension PythonDecimal {
    /// The same as a `Decimal` of Swift, or `nil` if that has no such number.
    ///
    /// Swift has 38 or 39 digits, exponents of three digits and no infinity.
    public var decimal: Decimal? {
        let text = self.description
        guard let decimal = Decimal(string: text), decimal.isFinite,
            // Foundation drops the digits that do not fit, and makes zero of a tiny number.
            (text.utf8.count <= 38 && text.utf8.allSatisfy { $0 <= UInt8(ascii: "9") })
                || DecimalDigits.areSame(in: text, and: decimal.description)
        else { return nil }
        return decimal
    }
}

// MARK: - Times

extension Date: PythonConvertible {
    /// The microseconds from 1970 to 2001, where `Date` begins to count.
    private static let microsecondsTo2001 = 978_307_200_000_000

    init?(python value: PythonValue) {
        guard case .datetime(let time) = value, let microseconds = time.microsecondsSince1970 else { return nil }
        let sinceReference = microseconds - Self.microsecondsTo2001
        let (seconds, rest) = sinceReference.quotientAndRemainder(dividingBy: 1_000_000)
        let isNear = abs(sinceReference) < 1 << 53
        self.init(
            timeIntervalSinceReferenceDate: isNear ? Double(sinceReference) / 1e6 : Double(seconds) + Double(rest) / 1e6
        )
        // More than 270 years from 2001, a `Date` does not have each microsecond.
        guard self.microsecondsSince1970 == microseconds else { return nil }
    }

    /// The nearest microsecond.
    private var microsecondsSince1970: Int? {
        let whole = self.timeIntervalSinceReferenceDate.rounded(.down)
        // Python's years end long before these numbers.
        guard abs(whole) < 1e12 else { return nil }
        let rest = ((self.timeIntervalSinceReferenceDate - whole) * 1e6).rounded()
        return Int(whole) * 1_000_000 + Int(rest) + Self.microsecondsTo2001
    }

    private var datetime: PythonDateTime? {
        self.microsecondsSince1970.flatMap(PythonDateTime.init(microsecondsSince1970:))
    }

    var pythonValue: PythonValue? { self.datetime.map(PythonValue.datetime) }

    var jsonValue: PythonValue? { self.datetime.map { .text($0.utcISO8601) } }

    static func pythonValue(ofJSON value: PythonValue) -> PythonValue {
        value.text.flatMap(PythonDateTime.init(iso8601:)).map(PythonValue.datetime) ?? value
    }
}

extension PythonDate: PythonConvertible {
    init?(python value: PythonValue) {
        guard case .date(let date) = value else { return nil }
        self = date
    }

    var pythonValue: PythonValue? { .date(self) }

    var jsonValue: PythonValue? { .text(self.description) }

    static func pythonValue(ofJSON value: PythonValue) -> PythonValue {
        value.text.flatMap(PythonDate.init(iso8601:)).map(PythonValue.date) ?? value
    }
}

extension Duration: PythonConvertible {
    init?(python value: PythonValue) {
        guard case .timedelta(let delta) = value else { return nil }
        self = delta.duration
    }

    private var timedelta: PythonTimeDelta? {
        // The components of a longer duration overflow.
        guard (Duration.seconds(-1 << 50) ... .seconds(1 << 50)).contains(self), let delta = PythonTimeDelta(self)
        else { return nil }
        return delta.duration == self ? delta : nil
    }

    var pythonValue: PythonValue? { self.timedelta.map(PythonValue.timedelta) }

    var jsonValue: PythonValue? { self.timedelta?.iso8601.map(PythonValue.text) }

    static func pythonValue(ofJSON value: PythonValue) -> PythonValue {
        value.text.flatMap(PythonTimeDelta.init(iso8601:)).map(PythonValue.timedelta) ?? value
    }
}

// MARK: - Others

extension Data: PythonConvertible {
    init?(python value: PythonValue) {
        guard let bytes = value.bytes else { return nil }
        self.init(bytes)
    }

    var pythonValue: PythonValue? { .bytes(Array(self)) }

    var jsonValue: PythonValue? { .text(self.base64EncodedString()) }

    static func pythonValue(ofJSON value: PythonValue) -> PythonValue {
        value.text.flatMap { Data(base64Encoded: $0) }.map { .bytes(Array($0)) } ?? value
    }
}

extension UUID: PythonConvertible {
    init?(python value: PythonValue) {
        switch value {
        case .uuid(let uuid): self = uuid
        case .text(let text): self.init(uuidString: text)
        default: return nil
        }
    }

    var pythonValue: PythonValue? { .uuid(self) }

    var jsonValue: PythonValue? { .text(self.uuidString.lowercased()) }
}

extension URL: PythonConvertible {
    init?(python value: PythonValue) {
        guard let text = value.text else { return nil }
        self.init(string: text)
    }

    var pythonValue: PythonValue? { .text(self.absoluteString) }
}
