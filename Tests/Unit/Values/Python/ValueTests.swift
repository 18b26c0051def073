// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCodec
import HoldfastCompression
import HoldfastTestSupport
import HoldfastTesting
import Testing

@testable import HoldfastPython

@Suite("Plain values for Python")
struct ValueTests {
    private struct Product: Codable, Sendable, Hashable {
        var name: String
        var made: Date
        var price: Decimal
    }

    private static let partners: [PythonPartner] = [
        .django(), .djangoRedis(), .flaskCaching(), .cachelib(), .dogpile, .aiocache(), .cashews(),
        .cashews(secret: "canary"),
    ]

    private func stored<Value: Codable & Sendable>(_ value: Value, by partner: PythonPartner) throws -> [UInt8] {
        let bytes = try (partner.codec() as PythonCacheCodec<Value>).encode(value)
        return ValueSeal(rule: partner.values).close(bytes[...], key: "k").bytes
    }

    private func text<Value: Codable & Sendable>(_ value: Value, by partner: PythonPartner) throws -> String {
        String(decoding: try self.stored(value, by: partner), as: UTF8.self)
    }

    @Test func `integers are decimal text where the library expects it`() throws {
        for partner in [PythonPartner.django(), .djangoRedis(), .flaskCaching(), .cachelib(), .aiocache()] {
            #expect(try self.text(-53, by: partner) == "-53")
        }
        #expect(try self.text(53, by: .cashews(secret: "canary")) == "53")
        #expect(try self.stored(-53, by: .cashews()).first == 0x80)
        #expect(try self.stored(53, by: .dogpile).first == 0x80)
        // 48 to 57 are one byte in MessagePack, and that byte is a digit.
        var partner = PythonPartner.djangoRedis()
        partner.values.format = .messagePack
        for number in [0, 5, 47, 48, 53, 57, 58, -1, .min, .max] {
            #expect(try self.text(number, by: partner) == "\(number)")
        }
        #expect(try self.stored(true, by: partner) == [0xC3])
        #expect(try self.stored(Data([5]), by: partner) == [0xC4, 1, 5])
        let large = PythonValue(UInt64.max)
        #expect(try self.text(large, by: partner) == "18446744073709551615")
        for partner in [partner, .aiocache()] {
            let codec: PythonCacheCodec<PythonValue> = partner.codec()
            #expect(try codec.decode(Array("18446744073709551615".utf8)[...]) == large)
        }
    }

    @Test func `pickles and bytes carry the mark of the library`() throws {
        #expect(try self.stored(true, by: .django()) == [0x80, 4, 0x88, 0x2E])
        #expect(try self.stored(true, by: .cachelib()) == Array("!".utf8) + [0x80, 4, 0x88, 0x2E])
        #expect(try self.text(Data("x".utf8), by: .cashews()) == "bytes:x")
        // cachelib returns what is neither a pickle nor an integer as bytes.
        let codec: PythonCacheCodec<Data> = PythonPartner.cachelib().codec()
        #expect(try codec.decode(Array("x".utf8)[...]) == Data("x".utf8))
        #expect(try self.text(["a": true], by: .aiocache()) == #"{"a":true}"#)
    }

    @Test func `values of every partner survive the way there and back`() throws {
        let product = Product(name: "Ä", made: Date(timeIntervalSince1970: 1_770_000_000.25), price: 12.5)
        for partner in Self.partners {
            for compression in [nil, .zlib()] as [ZlibCompression?] {
                var partner = partner
                partner.values.compression = compression
                let seal = ValueSeal(rule: partner.values)
                let many = Array(repeating: product, count: 20)
                let codec: PythonCacheCodec<[Product]> = partner.codec()
                let closed = seal.close(try codec.encode(many)[...], key: "k")
                let head = closed.isDated ? Array(#"{"ct": 1700000000.25, "v": 2}|"#.utf8) : []
                let opened = try #require(seal.open((head + closed.bytes)[...], key: "k", limit: 1 << 20))
                #expect(try codec.decode(opened.bytes) == many)
                #expect(opened.writtenAt == (closed.isDated ? 1_700_000_000.25 : nil))
                #expect(compression == nil || closed.bytes.count < 1000)
            }
        }
    }

    @Test func `metadata of another version of dogpile cache are not read`() {
        let seal = ValueSeal(rule: PythonPartner.dogpile.values)
        for text in [#"{"ct": 1.5, "v": 1}|x"#, #"{"v": 2}|x"#, "|x", "x", ""] {
            #expect(seal.open(Array(text.utf8)[...], key: "k", limit: 100) == nil)
        }
    }

    @Test func `a value of the partner is fresh until the first of its ends`() {
        let rule = PythonExpiryRule(unlimitedLife: .seconds(300))
        #expect(rule.remaining(onServer: .seconds(500), since: .seconds(400)) == .seconds(500))
        #expect(rule.remaining(onServer: nil, since: nil) == .seconds(300))
        #expect(rule.remaining(onServer: nil, since: .seconds(100)) == .seconds(200))
        let region = PythonExpiryRule(lifeAfterWrite: .seconds(60))
        #expect(region.remaining(onServer: .seconds(100), since: .seconds(20)) == .seconds(40))
        #expect(region.remaining(onServer: .seconds(10), since: .seconds(20)) == .seconds(10))
        #expect(region.remaining(onServer: nil, since: .seconds(61)) == .zero)
    }

    @Test func `a compressed value beyond the limit is not decompressed`() throws {
        var partner = PythonPartner.djangoRedis()
        partner.values.compression = .zlib()
        let seal = ValueSeal(rule: partner.values)
        let closed = seal.close([UInt8](repeating: 1, count: 10_000)[...], key: "k").bytes
        #expect(seal.open(closed[...], key: "k", limit: 10_000)?.bytes.count == 10_000)
        #expect(seal.open(closed[...], key: "k", limit: 9999)?.bytes.elementsEqual(closed) == true)
    }

    @Test func `damaged values throw or are another value, and never trap`() throws {
        var generator = SeededGenerator(seed: 7)
        for partner in Self.partners {
            let codec: PythonCacheCodec<PythonValue> = partner.codec()
            let seal = ValueSeal(rule: partner.values)
            let valid = seal.close(try codec.encode(["a": [1, "x", nil], "b": 2.5])[...], key: "k").bytes
            for _ in 0..<300 {
                var bytes = valid
                for _ in 0..<3 {
                    let index = Int.random(in: bytes.indices, using: &generator)
                    bytes[index] = UInt8.random(in: 0...255, using: &generator)
                }
                bytes = Array(bytes.prefix(Int.random(in: 0...bytes.count, using: &generator)))
                guard let opened = seal.open(bytes[...], key: "k", limit: 1000) else { continue }
                _ = try? codec.decode(opened.bytes)
            }
        }
    }
}
