// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastCodec

/// Values that are compared across documents.
@Suite struct JSONEqualityTests {
    @Test func `numbers are ordered by their value`() {
        let ascending = [
            "-1e400", "-12345678901234567891", "-12345678901234567890", "-1.5", "-1", "-1e-400", "0", "1e-400", "0.1",
            "0.10000000000000000000001", "1", "9007199254740992", "9007199254740993", "12345678901234567890123",
            "12345678901234567890124", "1e400",
        ]
        let numbers = ascending.map { text in Array(text.utf8).withUnsafeBytes { JSONNumber($0) } }
        for (index, number) in numbers.enumerated() {
            for (other, otherNumber) in numbers.enumerated() {
                #expect((number < otherNumber) == (index < other), "\(ascending[index]) < \(ascending[other])")
                #expect((number == otherNumber) == (index == other))
            }
        }
    }

    /// Writes the same random value in two ways.
    private struct Writer {
        var random = SeededGenerator(state: 7)

        mutating func value(depth: Int) -> (String, String) {
            switch Int.random(in: 0..<(depth > 0 ? 6 : 4), using: &self.random) {
            case 0: return ("null", " null")
            case 1:
                let number = Int.random(in: -1000...1000, using: &self.random)
                return ("\(number)", "\(number)0e-1")
            case 2: return ("true", "true\n")
            case 3:
                let letter = ["a", "b", "ä"].randomElement(using: &self.random) ?? ""
                return ("\"x\(letter)\"", "\"\\u0078\(letter)\"")
            case 4:
                let elements = (0..<Int.random(in: 0...4, using: &self.random)).map { _ in self.value(depth: depth - 1)
                }
                return (
                    "[\(elements.map(\.0).joined(separator: ","))]", "[ \(elements.map(\.1).joined(separator: " , "))]"
                )
            default:
                let members = (0..<Int.random(in: 0...4, using: &self.random)).map {
                    ("\"k\($0)\"", self.value(depth: depth - 1))
                }
                return (
                    "{\(members.map { "\($0):\($1.0)" }.joined(separator: ","))}",
                    "{\(members.reversed().map { "\($0) : \($1.1)" }.joined(separator: " ,"))}"
                )
            }
        }
    }

    private struct SeededGenerator: RandomNumberGenerator {
        var state: UInt64

        mutating func next() -> UInt64 {
            self.state = self.state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return (self.state ^ self.state >> 33) &* 0xff51_afd7_ed55_8ccd
        }
    }

    @Test func `equal values are equal however they are written`() throws {
        var writer = Writer()
        for _ in 0..<300 {
            let (text, other) = writer.value(depth: 4)
            #expect(throws: Never.self, "\(text) and \(other)") {
                try JSONSchema("{\"const\":\(text)}").validate(Array(other.utf8)[...])
            }
            #expect(throws: JSONValidationError.self, "\(text) and \(other)") {
                try JSONSchema("{\"uniqueItems\":true}").validate(Array("[\(text),0.5,\(other)]".utf8)[...])
            }
        }
    }

    @Test func `damaged documents and schemas never trap`() {
        var writer = Writer()
        let schema = Array(
            ##"{"$id":"u:x","properties":{"a":{"$ref":"#/$defs/b"}},"$defs":{"b":{"pattern":"^(a|[b-d]{1,2})$","maxLength":2}},"required":["k1"],"oneOf":[{"items":{"multipleOf":0.5}},{"unevaluatedProperties":{"const":[1]}}]}"##
                .utf8
        )
        for _ in 0..<1500 {
            var (document, damaged) = (Array(writer.value(depth: 4).1.utf8), schema)
            for _ in 0..<Int.random(in: 1...3, using: &writer.random) {
                let byte = Array(#"{}[]",:\0-e.a "#.utf8).randomElement(using: &writer.random) ?? 0
                document[Int.random(in: 0..<document.count, using: &writer.random)] = byte
                damaged[Int.random(in: 0..<damaged.count, using: &writer.random)] = byte
            }
            if let schema = try? JSONSchema(String(decoding: damaged, as: UTF8.self)) {
                try? schema.validate(document[...])
            }
        }
    }
}
