// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCore
import HoldfastSystem
import HoldfastTesting
import Testing

/// Earlier versions, which run beside this one, read and write the same entries with Foundation.
@Suite("JSON coding agrees with Foundation")
struct JSONCodingTests {
    private enum Shape: Codable, Equatable {
        case point
        case circle(radius: Double)
        indirect case pair(Shape, Shape?)
    }

    private struct Record: Codable, Equatable {
        var text: String
        var number: Int
        var price: Double
        var ratio: Float
        var small: Int8
        var large: UInt64
        var huge: Int128
        var isSet: Bool
        var note: String?
        var date: Date
        var data: Data
        var url: URL
        var id: UUID
        var amount: Decimal
        var holes: [Int?]
        var byName: [String: Double]
        var byNumber: [Int: String]
        var shape: Shape

        init(using generator: inout SeededGenerator) throws {
            func text() -> String {
                let letters = ["a", "B", " ", "!", "/", "é", "e\u{301}", "😀", "\u{7F}", "null"]
                return (0..<Int.random(in: 0...20, using: &generator)).map { _ in
                    letters.randomElement(using: &generator) ?? ""
                }
                .joined()
            }
            func double() -> Double {
                let any = Double(bitPattern: generator.next())
                let short = Double(Int.random(in: -999_999_999...999_999_999, using: &generator))
                return [any.isFinite ? any : -0.0, short, short / 100, short / 1e9].randomElement(using: &generator)
                    ?? 0
            }
            self.text = text() + "\"\\\n\t\u{0}\u{1F}"
            self.number = Int(truncatingIfNeeded: generator.next()) >> Int.random(in: 0...63, using: &generator)
            self.price = double()
            self.ratio = .random(in: -1e6...1e6, using: &generator)
            self.small = .random(in: .min ... .max, using: &generator)
            self.large = generator.next()
            self.huge = .random(in: .min ... .max, using: &generator)
            self.isSet = .random(using: &generator)
            self.note = self.isSet ? text() : nil
            self.date = Date(timeIntervalSinceReferenceDate: double())
            self.data = Data(text().utf8)
            self.url = try #require(URL(string: "https://shop.example/a%20b?c=\(self.small)"))
            self.id = try #require(UUID(uuidString: "0B5E7C1A-4D2F-4A9B-8C3E-7F6D5A4B3C2D"))
            self.amount = Decimal(self.number) / 1000
            self.holes = [nil, .min, .max, 0, self.number]
            self.byName = Dictionary((0..<Int.random(in: 0...60, using: &generator)).map { _ in (text(), double()) }) {
                $1
            }
            self.byNumber = [self.number / 2: text(), .max: text()]
            self.shape = self.isSet ? .pair(.circle(radius: double()), nil) : .point
        }
    }

    private func foundation(_ value: some Encodable) throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return String(decoding: try encoder.encode(value), as: UTF8.self)
    }

    private func own(_ value: some Encodable) throws -> String {
        String(decoding: try JSONEncoding().bytes(of: value), as: UTF8.self)
    }

    @Test func `random values have the same bytes, and are read back`() throws {
        var generator = SeededGenerator(seed: 145)
        for _ in 0..<300 {
            let record = try Record(using: &generator)
            let json = try self.foundation(record)
            #expect(Array(try self.own(record).utf8) == Array(json.utf8))
            #expect(try JSONDecoding.decode(Record.self, from: ArraySlice(json.utf8)) == record)
        }
    }

    @Test func `each control character is read by the other side`() throws {
        let text = String(decoding: 0...127, as: UTF8.self)
        #expect(try JSONDecoder().decode(String.self, from: Data(self.own(text).utf8)) == text)
        #expect(try JSONDecoding.decode(String.self, from: ArraySlice(self.foundation(text).utf8)) == text)
    }

    /// Uses the containers in ways that synthesised code does not.
    private struct ByHand: Encodable {
        enum Key: CodingKey { case twice, merged, list, failed, nothing }

        func encode(to encoder: any Encoder) throws {
            var object = encoder.container(keyedBy: Key.self)
            var list = object.nestedUnkeyedContainer(forKey: .list)
            var first = list.nestedContainer(keyedBy: Key.self)
            try object.encode(1, forKey: .twice)
            try object.encode(["a": 1], forKey: .merged)
            try? object.encode([1, Double.nan], forKey: .failed)
            try object.encode(Nothing(), forKey: .nothing)
            try list.encode(list.count)
            try first.encodeNil(forKey: .nothing)
            try "base".encode(to: object.superEncoder())
            var again = encoder.container(keyedBy: Key.self)
            try again.encode(2, forKey: .twice)
            for key in [Key.list, .twice] {
                var merged = again.nestedContainer(keyedBy: Key.self, forKey: .merged)
                try merged.encode(true, forKey: key)
            }
        }
    }

    private struct Nothing: Encodable {
        func encode(to encoder: any Encoder) {}
    }

    @Test func `containers can be used in any order, and again`() throws {
        // Foundation differs in one member: it gives `nothing` what is left of the value that failed.
        let expected = """
            {"list":[{"nothing":null},1],"merged":{"a":1,"list":true,"twice":true},\
            "nothing":{},"super":"base","twice":2}
            """
        #expect(try self.own(ByHand()) == expected)
        #expect(throws: EncodingError.self) { try self.own(Nothing()) }
        #expect(throws: EncodingError.self) { try self.own([Double.infinity]) }
    }

    /// Encodes a substitute if its numbers are no JSON.
    private struct Fallback: Encodable {
        func encode(to encoder: any Encoder) throws {
            var container = encoder.singleValueContainer()
            do { try container.encode([1, Double.nan]) } catch { try container.encode([7]) }
        }
    }

    @Test func `nothing of a value that failed is left in its substitute`() throws {
        #expect(try self.own(Fallback()) == "[7]")
    }

    private struct Cafe: Decodable {
        enum CodingKeys: String, CodingKey { case name = "caf\u{E9}" }

        let name: Int?
    }

    @Test func `names and numbers of other programs are read as Foundation reads them`() throws {
        #expect(try JSONDecoding.decode(Cafe.self, from: ArraySlice("{\"cafe\u{301}\":1}".utf8)).name == 1)
        #expect(try JSONDecoding.decode(Shape.self, from: ArraySlice(#"{"point":{},"point":{}}"#.utf8)) == .point)
        #expect(try JSONDecoding.decode([Int].self, from: ArraySlice("\u{FEFF}[1]".utf8)) == [1])
        #expect(try JSONDecoding.decode([Double].self, from: ArraySlice("[0e-999,-0.0,0E5]".utf8)) == [0, 0, 0])
        #expect(throws: DecodingError.self) { try JSONDecoding.decode(Float.self, from: ArraySlice("1e-46".utf8)) }
    }

    private struct Position: Decodable {
        let index: Int?

        init(from decoder: any Decoder) { self.index = decoder.codingPath.last?.intValue }
    }

    /// A walk through the array for each element would not end in time.
    @Test(.timeLimit(.minutes(5))) func `each element of a large array can ask for its path`() throws {
        let json = "[" + Array(repeating: "[0]", count: 100_000).joined(separator: ",") + "]"
        let positions = try JSONDecoding.decode([Position].self, from: ArraySlice(json.utf8))
        #expect(positions.map(\.index).elementsEqual((0..<100_000).map(Optional.some)))
    }

    private struct Nest: Codable {
        var inner: [Nest]
    }

    @Test func `a value that Foundation could not read for its depth is refused`() throws {
        var nest = Nest(inner: [])
        for _ in 1..<256 { nest = Nest(inner: [nest]) }
        _ = try JSONDecoder().decode(Nest.self, from: Data(self.own(nest).utf8))
        #expect(throws: EncodingError.self) { try self.own([nest]) }
    }

    private struct Item: Decodable, Equatable {
        var a: Int8
        var b: [Double]?
    }

    @Test(arguments: [
        #"{"a":1.0,"b":[1e2,-0.0,0.1,123456789012345]}"#, #"{"a":1e2,"b":null}"#, #"{"a":-0}"#,
        #" {"\u0061" : 1, "c":{"a":2}} "#,
        #"{"a":1,"a":2}"#, #"{"a":128}"#, #"{"a":1.5}"#, #"{"a":"1"}"#, #"{"a":null}"#, #"{"b":[]}"#,
        #"{"a":1,"b":[1,"x"]}"#,
        #"{"a":1,"b":[1e999]}"#, #"{"a":1,"b":{}}"#, "[]", "null", "", #"{"a":1} 2"#,
    ])
    func `other documents give the same value, or the same kind of error`(json: String) {
        func outcome(_ decode: () throws -> Item) -> String {
            do { return "\(try decode())" } catch DecodingError.keyNotFound(let key, _) {
                return "no \(key.stringValue)"
            } catch DecodingError.typeMismatch(_, let context), DecodingError.valueNotFound(_, let context) {
                return "mismatch at \(context.codingPath.map(\.stringValue))"
            } catch {
                return error is DecodingError ? "corrupted" : "\(error)"
            }
        }
        let expected = outcome { try JSONDecoder().decode(Item.self, from: Data(json.utf8)) }
        #expect(outcome { try JSONDecoding.decode(Item.self, from: ArraySlice(json.utf8)) } == expected)
    }

    private struct Lazy: Decodable {
        let decoder: any Decoder

        init(from decoder: any Decoder) { self.decoder = decoder }
    }

    @Test func `a value can keep its decoder`() throws {
        let lazy = try JSONDecoding.decode([Lazy].self, from: ArraySlice(#"["a\n", 2]"#.utf8))
        #expect(try String(from: lazy[0].decoder) == "a\n" && Int(from: lazy[1].decoder) == 2)
        #expect(lazy[1].decoder.codingPath.map(\.intValue) == [1])
    }
}
