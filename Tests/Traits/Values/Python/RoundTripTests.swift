// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCache
import HoldfastCodec
import HoldfastPython
import HoldfastTestSupport
import Testing

#if Protobuf
import SwiftProtobuf
#endif

/// What a codec encodes decodes to the same value, or encoding throws.
@Suite("Round trips through every codec", .withPartners)
struct RoundTripTests {
    enum Codec: CaseIterable {
        case json, propertyList, messagePack, pickle, pickleTwo, django, djangoJSON, djangoMessagePack, flask, cashews
        case aiocache
        #if YAML
        case yaml
        #endif

        func make<Value: Codable & Sendable>(for type: Value.Type) -> any CacheCodec<Value> {
            switch self {
            case .json: JSONCacheCodec<Value>()
            case .propertyList: PropertyListCacheCodec<Value>()
            case .messagePack: MessagePackCacheCodec<Value>()
            case .pickle: PickleCacheCodec<Value>()
            case .pickleTwo: PythonCacheCodec<Value>(PythonValueRule(.pickle(.two)))
            case .django: PythonCacheCodec<Value>(PythonPartner.django().values)
            case .djangoJSON: PythonCacheCodec<Value>(PythonValueRule(.json, integers: .django))
            case .djangoMessagePack: PythonCacheCodec<Value>(PythonValueRule(.messagePack, integers: .django))
            case .flask: PythonCacheCodec<Value>(PythonPartner.flaskCaching().values)
            case .cashews: PythonCacheCodec<Value>(PythonPartner.cashews().values)
            case .aiocache: PythonCacheCodec<Value>(PythonPartner.aiocache().values)
            #if YAML
            case .yaml: YAMLCacheCodec<Value>()
            #endif
            }
        }
    }

    private struct Box<Value: Codable & Sendable>: Codable { var value: Value }
    private struct OptionalBox<Value: Codable & Sendable>: Codable { var value: Value? }
    private struct Tree: Codable { var inner: [Tree] }

    /// Checks a value by itself, as a property, and as an optional property.
    private func check<Value: Codable & Sendable>(_ value: Value, with codec: Codec, isOrdinary: Bool = false) {
        // A property list has a container at its top.
        self.check(exactly: value, with: codec, isOrdinary: isOrdinary && codec != .propertyList)
        self.check(exactly: Box(value: value), with: codec, isOrdinary: isOrdinary)
        self.check(exactly: OptionalBox(value: value), with: codec, isOrdinary: isOrdinary)
    }

    private func check<Value: Codable & Sendable>(exactly value: Value, with kind: Codec, isOrdinary: Bool) {
        let (codec, expected) = (kind.make(for: Value.self), exactDescription(of: value))
        let bytes: [UInt8]
        do { bytes = try codec.encode(value) } catch {
            if isOrdinary { Issue.record("\(kind) refuses \(expected.prefix(200)): \(error)") }
            return
        }
        do {
            let found = exactDescription(of: try codec.decode(bytes[...]))
            if found != expected { Issue.record("\(kind) changes \(expected.prefix(900)) to \(found.prefix(900))") }
        } catch {
            Issue.record("\(kind) cannot read \(expected.prefix(200)): \(error)")
        }
    }

    @Test(arguments: Codec.allCases)
    func `random values stay the same, or are refused`(_ codec: Codec) {
        var random = RandomValues(seed: 45)
        for _ in 0..<25 {
            self.check(exactly: random.order(), with: codec, isOrdinary: true)
            self.check(random.double(), with: codec, isOrdinary: true)
            self.check(random.date(), with: codec, isOrdinary: true)
            self.check(random.decimal(), with: codec, isOrdinary: true)
            self.check(random.int(-60...60), with: codec, isOrdinary: true)
            self.check(Data(random.list { UInt8($0.int(0...255)) }), with: codec, isOrdinary: true)
            self.check(random.table { ($0.int(-9...9), $0.word()) }, with: codec, isOrdinary: true)
            self.check(Float(bitPattern: UInt32(truncatingIfNeeded: random.bits())), with: codec)
            self.check(
                Decimal(sign: .plus, exponent: random.int(-80...120), significand: random.decimal()),
                with: codec
            )
            self.check(random.list { $0.table { ($0.anyWord(), $0.anyWord()) } }, with: codec)
            self.check(random.python(), with: codec)
        }
    }

    @Test(arguments: Codec.allCases)
    func `edge cases stay the same, or are refused`(_ codec: Codec) {
        for word in RandomValues.words { self.check(word, with: codec, isOrdinary: true) }
        for word in RandomValues.oddWords { self.check(word, with: codec) }
        for word in RandomValues.words + RandomValues.oddWords { self.check([word: 1], with: codec) }
        for number in [-0.0, .nan, .infinity, -.infinity, .leastNonzeroMagnitude, .greatestFiniteMagnitude] as [Double]
        {
            self.check(number, with: codec)
            self.check([0, number], with: codec)
            self.check([0, Float(number)], with: codec)
            self.check(Date(timeIntervalSinceReferenceDate: number.isFinite ? number * 0 + 1e12 : number), with: codec)
        }
        for date in [.distantPast, .distantFuture, Date(timeIntervalSince1970: -1.5)] { self.check(date, with: codec) }
        for number in [.nan, .greatestFiniteMagnitude, .leastNonzeroMagnitude, .pi] as [Decimal] {
            self.check(number, with: codec)
        }
        self.check([["\u{E9}": 1], ["e\u{301}": 2], ["K": 3], ["\u{212A}": 4]], with: codec)
        self.check([Int.min, .max], with: codec, isOrdinary: true)
        self.check([1, nil], with: codec, isOrdinary: true)
        self.check(Data([0x9E, 0xE9, 0x65]), with: codec, isOrdinary: true)  // `null` in Base64
        self.check(Int?.none, with: codec)
        self.check([Int??.some(nil)], with: codec)
        self.check(Int128.min, with: codec)
        self.check(UInt128.max, with: codec)
        self.check(Duration.nanoseconds(1500), with: codec)
        self.check([[1, 2]: 3], with: codec)
        self.check([1.5: 1, -0.0: 2], with: codec)
        self.check([String?.none: 1, "null": 2], with: codec)
        self.check(Set([[1], [2]]), with: codec, isOrdinary: true)
    }

    @Test(arguments: Codec.allCases)
    func `limits are the same for reading and writing`(_ kind: Codec) throws {
        let trees = kind.make(for: Tree.self)
        let lists = kind.make(for: [Tree].self)
        for depth in [62, 63, 64, 65, 254, 255, 256, 257] {
            let tree = (0..<depth).reduce(Tree(inner: [])) { tree, _ in Tree(inner: [tree]) }
            if let bytes = try? trees.encode(tree) { _ = try trees.decode(bytes[...]) }
            if let bytes = try? lists.encode([tree]) { _ = try lists.decode(bytes[...]) }
        }
        let (texts, text) = (kind.make(for: [String].self), String(repeating: "x", count: 1_100_000))
        #expect(try texts.decode(texts.encode([text])[...]).first?.utf8.count == text.utf8.count)
    }

    @Test func `a pickle has as many values as fit into its bytes`() throws {
        let codec = Codec.django.make(for: PythonValue.self)
        let long = PythonValue.tuple(Array(repeating: .none, count: 300_001))
        #expect(try codec.decode(codec.encode(long)[...]).elements?.count == 300_001)
    }

    #if Protobuf
    @Test(arguments: [1, 48, 49, 50, 51, 70])
    func `a message of Protocol Buffers is read if it is written`(depth: Int) throws {
        let codec = ProtobufCacheCodec<Google_Protobuf_Value>()
        let value = (0..<depth).reduce(Google_Protobuf_Value(numberValue: 0.1 + 0.2)) { value, _ in
            Google_Protobuf_Value(listValue: Google_Protobuf_ListValue(values: [value]))
        }
        guard let bytes = try? codec.encode(value) else { return #expect(depth > 48) }
        #expect(try codec.decode(bytes[...]) == value)
    }
    #endif
}
