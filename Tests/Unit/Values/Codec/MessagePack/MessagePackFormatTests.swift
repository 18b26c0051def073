// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@testable import HoldfastCodec

/// The bytes of single values, and their limits.
@Suite struct MessagePackFormatTests {
    private func hex(_ bytes: some Sequence<UInt8>) -> String {
        bytes.map { String(format: "%02x", $0) }.joined()
    }

    @Test(arguments: [
        (0, "00"), (127, "7f"), (128, "cc80"), (255, "ccff"), (256, "cd0100"), (65535, "cdffff"), (65536, "ce00010000"),
        (4_294_967_295, "ceffffffff"), (4_294_967_296, "cf0000000100000000"), (Int.max, "cf7fffffffffffffff"),
        (-1, "ff"), (-32, "e0"), (-33, "d0df"), (-128, "d080"), (-129, "d1ff7f"), (-32768, "d18000"),
        (-32769, "d2ffff7fff"), (-2_147_483_648, "d280000000"), (-2_147_483_649, "d3ffffffff7fffffff"),
        (Int.min, "d38000000000000000"),
    ])
    func `integers have their shortest form`(value: Int, expected: String) throws {
        #expect(self.hex(try MessagePackEncoder().encode(value)) == expected)
        #expect(self.hex(try MessagePackEncoder().encode([value])) == "91" + expected)
        #expect(try MessagePackDecoder().decode(Int.self, from: MessagePackEncoder().encode(value)) == value)
    }

    @Test func `other scalars`() throws {
        let encoder = MessagePackEncoder()
        #expect(self.hex(try encoder.encode(UInt64.max)) == "cfffffffffffffffff")
        #expect(self.hex(try encoder.encode(Int8(-128))) == "d080")
        #expect(self.hex(try encoder.encode(true)) == "c3")
        #expect(self.hex(try encoder.encode(false)) == "c2")
        #expect(self.hex(try encoder.encode(Int?.none)) == "c0")
        #expect(self.hex(try encoder.encode(0.5)) == "cb3fe0000000000000")
        #expect(self.hex(try encoder.encode(Float(0.5))) == "ca3f000000")
        var short = encoder
        short.shortensFloats = true
        #expect(self.hex(try short.encode([0.5, 0.1])) == "92ca3f000000cb3fb999999999999a")
    }

    @Test(arguments: [
        (0, "a0"), (31, "bf"), (32, "d920"), (255, "d9ff"), (256, "da0100"), (65535, "daffff"), (65536, "db00010000"),
    ])
    func `texts have the shortest header`(count: Int, header: String) throws {
        let text = String(repeating: "x", count: count)
        let bytes = try MessagePackEncoder().encode(text)
        #expect(self.hex(bytes.dropLast(count)) == header)
        #expect(try MessagePackDecoder().decode(String.self, from: bytes) == text)
        let keyed = try MessagePackEncoder().encode([text: count])
        #expect(try MessagePackDecoder().decode([String: Int].self, from: keyed) == [text: count])
    }

    @Test(arguments: [(0, "c400"), (255, "c4ff"), (256, "c50100"), (65536, "c600010000")])
    func `bytes and data are binary`(count: Int, header: String) throws {
        let value = [UInt8](repeating: 7, count: count)
        let bytes = try MessagePackEncoder().encode(value)
        #expect(self.hex(bytes.dropLast(count)) == header)
        #expect(try MessagePackEncoder().encode(Data(value)) == bytes)
        #expect(try MessagePackDecoder().decode([UInt8].self, from: bytes) == value)
        #expect(try MessagePackDecoder().decode(Data.self, from: bytes) == Data(value))
    }

    @Test(arguments: [(0, "0"), (15, "f"), (16, "0010"), (65535, "ffff"), (65536, "00010000")])
    func `containers have the shortest header`(count: Int, digits: String) throws {
        let start = digits.count == 1 ? ["9", "8"] : digits.count == 4 ? ["dc", "de"] : ["dd", "df"]
        let list = Array(repeating: 1, count: count)
        let array = try MessagePackEncoder().encode(list)
        #expect(self.hex(array.prefix(array.count - count)) == start[0] + digits)
        #expect(try MessagePackDecoder().decode([Int].self, from: array) == list)
        if count > 1000 { return }
        let entries = Dictionary(uniqueKeysWithValues: (0..<count).map { ("key \($0)", $0) })
        let map = try MessagePackEncoder().encode(entries)
        #expect(self.hex(map.prefix(5)).hasPrefix(start[1] + digits))
        // Elements of other types have their header completed in the end.
        #expect(try MessagePackEncoder().encode(list.map(Optional.some)) == array)
        #expect(try MessagePackDecoder().decode([String: Int].self, from: map) == entries)
    }

    @Test(arguments: [
        (0, "d6ff00000000"), (1_514_862_245, "d6ff5a4af6a5"), (1_514_862_245.5, "d7ff773594005a4af6a5"),
        (4_294_967_296, "d7ff0000000100000000"), (17_179_869_184, "c70cff000000000000000400000000"),
        (-1, "c70cff00000000ffffffffffffffff"), (-0.25, "c70cff2cb41780ffffffffffffffff"),
    ])
    func `dates are timestamps`(seconds: Double, expected: String) throws {
        let date = Date(timeIntervalSince1970: seconds)
        let bytes = try MessagePackEncoder().encode(date)
        #expect(self.hex(bytes) == expected)
        #expect(try MessagePackDecoder().decode(Date.self, from: bytes) == date)
    }

    @Test(arguments: [
        (0, 1, "d7ff0000000400000000"), (4_294_967_295, 999_999_999, "d7ffee6b27fcffffffff"),
        (17_179_869_183, 999_999_999, "d7ffee6b27ffffffffff"), (-1, 999_999_999, "c70cff3b9ac9ffffffffffffffffff"),
    ])
    func `timestamps have nanoseconds`(seconds: Int64, nanoseconds: UInt32, expected: String) throws {
        var bytes = MessagePackBytes(capacity: 1)
        bytes.write(MessagePackTimestamp(seconds: seconds, nanoseconds: nanoseconds))
        #expect(self.hex(bytes.array) == expected)
        let value = try MessagePackDecoder().decode(MessagePackValue.self, from: bytes.array)
        #expect(value == .timestamp(seconds: seconds, nanoseconds: nanoseconds))
    }

    @Test func `dates keep their exact value`() throws {
        var generator = SeededNumbers(state: 3)
        for _ in 0..<1000 {
            let date = Date(timeIntervalSinceReferenceDate: .random(in: 3e8...2e9, using: &generator))
            #expect(try MessagePackDecoder().decode(Date.self, from: MessagePackEncoder().encode(date)) == date)
        }
        for seconds in [Double.nan, .infinity, 1e300] {
            #expect(throws: EncodingError.self) {
                try MessagePackEncoder().encode(Date(timeIntervalSinceReferenceDate: seconds))
            }
        }
    }

    @Test func `dates have other forms by option`() throws {
        let date = Date(timeIntervalSince1970: 1_700_000_000)
        var encoder = MessagePackEncoder()
        encoder.dateEncoding = .secondsSince1970
        #expect(try encoder.encode(date) == encoder.encode(1_700_000_000.0))
        #expect(try MessagePackDecoder().decode(Date.self, from: encoder.encode(date)) == date)
        encoder.dateEncoding = .iso8601
        #expect(try encoder.encode(date) == encoder.encode("2023-11-14T22:13:20Z"))
        #expect(try MessagePackDecoder().decode(Date.self, from: encoder.encode(date)) == date)
        for seconds in [Double.nan, 1e12] {
            #expect(throws: EncodingError.self) { try encoder.encode(Date(timeIntervalSince1970: seconds)) }
        }
        #expect(throws: DecodingError.self) {
            try MessagePackDecoder().decode(Date.self, from: encoder.encode(Double.nan))
        }
        let fraction = try MessagePackDecoder().decode(Date.self, from: encoder.encode("2023-11-14T22:13:20.500Z"))
        #expect(fraction == date.addingTimeInterval(0.5))
    }

    @Test func `numbers are read in every form that holds their value`() throws {
        let decoder = MessagePackDecoder()
        #expect(try decoder.decode(Int8.self, from: [0xd3, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xfe]) == -2)
        #expect(try decoder.decode(Int.self, from: [0xca, 0x40, 0x40, 0, 0]) == 3)
        #expect(try decoder.decode(Double.self, from: [0xcd, 0x01, 0x00]) == 256)
        #expect(try decoder.decode(Double.self, from: [0xca, 0x3f, 0, 0, 0]) == 0.5)
        #expect(try decoder.decode(Float.self, from: MessagePackEncoder().encode(0.1)) == 0.1)
        #expect(throws: DecodingError.self) { try decoder.decode(Float.self, from: MessagePackEncoder().encode(1e300)) }
        #expect(throws: DecodingError.self) { try decoder.decode(Int.self, from: MessagePackEncoder().encode(0.5)) }
    }
}

/// SplitMix64.
struct SeededNumbers: RandomNumberGenerator {
    var state: UInt64

    mutating func next() -> UInt64 {
        self.state &+= 0x9e37_79b9_7f4a_7c15
        var mixed = self.state
        mixed = (mixed ^ (mixed >> 30)) &* 0xbf58_476d_1ce4_e5b9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94d0_49bb_1331_11eb
        return mixed ^ (mixed >> 31)
    }
}
