// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@testable import HoldfastCodec

/// Values of unknown type, and their text.
@Suite struct MessagePackValueTests {
    private func value(_ bytes: [UInt8]) throws -> MessagePackValue {
        try MessagePackDecoder().decode(MessagePackValue.self, from: bytes)
    }

    @Test func `each kind has a value`() throws {
        #expect(try self.value([0xc0]) == .null)
        #expect(try self.value([0xc3]) == .bool(true))
        #expect(try self.value([0xcc, 5]) == .integer(5))
        #expect(try self.value([0xcf] + [UInt8](repeating: 0xff, count: 8)) == .unsigned(.max))
        #expect(try self.value([0xca, 0x3f, 0, 0, 0]) == .double(0.5))
        #expect(try self.value([0xa1, 0x61]) == .text("a"))
        #expect(try self.value([0xa1, 0xff]) == .binary([0xff]))
        #expect(try self.value([0xc4, 1, 2]) == .binary([2]))
        #expect(try self.value([0xd4, 0xfe, 9]) == .ext(type: -2, data: [9]))
        #expect(try self.value([0xd6, 0xff, 0, 0, 0, 1]) == .timestamp(seconds: 1, nanoseconds: 0))
        #expect(try self.value([0x92, 1, 0xc0]) == .array([.integer(1), .null]))
        let entry = MessagePackValue.Entry(key: .integer(1), value: .text(""))
        #expect(try self.value([0x82, 1, 0xa0, 1, 0xa0]) == .map([entry, entry]))
    }

    @Test func `a value is written as JSON`() throws {
        let value = MessagePackValue.map([
            .init(key: .text("text"), value: .text("a\"\\\n\u{1b}[31mé😀\u{202e}")),
            .init(key: .integer(1), value: .array([.null, .bool(false), .integer(-1), .unsigned(.max), .double(1)])),
            .init(key: .array([.text("k")]), value: .binary([1, 2])),
            .init(key: .text("e"), value: .ext(type: 5, data: [1, 2])),
            .init(key: .text("t"), value: .timestamp(seconds: 1_700_000_000, nanoseconds: 5_000_000)),
            .init(key: .text("far"), value: .timestamp(seconds: .max, nanoseconds: 0)),
            .init(key: .text("n"), value: .double(.nan)),
        ])
        let expected = #"""
            {"text":"a\"\\\n\u001b[31mé😀\u202e","1":[null,false,-1,18446744073709551615,1.0],"[\"k\"]":{"$binary":"AQI="},\#
            "e":{"$extension":5,"data":"AQI="},"t":{"$timestamp":"2023-11-14T22:13:20.005000000Z"},\#
            "far":{"$timestamp":"9223372036854775807"},"n":{"$double":"nan"}}
            """#
        #expect(value.description == expected)
        #expect(throws: Never.self) { try JSONSerialization.jsonObject(with: Data(value.description.utf8)) }
    }

    @Test func `a part of a type may be of unknown type`() throws {
        struct Envelope: Decodable {
            var kind: String
            var body: MessagePackValue
        }
        let bytes = try MessagePackEncoder().encode(["kind": ["x"], "body": ["y", "z"]].mapValues { $0.joined() })
        #expect(try MessagePackDecoder().decode(Envelope.self, from: bytes).body == .text("yz"))
        #expect(throws: DecodingError.self) {
            try JSONDecoder().decode(MessagePackValue.self, from: Data("[1]".utf8))
        }
    }

    @Test func `changed documents never trap`() throws {
        struct Sample: Codable {
            var text: String? = "text"
            var numbers: [Int: Double]? = [1: 0.5]
            var date: Date? = Date(timeIntervalSince1970: 5)
            var samples: [Sample]? = []
        }
        var numbers = SeededNumbers(state: 11)
        let document = try MessagePackEncoder().encode(Sample(samples: [Sample(), Sample()]))
        var (valid, decoded) = (0, 0)
        for _ in 0..<1500 {
            var changed = document
            for _ in 0...Int.random(in: 0..<3, using: &numbers) {
                let index = changed.indices.randomElement(using: &numbers) ?? 0
                switch Int.random(in: 0..<3, using: &numbers) {
                case 0: changed[index] = .random(in: 0...255, using: &numbers)
                case 1: changed.insert(.random(in: 0x80...0xdf, using: &numbers), at: index)
                default: changed.remove(at: index)
                }
            }
            if let value = try? self.value(changed) {
                valid += 1
                #expect(!value.description.isEmpty)
            }
            if (try? MessagePackDecoder().decode(Sample.self, from: changed)) != nil { decoded += 1 }
        }
        #expect(valid > 30 && decoded > 30 && valid < 1500)
    }
}
