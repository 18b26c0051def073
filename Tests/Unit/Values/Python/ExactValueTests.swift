// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCache
import HoldfastCodec
import HoldfastPython
import Testing

@Suite("Values that Python wrote")
struct ExactValueTests {
    private func read<Value: Codable & Sendable>(_ type: Value.Type, json: String) -> Value? {
        try? PythonCacheCodec<Value>(PythonValueRule(.json)).decode(Array(json.utf8)[...])
    }

    @Test(arguments: [PythonValueRule.Format.pickle(.four), .json, .messagePack])
    func `what a Swift type would change is a miss`(_ format: PythonValueRule.Format) throws {
        func read<Value: Codable & Sendable>(_ value: PythonValue, as type: Value.Type) throws -> Value? {
            let bytes = try PythonCacheCodec<PythonValue>(PythonValueRule(format)).encode(value)
            return try? PythonCacheCodec<Value>(PythonValueRule(format)).decode(bytes[...])
        }
        #expect(try read(.int(1 << 53 + 1), as: Double.self) == nil)
        #expect(try read(.int(1 << 53), as: Double.self) == 0x1p53)
        #expect(try read(.float(1 / 3), as: Float.self) == nil)
        #expect(try read(1e300, as: Float.self) == nil)
        #expect(try read(0.1, as: Float.self) == 0.1)
        #expect(try read(["\u{E9}": 1, "e\u{301}": 2], as: [String: Int].self) == nil)
        #expect(try read(["\u{E9}", "e\u{301}"], as: Set<String>.self) == nil)
        let digits = "0." + String(repeating: "7", count: 50)
        let decimal = format == .pickle(.four) ? PythonDecimal(digits).map(PythonValue.decimal) : .text(digits)
        #expect(try read(#require(decimal), as: Decimal.self) == nil)
    }

    @Test(arguments: [PythonValueRule.Format.pickle(.four), .json, .messagePack])
    func `a type that asks which keys are present reads what it has written`(_ format: PythonValueRule.Format) throws {
        struct Payment: Codable, Equatable {
            var card: String?

            init() {}

            init(from decoder: any Decoder) throws {
                let container = try decoder.container(keyedBy: CodingKeys.self)
                if container.contains(.card) { self.card = try container.decode(String.self, forKey: .card) }
            }
        }
        let (partner, pickle) = (PythonCacheCodec<Payment>(PythonValueRule(format)), PickleCacheCodec<Payment>())
        #expect(try partner.decode(partner.encode(Payment())[...]) == Payment())
        #expect(try pickle.decode(pickle.encode(Payment())[...]) == Payment())
    }

    @Test func `times in JSON keep their fraction and offset`() {
        let date = Date(timeIntervalSinceReferenceDate: 800_000_000.123456)
        #expect(self.read(Date.self, json: #""2026-05-09T03:43:20.123456-02:30""#) == date)
        for text in ["2026-05-09T06:13:20", "2026-02-30T06:13:20Z", "9999-12-31T23:59:59.999999Z"] {
            #expect(self.read(Date.self, json: "\"\(text)\"") == nil)
        }
        #expect(self.read(PythonDate.self, json: #""2026-05-09""#) == PythonDate(year: 2026, month: 5, day: 9))
    }

    @Test func `a timestamp of MessagePack keeps its microseconds`() throws {
        func timestamp(nanoseconds: UInt64) -> [UInt8] {
            [0xD7, 0xFF] + withUnsafeBytes(of: (nanoseconds << 34 | 1_770_000_000).bigEndian) { Array($0) }
        }
        let codec = PythonCacheCodec<Date>(PythonValueRule(.messagePack))
        let bytes = timestamp(nanoseconds: 123_456_000)
        #expect(try codec.encode(codec.decode(bytes[...])) == bytes)
        #expect(throws: DecodingError.self) { try codec.decode(timestamp(nanoseconds: 123_456_789)[...]) }
    }

    @Test func `a partner reads further types, and writes within its limits`() throws {
        var partner = PythonPartner.django()
        let pickle = Array("cshop\nSize\n(Vsmall\ntR.".utf8)[...]
        #expect(throws: DecodingError.self) { try PythonCacheCodec<String>(partner.values).decode(pickle) }
        partner.values.decoder.reader.forms["shop.Size"] = .argument
        #expect(try PythonCacheCodec<String>(partner.values).decode(pickle) == "small")
        partner.values.decoder.reader.limits.nodes = 3
        #expect(throws: EncodingError.self) { try PythonCacheCodec<[Int]>(partner.values).encode([1, 2, 3]) }
    }

    @Test(arguments: [
        "c__builtin__\ngetattr\n(czoneinfo\nZoneInfo\nVclear_cache\ntR.",
        "cdatetime\ndatetime\n(C\n\u{7}\u{7}\u{1}\u{1}\0\0\0\0\0\0czoneinfo\nZoneInfo\n(VNo/Where\ntRtR.",
        "cdatetime\ndatetime\n(C\n\u{7}\u{7}\u{1}\u{1}\0\0\0\0\0\0czoneinfo\nZoneInfo\n(V../zoneinfo/UTC\ntRtR.",
    ])
    func `only the zones of the database are looked up`(_ pickle: String) {
        #expect(throws: PickleError.self) { try PickleReader().read(Array(pickle.utf8)) }
    }

    @Test func `the default codec writes dates as seconds since 2001 or as ISO 8601`() throws {
        let (date, iso) = (Date(timeIntervalSinceReferenceDate: 800_000_000.25), JSONCacheCodec<Date>(dates: .iso8601))
        let seconds = try JSONCacheCodec<Date>().encode(date)
        #expect(seconds == Array("800000000.25".utf8))
        #expect(try iso.encode(date) == Array(#""2026-05-09T06:13:20.250Z""#.utf8))
        #expect(try iso.decode(seconds[...]) == date)
        #expect(try iso.decode(Array(#""2026-05-09T08:13:20.25+02:00""#.utf8)[...]) == date)
        let finest = Date(timeIntervalSinceReferenceDate: date.timeIntervalSinceReferenceDate.nextUp)
        #expect(try iso.decode(iso.encode(finest)[...]) == finest)
    }
}
