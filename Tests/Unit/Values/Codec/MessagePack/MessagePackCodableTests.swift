// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastSystem
import Testing

@testable import HoldfastCodec

/// What types of a program do with encoders, beyond plain structures.
@Suite struct MessagePackCodableTests {
    private func text(_ value: some Encodable, _ encoder: MessagePackEncoder = MessagePackEncoder()) throws -> String {
        try MessagePackDecoder().decode(MessagePackValue.self, from: encoder.encode(value)).description
    }

    private func copy<Value: Codable>(_ value: Value) throws -> Value {
        try MessagePackDecoder().decode(Value.self, from: MessagePackEncoder().encode(value))
    }

    // MARK: - Types of the standard library and Foundation

    private struct Everything: Codable, Equatable {
        enum Shape: Codable, Equatable {
            case point
            case circle(radius: Double)
            case path([Int], closed: Bool)
        }
        var id = UUID()
        var url = URL(string: "https://example.org/a?b=c")
        var price = Decimal(string: "-12345678901234567890.000000001")
        var shapes = [Shape.point, .circle(radius: 0.5), .path([1, 2], closed: true)]
        var wide: Int128 = .min
        var widest: [UInt128?] = [.max, nil, 5]
        var narrow: Int128? = -7
        var names = [1: "one", -2: "minus two"]
        var set: Set<String> = ["a", "b", "c"]
        var time = Date(timeIntervalSince1970: 1_700_000_000.25)
        var data = Data([1, 2, 3])
        var missing: String?
        var optionals: [Int?] = [1, nil]
        var nested = ["x": ["y": [Float(1.5)]]]
        var character = "é"
        var range = 1..<5
    }

    @Test func `all common types survive`() throws {
        let value = Everything()
        #expect(try self.copy(value) == value)
        var encoder = MessagePackEncoder()
        (encoder.usesIntegerKeys, encoder.sortsKeys, encoder.shortensFloats) = (true, true, true)
        #expect(try MessagePackDecoder().decode(Everything.self, from: encoder.encode(value)) == value)
    }

    @Test func `values have the forms that others expect`() throws {
        #expect(try self.text(URL(string: "https://example.org")) == #""https://example.org""#)
        #expect(try self.text(Decimal(string: "0.10")) == #""0.1""#)
        #expect(try self.text(Everything.Shape.circle(radius: 2)) == #"{"circle":{"radius":2.0}}"#)
        #expect(try self.text([Int128(5), Int128.max]) == #"[5,"170141183460469231731687303715884105727"]"#)
        #expect(try self.text([3: "x"]) == #"{"3":"x"}"#)
        var encoder = MessagePackEncoder()
        encoder.usesIntegerKeys = true
        #expect(try encoder.encode([3: true]) == [0x81, 3, 0xc3])
    }

    @Test func `nil is omitted as in JSON`() throws {
        struct Note: Codable {
            var text: String?
            var count: Int?
        }
        struct Explicit: Encodable {
            func encode(to encoder: any Encoder) throws {
                var container = encoder.container(keyedBy: AnyCodingKey.self)
                try container.encodeNil(forKey: AnyCodingKey(stringValue: "text"))
            }
        }
        #expect(try self.text(Note(count: 1)) == #"{"count":1}"#)
        #expect(try self.text(Explicit()) == #"{"text":null}"#)
        #expect(try MessagePackDecoder().decode(Note.self, from: MessagePackEncoder().encode(Explicit())).text == nil)
    }

    // MARK: - Classes

    private class Animal: Codable {
        var name = "Rex"
        init() {}
    }

    /// Encodes its superclass under the key `super`.
    private final class Dog: Animal {
        var age = 3

        private enum CodingKeys: CodingKey {
            case age
        }
        override init() { super.init() }
        required init(from decoder: any Decoder) throws {
            let container = try decoder.container(keyedBy: CodingKeys.self)
            self.age = try container.decode(Int.self, forKey: .age)
            try super.init(from: container.superDecoder())
        }
        override func encode(to encoder: any Encoder) throws {
            var container = encoder.container(keyedBy: CodingKeys.self)
            try super.encode(to: container.superEncoder())
            try container.encode(self.age, forKey: .age)
        }
    }

    /// Encodes its superclass into the same map.
    private final class Cat: Animal {
        var lives = 9

        private enum CodingKeys: CodingKey {
            case lives
        }
        override init() { super.init() }
        required init(from decoder: any Decoder) throws {
            self.lives = try decoder.container(keyedBy: CodingKeys.self).decode(Int.self, forKey: .lives)
            try super.init(from: decoder)
        }
        override func encode(to encoder: any Encoder) throws {
            try super.encode(to: encoder)
            var container = encoder.container(keyedBy: CodingKeys.self)
            try container.encode(self.lives, forKey: .lives)
        }
    }

    @Test func `superclasses`() throws {
        let dog = Dog()
        (dog.name, dog.age) = ("Bello", 5)
        #expect(try self.text([dog]) == #"[{"super":{"name":"Bello"},"age":5}]"#)
        #expect(try self.copy(dog).name == "Bello")
        #expect(try self.text(Cat()) == #"{"name":"Rex","lives":9}"#)
        #expect(try self.copy(Cat()).lives == 9)
    }

    // MARK: - Containers

    /// Runs a closure as the `encode(to:)` of a value.
    private struct Custom: Encodable {
        let body: (any Encoder) throws -> Void
        func encode(to encoder: any Encoder) throws { try self.body(encoder) }
    }

    private typealias Key = AnyCodingKey

    @Test func `nested containers can be filled in any order`() throws {
        let value = Custom { encoder in
            var outer = encoder.container(keyedBy: Key.self)
            var left = outer.nestedUnkeyedContainer(forKey: Key(stringValue: "left"))
            var right = outer.nestedUnkeyedContainer(forKey: Key(stringValue: "right"))
            for number in 0..<20 {
                try left.encode(number)
                try outer.encode(number, forKey: Key(stringValue: "n\(number)"))
                try right.encode(["\(number)"])
            }
            var inner = right.nestedContainer(keyedBy: Key.self)
            try outer.encode("end", forKey: Key(stringValue: "end"))
            try inner.encode(true, forKey: Key(stringValue: "deep"))
            #expect(left.count == 20)
            #expect(right.codingPath.map(\.stringValue).suffix(1) == ["right"])
            #expect(inner.codingPath.map(\.stringValue).suffix(2) == ["right", "Index 20"])
        }
        let left = (0..<20).map { "\($0)" }.joined(separator: ",")
        let right = (0..<20).map { #"["\#($0)"]"# }.joined(separator: ",")
        let numbers = (0..<20).map { #""n\#($0)":\#($0)"# }.joined(separator: ",")
        let expected = #"{"left":[\#(left)],"right":[\#(right),{"deep":true}],\#(numbers),"end":"end"}"#
        #expect(try self.text(value) == expected)
        #expect(try self.text([value, value]) == "[\(expected),\(expected)]")
        var encoder = MessagePackEncoder()
        encoder.sortsKeys = true
        let sorted = try JSONSerialization.jsonObject(with: Data(self.text(value, encoder).utf8)) as? NSDictionary
        #expect(sorted == (try JSONSerialization.jsonObject(with: Data(expected.utf8)) as? NSDictionary))
    }

    @Test func `a value that encodes as its only member`() throws {
        struct Inner: Codable, Equatable {
            var numbers = [1, 2]
        }
        struct Wrapper: Codable, Equatable {
            var inner = Inner()
            init() {}
            init(from decoder: any Decoder) throws {
                self.inner = try decoder.singleValueContainer().decode(Inner.self)
            }
            func encode(to encoder: any Encoder) throws {
                var container = encoder.singleValueContainer()
                try container.encode(self.inner)
            }
        }
        #expect(try self.text(["a": Wrapper()]) == #"{"a":{"numbers":[1,2]}}"#)
        #expect(try self.copy([Wrapper()]) == [Wrapper()])
    }

    @Test func `values that encode nothing are empty maps`() throws {
        #expect(try self.text([Custom { _ in }]) == "[{}]")
        let value = Custom { encoder in
            var container = encoder.unkeyedContainer()
            _ = container.superEncoder()
            _ = container.nestedUnkeyedContainer()
        }
        #expect(try self.text(value) == "[{},[]]")
    }

    @Test(arguments: [1, 20])
    func `the last of equal keys counts`(others: Int) throws {
        let value = Custom { encoder in
            var container = encoder.container(keyedBy: Key.self)
            try container.encode(1, forKey: Key(stringValue: "a long name"))
            for number in 0..<others { try container.encode(number, forKey: Key(stringValue: "n\(number)")) }
            var again = encoder.container(keyedBy: Key.self)
            try again.encode(2, forKey: Key(stringValue: "a long name"))
        }
        #expect(
            try MessagePackDecoder().decode([String: Int].self, from: MessagePackEncoder().encode(value))["a long name"]
                == 2
        )
        var encoder = MessagePackEncoder()
        encoder.sortsKeys = true
        #expect(try self.text(value, encoder).hasPrefix(#"{"a long name":2,"n0":0"#))
    }

    @Test func `nothing remains of a value that throws`() throws {
        struct Failure: Error {}
        let failing = Custom { encoder in
            var container = encoder.container(keyedBy: Key.self)
            try container.encode(1, forKey: Key(stringValue: "a"))
            var nested = container.nestedContainer(keyedBy: Key.self, forKey: Key(stringValue: "b"))
            _ = nested.nestedUnkeyedContainer(forKey: Key(stringValue: "c"))
            throw Failure()
        }
        let value = Custom { encoder in
            var container = encoder.container(keyedBy: Key.self)
            #expect(throws: Failure.self) { try container.encode(failing, forKey: Key(stringValue: "x")) }
            try container.encode(2, forKey: Key(stringValue: "y"))
        }
        #expect(try self.text(value) == #"{"y":2}"#)
        #expect(throws: Failure.self) { try MessagePackEncoder().encode(failing) }
    }

    @Test func `wrong use of containers is an error`() throws {
        let kinds = Custom { encoder in
            _ = encoder.unkeyedContainer()
            _ = encoder.container(keyedBy: Key.self)
        }
        let twice = Custom { encoder in
            var container = encoder.singleValueContainer()
            try container.encode(1)
            try container.encode(2)
        }
        for value in [kinds, twice] {
            #expect(throws: EncodingError.self) { try MessagePackEncoder().encode(value) }
            #expect(throws: EncodingError.self) { try MessagePackEncoder().encode([["a": value]]) }
        }
        var kept: (any UnkeyedEncodingContainer)?
        _ = try MessagePackEncoder().encode(Custom { kept = $0.unkeyedContainer() })
        #expect(throws: EncodingError.self) { try kept?.encode(1) }
    }

    @Test func `nobody holds the encoder's memory after an error`() throws {
        final class Token: Sendable {}
        struct Failure: Error {}
        let key = try #require(CodingUserInfoKey(rawValue: "token"))
        weak var token: Token?
        do {
            let strong = Token()
            token = strong
            var encoder = MessagePackEncoder()
            encoder.userInfo[key] = strong
            let value = Custom { encoder in
                var outer = encoder.unkeyedContainer()
                var inner = outer.nestedUnkeyedContainer()
                var innermost = inner.nestedUnkeyedContainer()
                try innermost.encode(1)
                #expect(encoder.userInfo[key] is Token)
                throw Failure()
            }
            #expect(throws: Failure.self) { try encoder.encode(value) }
            #expect(throws: Failure.self) { try encoder.encode([value]) }
        }
        #expect(token == nil)
    }

    @Test func `a decoder can be kept`() throws {
        struct Later: Decodable {
            let decoder: any Decoder
            init(from decoder: any Decoder) throws { self.decoder = decoder }
        }
        let later = try MessagePackDecoder().decode([Later].self, from: MessagePackEncoder().encode(["one", "two"]))
        #expect(try later.map { try String(from: $0.decoder) } == ["one", "two"])
    }

    // MARK: - Equal bytes

    @Test func `equal values have equal bytes if keys are sorted`() throws {
        var encoder = MessagePackEncoder()
        encoder.sortsKeys = true
        var numbers = SeededNumbers(state: 7)
        let entries = (0..<200).map { ("a common prefix \($0 % 50) \($0)", [$0: "\($0)"]) }
        let expected = try encoder.encode(Dictionary(uniqueKeysWithValues: entries))
        for _ in 0..<20 {
            var dictionary: [String: [Int: String]] = [:]
            for (key, value) in entries.shuffled(using: &numbers) { dictionary[key] = value }
            #expect(try encoder.encode(dictionary) == expected)
        }
        #expect(try self.text(["b": 1, "a": 2, "": 3, "aa": 4], encoder) == #"{"":3,"a":2,"aa":4,"b":1}"#)
        encoder.usesIntegerKeys = true
        #expect(try self.text([10: 1, -1: 2, 9: 3], encoder) == #"{"-1":2,"9":3,"10":1}"#)
    }
}
