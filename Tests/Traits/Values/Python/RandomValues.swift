// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCodec
import HoldfastTesting

/// A value with the types that services usually cache.
struct Order: Codable, Sendable {
    enum Size: String, Codable, Sendable, CaseIterable { case small, large }

    var id: UUID
    var number: UInt64
    var name: String
    var discount: Double?
    var weight: Double
    var ratio: Float
    var total: Decimal
    var placed: Date
    var wait: Duration
    var tags: Set<String>
    var counts: [Int64: Int?]
    var owners: [UUID: String]
    var sizes: [Size: Bool]
    var flags: [Bool: Int]
}

/// Seeded values of each type.
struct RandomValues {
    /// Strings that a format could take for something else.
    static let words = [
        "", "no", "On", "true", "null", "~", "12", "1.0", "1e3", "0x1F", "010", "1:30", ".nan", "NaN", "2026-01-01",
        " a ",
        "a: b", "- a", "# a", "a\nb\n", "\"'\\/", "\t", "Grüße 日本 👩‍👩‍👧", "e\u{301}", "=", "*a", "&a", "!a",
    ]
    static let oddWords = [
        "$null", "<<", "yamlTag", "yamlAnchor", "\0", "a\0b", "\u{FEFF}a", "\u{FFFE}", "a\r\nb", "\u{85}", "\u{2028}",
        "\u{7F}\u{1}", "\u{E9}", "\u{212A}", "K", String(repeating: "long ", count: 300),
    ]

    private var generator: SeededGenerator

    init(seed: UInt64) { self.generator = SeededGenerator(seed: seed) }

    mutating func int(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &self.generator) }
    mutating func bits() -> UInt64 { self.generator.next() >> UInt64(self.int(0...1) * self.int(0...63)) }
    mutating func one<Element>(of all: [Element]) -> Element { all[self.int(0...all.count - 1)] }
    mutating func word() -> String { self.one(of: Self.words) }
    mutating func anyWord() -> String { self.one(of: Self.words + Self.oddWords) }

    mutating func list<Element>(_ element: (inout Self) -> Element) -> [Element] {
        (0..<self.int(0...3)).map { _ in element(&self) }
    }

    mutating func table<Key, Element>(_ pair: (inout Self) -> (Key, Element)) -> [Key: Element] {
        Dictionary(self.list(pair)) { $1 }
    }

    mutating func double() -> Double {
        let any = Double(bitPattern: self.generator.next())
        return self.one(of: [1, 5, 0.1 + 0.2, 1e16, 1e22, 1e-7, 52.520008123456789, any.isFinite ? any : 2.5])
    }

    mutating func decimal() -> Decimal { Decimal(self.int(-99_999...99_999)) / self.one(of: [1, 100, 119, 3]) }

    /// A time from 1900 to 2100 in whole seconds, milliseconds or microseconds.
    mutating func date() -> Date {
        let seconds = self.int(100_000_000...3_100_000_000) * self.one(of: [1, -1])
        let fraction = self.one(of: [0, self.int(0...999) * 1000, self.int(0...999_999)])
        return Date(timeIntervalSinceReferenceDate: Double(seconds * 1_000_000 + fraction) / 1e6)
    }

    mutating func uuid() -> UUID { unsafeBitCast((self.generator.next(), self.generator.next()), to: UUID.self) }

    mutating func order() -> Order {
        Order(
            id: self.uuid(),
            number: self.bits(),
            name: self.word(),
            discount: self.one(of: [nil, self.double()]),
            weight: self.double(),
            ratio: Float(self.int(-1000...1000)) / 7,
            total: self.decimal(),
            placed: self.date(),
            wait: .microseconds(self.int(-200_000_000_000...200_000_000_000)),
            tags: Set(self.list { $0.word() }),
            counts: self.table { (Int64(truncatingIfNeeded: $0.bits()), $0.one(of: [nil, 1])) },
            owners: self.table { ($0.uuid(), $0.word()) },
            sizes: self.table { ($0.one(of: Order.Size.allCases), true) },
            flags: self.table { ($0.one(of: [true, false]), 0) }
        )
    }

    mutating func python(depth: Int = 0) -> PythonValue {
        switch self.int(0...(depth < 2 ? 12 : 7)) {
        case 0: self.one(of: [.none, true, false])
        case 1: PythonValue(self.bits())
        case 2: PythonValue(Int128(self.bits()) * self.one(of: [-1, 1 << 40]))
        case 3, 4: .float(self.one(of: [self.double(), -0.0, 0, .infinity]))
        case 5, 6: .text(self.anyWord())
        case 7: self.one(of: [.bytes([0x31]), .uuid(self.uuid()), .set([1]), [1: 2]])
        case 8: .tuple(self.list { $0.python(depth: depth + 1) })
        case 9, 10: .list(self.list { $0.python(depth: depth + 1) })
        default:
            .dictionary(
                PythonDictionary(self.table { ($0.word(), $0.python(depth: depth + 1)) }.map { (.text($0), $1) })
            )
        }
    }
}

/// Describes a value with what `==` ignores: the sign of zero, and the normal form of a string.
func exactDescription(of value: Any) -> String {
    let mirror = Mirror(reflecting: value)
    if mirror.displayStyle != .optional {
        switch value {
        case let text as String: return "\"\(text.unicodeScalars.map { $0.escaped(asASCII: true) }.joined())\""
        case let date as Date: return "Date(\(date.timeIntervalSinceReferenceDate))"
        case let data as Data: return "\(Array(data))"
        case let pairs as PythonDictionary: return "\(pairs.map { exactDescription(of: $0) }.sorted())"
        case is Decimal, is UUID, is Duration, is URL: return "\(value)"
        default: break
        }
    }
    if mirror.children.isEmpty { return "\(value)" }
    let parts = mirror.children.map { "\($0.label ?? "") \(exactDescription(of: $0.value))" }
    let isUnordered = mirror.displayStyle == .set || mirror.displayStyle == .dictionary
    return "(\((isUnordered ? parts.sorted() : parts).joined(separator: ",")))"
}
