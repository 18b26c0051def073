// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@testable import HoldfastCodec

@Suite("Pickles of Swift types")
struct PickleCodableTests {
    private enum Kind: String, Codable { case small, large }

    private struct Item: Codable, Equatable {
        var name: String
        var kind = Kind.small
        var count: UInt64 = .max
        var ratio: Float = 0.5
        var parent: String?
        var tags: [String]? = ["a"]
        var made = Date(timeIntervalSince1970: 1_709_209_845.125)
        var id = UUID()
        var price = Decimal(string: "12.50")
        var data = Data([0, 255])
        var page = URL(string: "https://example.org/a?b")
        var lifetime = Duration.milliseconds(-1500)
        var numbers = [3: "c", 1: "a"]
        var names = ["1": [1.5], "0": []]
        var raw: PythonValue = .tuple([1, nil])
    }

    @Test("a structure survives", arguments: [PickleProtocol.two, .four])
    func structures(_ version: PickleProtocol) throws {
        let items = [Item(name: "x"), Item(name: "y", kind: .large, parent: "x")]
        let pickle = try PickleEncoder(version: version).encode(items)
        #expect(try PickleDecoder().decode([Item].self, from: pickle) == items)
    }

    @Test("each type has its counterpart in Python")
    func counterparts() throws {
        let item = Item(name: "x")
        let value = try PickleEncoder().pythonValue(of: item)
        #expect(value["parent"]?.isNone == true)
        #expect(value["kind"] == "small")
        #expect(value["count"]?.description == "18446744073709551615")
        #expect(value["made"]?.description == #"datetime("2024-02-29T12:30:45.125000+00:00")"#)
        #expect(value["id"] == .uuid(item.id))
        #expect(value["price"]?.description == #"Decimal("12.5")"#)
        #expect(value["data"] == .bytes([0, 255]))
        #expect(value["page"] == "https://example.org/a?b")
        #expect(
            value["lifetime"]
                == PythonTimeDelta(days: -1, seconds: 86_398, microseconds: 500_000).map(PythonValue.timedelta)
        )
        #expect(value["numbers"]?.dictionary?.pairs.map(\.key) == [1, 3])
        #expect(value["names"]?.dictionary?.pairs.map(\.key) == ["0", "1"])
        #expect(value["raw"] == .tuple([1, nil]))
    }

    @Test("values without a structure")
    func fragments() throws {
        #expect(try PickleEncoder().pythonValue(of: [1, nil, 3]) == [1, nil, 3])
        #expect(try PickleEncoder().pythonValue(of: Int?.none) == .none)
        #expect(try PickleDecoder().decode([Int?].self, from: [1, nil, 3]) == [1, nil, 3])
        #expect(try PickleDecoder().decode(Int?.self, from: PythonValue.none) == nil)
        #expect(try PickleDecoder().decode(Set<Int>.self, from: .frozenset([1, 2])) == [1, 2])
        #expect(try PickleDecoder().decode([Double].self, from: .tuple([1, 2.5])) == [1, 2.5])
        #expect(try PickleDecoder().decode([String: Int].self, from: PythonValue.dictionary([:])) == [:])
    }

    @Test("equal dictionaries have equal bytes")
    func sortedKeys() throws {
        let pairs = (0..<100).map { ("\($0)", $0) }
        let (one, other) = (Dictionary(uniqueKeysWithValues: pairs), Dictionary(uniqueKeysWithValues: pairs.reversed()))
        #expect(try PickleEncoder().encode(one) == PickleEncoder().encode(other))
        #expect(try PickleDecoder().decode([String: Int].self, from: PickleEncoder().encode(one)) == one)
    }

    @Test("a datetime without time zone needs an offset")
    func naiveDates() throws {
        let value = try #require(GoldenPickle.datetime(offset: nil))
        var decoder = PickleDecoder()
        #expect(throws: DecodingError.self) { try decoder.decode(Date.self, from: value) }
        decoder.naiveOffset = PythonTimeDelta(seconds: 3600)
        let date = try decoder.decode(Date.self, from: value)
        #expect(abs(date.timeIntervalSince1970 - 1_709_206_245.123456) < 0.000_001)
    }

    private final class Child: Parent {
        let name: String

        init(name: String) {
            self.name = name
            super.init(number: 1)
        }

        required init(from decoder: any Decoder) throws {
            self.name = try decoder.container(keyedBy: Keys.self).decode(String.self, forKey: .name)
            try super.init(from: try decoder.container(keyedBy: Keys.self).superDecoder())
        }

        override func encode(to encoder: any Encoder) throws {
            var container = encoder.container(keyedBy: Keys.self)
            try container.encode(self.name, forKey: .name)
            try super.encode(to: container.superEncoder())
            var list = container.nestedUnkeyedContainer(forKey: .list)
            try list.encode(1)
            var inner = list.nestedContainer(keyedBy: Keys.self)
            try inner.encodeNil(forKey: .name)
        }

        private enum Keys: String, CodingKey { case name, list }
    }

    private class Parent: Codable {
        let number: Int

        init(number: Int) { self.number = number }
    }

    @Test("superclasses and nested containers")
    func classes() throws {
        let value = try PickleEncoder().pythonValue(of: Child(name: "a"))
        #expect(value == ["name": "a", "super": ["number": 1], "list": [1, ["name": nil]]])
        let child = try PickleDecoder().decode(Child.self, from: value)
        #expect((child.name, child.number) == ("a", 1))
    }

    // MARK: - Errors

    private func path(of error: any Error) -> String {
        let keys =
            switch error {
            case DecodingError.typeMismatch(_, let context), DecodingError.valueNotFound(_, let context),
                DecodingError.keyNotFound(_, let context), DecodingError.dataCorrupted(let context):
                context.codingPath
            case EncodingError.invalidValue(_, let context): context.codingPath
            default: [any CodingKey]()
            }
        return keys.map(\.stringValue).joined(separator: ".")
    }

    @Test("errors have the path and both types")
    func decodingErrors() throws {
        struct Outer: Decodable { let items: [[String: Int8]] }
        let decoder = PickleDecoder()
        let wrong = try #require(throws: DecodingError.self) {
            try decoder.decode(Outer.self, from: ["items": [["a": 1], ["b": 300]]])
        }
        #expect(self.path(of: wrong) == "items.1.b")
        #expect("\(wrong)".contains("Int8 expected, not int 300"))
        #expect(throws: DecodingError.self) { try decoder.decode(Outer.self, from: ["item": []]) }
        #expect(throws: DecodingError.self) { try decoder.decode([String: Int].self, from: [1: 2]) }
        #expect(throws: DecodingError.self) { try decoder.decode([Int: Int].self, from: ["1": 2]) }
        #expect(throws: DecodingError.self) { try decoder.decode(String.self, from: PythonValue.none) }
        let refused = try #require(throws: DecodingError.self) {
            try decoder.decode(Int.self, from: Array("cos\nsystem\n.".utf8))
        }
        guard case .dataCorrupted(let context) = refused else { throw refused }
        #expect((context.underlyingError as? PickleError)?.code == .unsupportedName)
    }

    private struct Chain: Encodable {
        final class Next: Encodable, Sendable {
            let chain: Chain?
            init(chain: Chain?) { self.chain = chain }
        }

        let next: Next
    }

    private struct Contradiction: Encodable {
        func encode(to encoder: any Encoder) throws {
            var list = encoder.unkeyedContainer()
            try list.encode(1)
            var single = encoder.singleValueContainer()
            try single.encode(2)
        }
    }

    @Test("what Python does not have is an error with its path")
    func encodingErrors() throws {
        let late = try #require(throws: EncodingError.self) {
            try PickleEncoder().encode([["at": Date.distantFuture * 1000]])
        }
        #expect(self.path(of: late) == "0.at")
        let notANumber = Date(timeIntervalSince1970: .nan)
        #expect(throws: EncodingError.self) { try PickleEncoder().encode(notANumber) }
        let chain = (0..<500).reduce(Chain(next: .init(chain: nil))) { chain, _ in Chain(next: .init(chain: chain)) }
        #expect(throws: EncodingError.self) { try PickleEncoder().encode(chain) }
        #expect(throws: EncodingError.self) { try PickleEncoder().encode(Contradiction()) }
    }

    @Test("Python's values are also JSON")
    func json() throws {
        let value: PythonValue = ["a": [1, 2.5, nil, true], "b": .tuple([["c": "d"]])]
        let data = try JSONEncoder().encode(value)
        #expect(
            try JSONDecoder().decode(PythonValue.self, from: data) == ["a": [1, 2.5, nil, true], "b": [["c": "d"]]]
        )
        let time = try #require(GoldenPickle.datetime(offset: .zero))
        #expect(try JSONEncoder().encode([time]) == Data(#"["2024-02-29T12:30:45.123456+00:00"]"#.utf8))
    }
}

extension Date {
    fileprivate static func * (date: Date, factor: Double) -> Date {
        Date(timeIntervalSince1970: date.timeIntervalSince1970 * factor)
    }
}
