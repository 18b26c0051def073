// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCompression
import HoldfastCore

/// What the tests compress, and with what.
enum Samples {
    /// All compressions that the traits of this build have.
    static let compressions: [any SelfContainedCompression] = {
        var all: [any SelfContainedCompression] = []
        all += [.gzip(level: 6), .gzip(level: 0), .zlib(level: 1)] as [any SelfContainedCompression]
        #if LZ4
        all.append(.lz4Frame)
        #endif
        #if Snappy
        all += [.snappy, .snappyFramed] as [any SelfContainedCompression]
        #endif
        #if Zstd
        all += [.zstd(level: 3), .zstd(level: -5)] as [any SelfContainedCompression]
        #endif
        return all
    }()

    /// How well data can be compressed.
    enum Kind: CaseIterable {
        case zeros
        case records
        case noise
    }

    /// A megabyte of each kind, the same in each run.
    private static let megabytes: [Kind: [UInt8]] = {
        var random = SplitMix64(seed: 1)
        var records: [UInt8] = []
        while records.count < 1 << 20 { records += Samples.record(Int(random.next() % 10_000)) }
        let words = (0..<1 << 17).map { _ in random.next() }
        return [
            .zeros: Array(repeating: 0, count: 1 << 20),
            .records: records,
            .noise: words.withUnsafeBytes { Array($0) },
        ]
    }()

    /// Data that is the same for the same arguments.
    static func data(_ kind: Kind, size: Int) -> [UInt8] { Array(self.megabytes[kind, default: []].prefix(size)) }

    /// A small JSON object.
    static func record(_ number: Int) -> [UInt8] {
        let city = ["Lisbon", "Porto", "Braga", "Faro"][number % 4]
        return Array(
            #"{"id":\#(number),"name":"customer \#(number * 7919 % 1009)","city":"\#(city)","active":\#(number % 3 == 0)}"#
                .utf8
        )
    }
}

/// The code of the error that a call throws, or `nil` if it returns.
func code(_ body: () throws -> some Any) -> CompressionError.Code? {
    do {
        _ = try body()
        return nil
    } catch {
        return (error as? CompressionError)?.code
    }
}

extension String {
    /// The bytes of hexadecimal digits.
    var unhexed: [UInt8] {
        let digits = self.compactMap(\.hexDigitValue)
        return stride(from: 0, to: digits.count - 1, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
    }
}
