// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@testable import HoldfastCodec

@Suite("Values of Python")
struct PythonValueTests {
    @Test("literals and access")
    func access() {
        var value: PythonValue = ["name": "a", "sizes": [1, 2.5], "parent": nil, 7: true]
        #expect(value["name"]?.text == "a")
        #expect(value["sizes"]?[at: 0]?.double == 1)
        #expect(value["sizes"]?[at: 2] == nil)
        #expect(value["parent"]?.isNone == true)
        #expect(value[7]?.bool == true)
        #expect(value["other"] == nil)
        var pairs = value.dictionary ?? [:]
        pairs["name"] = "b"
        pairs["parent"] = nil
        pairs["new"] = 1
        value = .dictionary(pairs)
        #expect(value == ["new": 1, 7: true, "sizes": [1, 2.5], "name": "b"])
        #expect(value.hashValue == (["name": "b", "new": 1, "sizes": [1, 2.5], 7: true] as PythonValue).hashValue)
        #expect(PythonValue.set([1, 2]) == .set([2, 1]))
        #expect(PythonValue.set([1, 2]) != .frozenset([1, 2]))
        #expect(PythonValue(UInt64.max).description == "18446744073709551615")
        #expect(PythonValue(Int8(-1)) == -1)
    }

    @Test(
        "the description reads like JSON",
        arguments: [
            (["a": [1, 2], "n": nil], #"{"a": [1, 2], "n": null}"#), (.tuple([1]), "(1,)"), (.tuple([]), "()"),
            (.set([true]), "set(true)"), (.bytes([0, 0x61, 0x22]), #"b"\x00a\"""#), (1, "1"), (1.0, "1.0"),
            ("é\n\u{1B}[31m\u{202E}", #""é\n\u{1b}[31m\u{202e}""#),
        ] as [(PythonValue, String)]
    )
    func descriptions(_ value: PythonValue, _ text: String) {
        #expect(value.description == text)
    }

    @Test("a long description ends early")
    func longDescription() {
        let value = PythonValue.list(Array(repeating: "abc", count: 100_000))
        #expect(value.description(maximumLength: 12) == #"["abc", "abc"…"#)
    }

    // MARK: - Numbers

    @Test(
        "large integers",
        arguments: [
            ("9223372036854775808", [0, 0, 0, 0, 0, 0, 0, 0x80, 0]),
            ("-9223372036854775809", [255, 255, 255, 255, 255, 255, 255, 0x7F, 255]),
            ("18446744073709551616", [0, 0, 0, 0, 0, 0, 0, 0, 1]),
            ("-18446744073709551616", [0, 0, 0, 0, 0, 0, 0, 0, 255]),
        ] as [(String, [UInt8])]
    )
    func largeIntegers(_ text: String, _ bytes: [UInt8]) throws {
        let number = try #require(PythonLargeInteger(text))
        #expect(number.littleEndianBytes == bytes)
        #expect(number.description == text)
        #expect(PythonLargeInteger(littleEndianBytes: bytes + [bytes[8] == 255 ? 255 : 0]) == number)
    }

    @Test("integers of any length survive as text and as bytes")
    func integerTexts() throws {
        for count in [20, 36, 37, 54, 55, 100, 1000, 4300] {
            for sign in ["", "-"] {
                let text = sign + String((0..<count).map { Character("\(($0 * 7 + 1) % 10)") })
                let number = try #require(PythonLargeInteger(text))
                #expect(number.description == text)
                #expect(PythonLargeInteger(littleEndianBytes: number.littleEndianBytes) == number)
            }
        }
        #expect(PythonLargeInteger(String(repeating: "9", count: 4301)) == nil)
        #expect(PythonLargeInteger("9223372036854775807") == nil)
        #expect(PythonLargeInteger("1234567890123456789x") == nil)
        let huge = PythonLargeInteger(littleEndianBytes: Array(repeating: 0, count: 4000) + [1])
        #expect(huge?.description == "0x1" + String(repeating: "0", count: 8000))
    }

    @Test(arguments: ["1", "-1.50", "+.5", "5.", "1E+3", "1e-7", "NaN", "-sNaN12", "Infinity", "-inf", "1e400"])
    func decimals(_ text: String) throws {
        #expect(PythonDecimal(text)?.description == text)
    }

    @Test(arguments: ["", "-", ".", "1e", "1 ", "--1", "1.2.3", "0x1", "nan1a", "infinite", "e5"])
    func noDecimals(_ text: String) {
        #expect(PythonDecimal(text) == nil)
    }

    @Test("decimals that Swift cannot hold have no counterpart")
    func foundationDecimals() throws {
        #expect(PythonDecimal("-12.50")?.decimal?.description == "-12.5")
        #expect(PythonDecimal("0.00")?.decimal == 0)
        for text in ["NaN", "Infinity", "1e400", "1e-400", String(repeating: "9", count: 39), "1.23456789e-125"] {
            #expect(try #require(PythonDecimal(text)).decimal == nil)
        }
    }

    // MARK: - Times

    @Test("each day of the calendar has a number")
    func days() throws {
        var expected = -719_162
        for year in [1, 4, 100, 1900, 1970, 2000, 2024, 9999] {
            let first = try #require(PythonDate(year: year, month: 1, day: 1))
            expected = first.daysSince1970
            for month in 1...12 {
                for day in 1...31 {
                    guard let date = PythonDate(year: year, month: month, day: day) else { continue }
                    #expect(date.daysSince1970 == expected)
                    #expect(PythonDate(daysSince1970: expected) == date)
                    expected += 1
                }
            }
        }
        #expect(PythonDate(year: 1, month: 1, day: 1)?.daysSince1970 == -719_162)
        #expect(PythonDate(year: 1970, month: 1, day: 1)?.daysSince1970 == 0)
        #expect(PythonDate(year: 9999, month: 12, day: 31)?.daysSince1970 == 2_932_896)
        #expect(PythonDate(daysSince1970: 2_932_897) == nil)
        #expect(PythonDate(daysSince1970: -719_163) == nil)
        #expect(PythonDate(year: 2023, month: 2, day: 29) == nil)
    }

    @Test("times and their offsets")
    func times() throws {
        let offset = try #require(PythonTimeDelta(seconds: -19_830))
        let time = try #require(PythonTime(hour: 1, minute: 2, second: 3, microsecond: 4, offset: offset))
        #expect(time.description == "01:02:03.000004-05:30:30")
        let date = try #require(PythonDate(year: 1969, month: 12, day: 31))
        #expect(PythonDateTime(date: date, time: time).microsecondsSince1970 == -62_847_000_000 + 4)
        #expect(PythonDateTime(microsecondsSince1970: -1)?.description == "1969-12-31T23:59:59.999999+00:00")
        #expect(PythonDateTime(microsecondsSince1970: .max) == nil)
        #expect(PythonDateTime(microsecondsSince1970: .min) == nil)
        #expect(PythonTime(offset: PythonTimeDelta(days: 1)) == nil)
        #expect(PythonTime(offset: PythonTimeDelta(days: -1)) == nil)
    }

    @Test("timedelta")
    func timedeltas() throws {
        let delta = try #require(PythonTimeDelta(seconds: -1, microseconds: -1))
        #expect((delta.days, delta.seconds, delta.microseconds) == (-1, 86_398, 999_999))
        #expect(delta.description == "-1 day, 23:59:58.999999")
        #expect(delta.duration == .microseconds(-1_000_001))
        #expect(PythonTimeDelta(delta.duration) == delta)
        #expect(PythonTimeDelta(days: 1_000_000_000) == nil)
        #expect(PythonTimeDelta(days: .max, seconds: .max, microseconds: .max) == nil)
        #expect(PythonTimeDelta(days: .min, seconds: .min, microseconds: .min) == nil)
        #expect(PythonTimeDelta(.seconds(Int64.max)) == nil)
        let longest = try #require(PythonTimeDelta(days: 999_999_999, seconds: 86_399, microseconds: 999_999))
        #expect(PythonTimeDelta(longest.duration) == longest)
    }
}
