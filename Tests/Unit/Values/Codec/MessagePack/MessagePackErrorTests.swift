// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@testable import HoldfastCodec

/// What is refused, where, and with which words.
@Suite struct MessagePackErrorTests {
    private struct Order: Codable {
        struct Item: Codable {
            var count: UInt8
            var name: String
        }
        var items: [Item]
    }

    /// The path and the reason of a `DecodingError`.
    private func refusal<Value: Decodable>(
        _ type: Value.Type,
        _ bytes: [UInt8],
        _ decoder: MessagePackDecoder = MessagePackDecoder()
    ) -> String {
        do {
            return "decoded \(try decoder.decode(type, from: bytes))"
        } catch let error as DecodingError {
            let (context, missing): (DecodingError.Context, String?) =
                switch error {
                case .keyNotFound(let key, let context): (context, key.stringValue)
                case .typeMismatch(_, let context), .valueNotFound(_, let context), .dataCorrupted(let context):
                    (context, nil)
                @unknown default: (DecodingError.Context(codingPath: [], debugDescription: ""), nil)
                }
            #expect(missing == nil || context.debugDescription.contains("\"\(missing ?? "")\""))
            return context.codingPath.map(\.stringValue).joined(separator: ".") + ": " + context.debugDescription
        } catch {
            return "\(error)"
        }
    }

    private func encoded(_ value: some Encodable) throws -> [UInt8] { try MessagePackEncoder().encode(value) }

    @Test func `errors have a path and a reason`() throws {
        let wrong = try self.encoded(["items": [["count": 1], ["count": 300]]])
        #expect(self.refusal(Order.self, wrong) == #"items.Index 0: The map has no key "name"."#)
        let large = try self.encoded(["items": [["count": 300]]])
        #expect(
            self.refusal(Order.self, large) == "items.Index 0.count: The number does not fit into UInt8, at byte 15."
        )
        let text = try self.encoded(["items": [["count": "x"]]])
        #expect(self.refusal(Order.self, text) == "items.Index 0.count: Expected an integer, but found text.")
        let null = try self.encoded(["items": [["count": Int?.none]]])
        #expect(self.refusal(Order.self, null) == "items.Index 0.count: Expected an integer, but found nil.")
        #expect(self.refusal(Order.self, [0x90]) == ": Expected a map, but found an array.")
        #expect(self.refusal([Int].self, [0x80]) == ": Expected an array, but found a map.")
        #expect(
            self.refusal([String].self, [0x92, 0xa1, 0x61, 0xa1, 0xff])
                == "Index 1: The string is not valid UTF-8, at byte 3."
        )
        #expect(self.refusal(Date.self, [0xd4, 1, 0]) == ": Expected a timestamp, but found an extension.")
        #expect(self.refusal(Decimal.self, [0xa3, 0x31, 0x2d, 0x32]) == ": The value is no decimal number, at byte 0.")
    }

    @Test func `damaged documents`() throws {
        #expect(self.refusal(Int.self, []) == ": A value is missing, at byte 0.")
        #expect(self.refusal(Int.self, [1, 2]) == ": There are more bytes after the end of the value, at byte 1.")
        #expect(self.refusal(Int.self, [0xc1]) == ": The byte c1 is no value, at byte 0.")
        let document = try self.encoded(["items": [["name": "abc"]]])
        #expect(
            self.refusal(Order.self, document.dropLast())
                == "items.Index 0.name: The document ends inside of the value, at byte 14."
        )
        for count in 0..<document.count {
            let text = self.refusal(MessagePackValue.self, Array(document.prefix(count)))
            #expect(text.contains("The document ends") || text.contains("A value is missing"))
        }
    }

    @Test(arguments: [
        [0xdd, 0xff, 0xff, 0xff, 0xff], [0xdf, 0xff, 0xff, 0xff, 0xff], [0xc6, 0xff, 0xff, 0xff, 0xff],
        [0xdb, 0xff, 0xff, 0xff, 0xff], [0xc9, 0xff, 0xff, 0xff, 0xff, 1], [0xdd, 0, 0, 0, 3, 1, 1],
    ])
    func `announced sizes are not believed`(document: [UInt8]) {
        #expect(self.refusal(MessagePackValue.self, document).contains("The document ends inside of the value"))
        #expect(self.refusal([Int].self, document).contains("The document ends inside of the value"))
    }

    @Test(arguments: [0, 30])
    func `a key must not occur twice`(others: Int) throws {
        var document: [UInt8] = [0xde, 0, UInt8(others + 2), 0xa1, 0x61, 1]
        for number in 0..<others { document += try self.encoded("n\(number)") + [0] }
        document += [0xd9, 1, 0x61, 2]
        #expect(self.refusal([String: Int].self, document).contains(#": The map has the key "a" twice, at byte "#))
    }

    @Test func `nesting has a limit`() throws {
        let deepest = [UInt8](repeating: 0x91, count: 127) + [0x90]
        #expect(try MessagePackDecoder().decode(MessagePackValue.self, from: deepest).description.count == 256)
        let reason = self.refusal(MessagePackValue.self, [0x91] + deepest)
        #expect(reason.hasSuffix(": The value is nested more than 128 levels deep, at byte 128."))
        var decoder = MessagePackDecoder()
        decoder.maximumDepth = 1
        #expect(self.refusal([[Int]].self, [0x91, 0x90], decoder).hasPrefix("Index 0: "))
    }

    @Test func `what is encoded is not nested more deeply than the limit`() throws {
        final class Endless: Encodable {
            func encode(to encoder: any Encoder) throws {
                var container = encoder.unkeyedContainer()
                try container.encode(self)
            }
        }
        final class EndlessContainers: Encodable {
            func encode(to encoder: any Encoder) throws {
                var container = encoder.unkeyedContainer()
                for _ in 0..<100_000 { container = container.nestedUnkeyedContainer() }
            }
        }
        #expect(throws: EncodingError.self) { try MessagePackEncoder().encode(Endless()) }
        #expect(throws: EncodingError.self) { try MessagePackEncoder().encode(EndlessContainers()) }
        struct Deep: Encodable {
            let levels: Int
            func encode(to encoder: any Encoder) throws {
                var container = encoder.unkeyedContainer()
                if self.levels == 2 {
                    try container.encode([1])
                } else {
                    try container.encode(Deep(levels: self.levels - 1))
                }
            }
        }
        _ = try MessagePackDecoder().decode(MessagePackValue.self, from: MessagePackEncoder().encode(Deep(levels: 128)))
        #expect(throws: EncodingError.self) { try MessagePackEncoder().encode(Deep(levels: 129)) }
    }

    @Test func `errors of the encoder have a path`() throws {
        let value = ["a": [["b": Date.distantPast], ["b": Date(timeIntervalSinceReferenceDate: .nan)]]]
        #expect {
            try MessagePackEncoder().encode(value)
        } throws: { error in
            guard case EncodingError.invalidValue(_, let context) = error else { return false }
            return context.codingPath.map(\.stringValue) == ["a", "Index 1", "b"]
        }
    }

    @Test func `text is accepted as bytes by option`() throws {
        let document = try self.encoded("old")
        #expect(self.refusal(Data.self, document) == ": Expected binary data, but found text.")
        var decoder = MessagePackDecoder()
        decoder.acceptsTextAsBytes = true
        #expect(try decoder.decode(Data.self, from: document) == Data("old".utf8))
        #expect(try decoder.decode([UInt8].self, from: document) == Array("old".utf8))
        #expect(try decoder.decode([UInt8].self, from: [0x92, 1, 2]) == [1, 2])
        #expect(try decoder.decode(Data.self, from: [0x92, 1, 2]) == Data([1, 2]))
    }

    @Test func `slices are read from their start`() throws {
        let bytes: [UInt8] = [0xff, 0x92, 1, 2, 0xff]
        #expect(try MessagePackDecoder().decode([Int].self, from: bytes[1..<4]) == [1, 2])
    }

    @Test func `keys are found in any order and number`() throws {
        struct Late: Decodable {
            var first: Int
            var last: Int
            var none: Int?
        }
        for others in [0, 100] {
            var entries = Dictionary(uniqueKeysWithValues: (0..<others).map { ("another key \($0)", $0) })
            (entries["last"], entries["first"]) = (2, 1)
            let late = try MessagePackDecoder().decode(Late.self, from: MessagePackEncoder().encode(entries))
            #expect((late.first, late.last, late.none) == (1, 2, nil))
        }
    }
}
