// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTesting
import Testing

@Suite("Encoded entries")
struct EnvelopeTests {
    private static func envelope(_ generator: inout SeededGenerator) -> Envelope {
        var envelope = Envelope(codec: .random(in: 1...255, using: &generator))
        envelope.isNotFound = Bool.random(using: &generator)
        envelope.generation = .random(in: 0...UInt64.max, using: &generator)
        envelope.freshFor = .random(in: 0...1 << 40, using: &generator)
        envelope.revalidateFor = Bool.random(using: &generator) ? .max : envelope.freshFor + 7
        envelope.keptFor = envelope.revalidateFor
        envelope.loadTime = .random(in: 0...1 << 40, using: &generator)
        envelope.entityTag = Bool.random(using: &generator) ? nil : "\"ü-\(envelope.generation)\""
        envelope.writer = Bool.random(using: &generator) ? "" : "shöp[\(envelope.loadTime)]@host"
        envelope.tags = (0..<Int.random(in: 0...32, using: &generator)).map { "tag \($0)" }
        let count = Int.random(in: 0...300, using: &generator)
        envelope.payload = (0..<count).map { _ in .random(in: 0...255, using: &generator) }[...]
        guard Bool.random(using: &generator) else { return envelope }
        envelope.form = PackedForm(
            schema: .random(in: 0...UInt32.max, using: &generator),
            compression: .random(in: 0...255, using: &generator),
            decodedSize: .random(in: 0...1 << 20, using: &generator),
            keyID: Bool.random(using: &generator) ? nil : .random(in: 0...UInt32.max, using: &generator)
        )
        return envelope
    }

    @Test("are decoded as they were encoded")
    func roundTrip() throws {
        var generator = SeededGenerator(seed: 1)
        for number in 0..<500 {
            let envelope = Self.envelope(&generator)
            let bytes = envelope.encoded(for: "k\(number)", in: "n")
            #expect(try Envelope(bytes, for: "k\(number)", in: "n", limit: 1 << 20) == envelope)
        }
    }

    @Test("with missing, additional or changed bytes or bits are rejected")
    func damage() throws {
        var generator = SeededGenerator(seed: 2)
        let bytes = Self.envelope(&generator).encoded(for: "key", in: "n")
        for bit in 0..<bytes.count * 8 {
            var broken = bytes
            broken[bit / 8] ^= 1 << UInt8(bit % 8)
            #expect(throws: Envelope.Fault.self) { try Envelope(broken, for: "key", in: "n", limit: 1 << 20) }
        }
        for length in 0..<bytes.count {
            #expect(throws: Envelope.Fault.self) {
                try Envelope(Array(bytes.prefix(length)), for: "key", in: "n", limit: 1 << 20)
            }
        }
        #expect(throws: Envelope.Fault.damaged) { try Envelope(bytes + [0], for: "key", in: "n", limit: 1 << 20) }
    }

    @Test("of another key or cache are rejected, also when the concatenated names are equal")
    func otherKey() throws {
        let bytes = Envelope(codec: 1).encoded(for: "ab", in: "c")
        for (key, namespace) in [("ac", "c"), ("ab", "d"), ("b", "ca"), ("", "cab")] {
            #expect(throws: Envelope.Fault.damaged) { try Envelope(bytes, for: key, in: namespace, limit: 100) }
        }
    }

    @Test("with a payload above the limit are rejected before it is decoded")
    func limit() throws {
        var envelope = Envelope(codec: 1)
        envelope.payload = Array(repeating: 0x5B, count: 1001)[...]
        let bytes = envelope.encoded(for: "k", in: "n")
        #expect(throws: Envelope.Fault.tooLarge) { try Envelope(bytes, for: "k", in: "n", limit: 1000) }
        #expect(try Envelope(bytes, for: "k", in: "n", limit: 1001).payload.count == 1001)
    }

    @Test("of another format are reported as foreign")
    func foreign() throws {
        for text in ["", "HF", "{\"a\":1}", "HFE\u{1}", "HFE\u{4}", "\u{0}\u{0}\u{0}\u{0}"] {
            #expect(throws: Envelope.Fault.foreign) {
                try Envelope(Array(text.utf8), for: "k", in: "n", limit: 100)
            }
        }
    }

    @Test("have the released format unless they are packed")
    func versions() throws {
        var envelope = Envelope(codec: 1)
        envelope.payload = [0x37]
        #expect(envelope.encoded(for: "k", in: "n").starts(with: [0x48, 0x46, 0x45, 2, 1, 0]))
        envelope.form = PackedForm(schema: 1, decodedSize: 1)
        let packed = envelope.encoded(for: "k", in: "n")
        #expect(packed.starts(with: [0x48, 0x46, 0x45, 3, 1, 0]))
        #expect(Envelope.generation(of: packed) == 0)
    }

    @Test("are decoded from any bytes without a crash")
    func fuzz() {
        var generator = SeededGenerator(seed: 3)
        for _ in 0..<20_000 {
            var bytes = (0..<Int.random(in: 0...120, using: &generator)).map { _ in
                UInt8.random(in: 0...255, using: &generator)
            }
            if bytes.count > 4 { bytes.replaceSubrange(0..<4, with: [0x48, 0x46, 0x45, 1]) }
            #expect(throws: Envelope.Fault.self) { try Envelope(bytes, for: "k", in: "n", limit: 100) }
        }
    }

    private struct Product: Codable, Sendable, Hashable {
        var name: String
        var price: Int?
    }

    @Test("JSON values are decoded as they were encoded, and other bytes are an error")
    func json() throws {
        let codec = JSONCacheCodec<Product>()
        let product = Product(name: "ü/\"\u{1F600}", price: nil)
        #expect(try codec.decode(try codec.encode(product)[...]) == product)
        #expect(try JSONCacheCodec<Int>().decode(try JSONCacheCodec<Int>().encode(7)[...]) == 7)
        for text in ["", "{", "[]", "{\"name\":1}", "null"] {
            #expect(throws: (any Error).self) { try codec.decode(Array(text.utf8)[...]) }
        }
    }
}
