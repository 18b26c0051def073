// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCodec

extension Fuzzer {
    /// What has been decoded encodes to bytes that decode to the same value.
    static let messagePack = Fuzzer(
        name: "messagepack",
        seeds: {
            var integerKeys = encoder
            integerKeys.usesIntegerKeys = true
            let large = Dictionary(uniqueKeysWithValues: (Int8(0)..<17).map { ("\($0)", Sample(small: $0)) })
            let foreign: [UInt8] = [
                0x93, 0xc7, 3, 5, 1, 2, 3, 0xd4, 1, 0, 0xc7, 12, 0xff, 0, 0, 0, 1, 0xff, 0, 0, 0, 0, 0, 0, 0,
            ]
            return try (Sample.all + [Sample(parts: large)]).map { try encoder.encode($0) }
                + [integerKeys.encode(Sample(names: [1: "one", -2: "minus two"])), foreign]
        },
        check: { input in
            // What is no MessagePack at all is no sample either.
            guard let value = try? decoder.decode(MessagePackValue.self, from: input) else { return }
            require(!value.description.isEmpty, "the value has no description")
            guard let sample = try? decoder.decode(Sample.self, from: input), let bytes = try? encoder.encode(sample)
            else { return }
            require(try encoder.encode(decoder.decode(Sample.self, from: bytes)) == bytes, "the value has changed")
        }
    )
}

/// A member of each type that the coder treats in its own way, so that small documents reach all of them.
private struct Sample: Codable {
    enum Shape: Codable {
        case point
        case circle(radius: Double)
        case path([Int16], closed: Bool)
    }

    var truth: Bool?
    var small: Int8?
    var large: UInt64?
    var wide: Int128?
    var float: Float?
    var text: String?
    var data: Data?
    var bytes: [UInt8]?
    var date: Date?
    var decimal: Decimal?
    var id: UUID?
    var shapes: [Shape]?
    var sizes: [Double]?
    var texts: [String]?
    var names: [Int: String]?
    var parts: [String: Sample]?

    /// Samples with one or two members each.
    static let all = [
        Sample(truth: true, small: -5), Sample(large: .max, float: 0.1), Sample(wide: .max), Sample(text: "Grüße"),
        Sample(data: Data([0, 1, 2]), bytes: [3, 4]), Sample(date: Date(timeIntervalSince1970: 1_800_000_000.5)),
        Sample(decimal: 12.25), Sample(id: UUID(uuid: (1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16))),
        Sample(shapes: [.point, .circle(radius: 2)]), Sample(shapes: [.path([1, -300], closed: true)]),
        Sample(sizes: [1, 2.5], texts: ["a", "b"]), Sample(names: [1: "one", -2: "minus two"]),
        Sample(parts: ["a": Sample(truth: true), "b": Sample(parts: ["c": Sample(small: 1)])]),
    ]
}

private let decoder = MessagePackDecoder()
private let encoder: MessagePackEncoder = {
    var encoder = MessagePackEncoder()
    encoder.sortsKeys = true
    return encoder
}()
