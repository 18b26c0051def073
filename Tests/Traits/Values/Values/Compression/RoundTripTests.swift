// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCompression
import HoldfastCore
import Testing

struct RoundTripTests {
    /// Borders of blocks, chunks and length fields.
    static let sizes = [0, 1, 2, 59, 60, 61, 255, 256, 4_095, 65_535, 65_536, 65_537]

    @Test(arguments: Samples.compressions)
    func returnsWhatWasCompressed(_ compression: any SelfContainedCompression) throws {
        var random = SplitMix64(seed: 7)
        let sizes = Self.sizes + (0..<20).map { _ in Int(random.next() % 20_000) }
        for kind in Samples.Kind.allCases {
            for size in sizes {
                let data = Samples.data(kind, size: size)
                let packed = try compression.compress(data[...])
                // Slices that do not begin at 0, as the payload of an entry does not.
                let entry = [1, 2, 3] + packed
                #expect(try compression.decompress(entry[3...], decodedSize: size) == data, "\(kind) \(size)")
                #expect(try compression.decompress(entry[3...], limit: size) == data, "\(kind) \(size)")
                #expect(try compression.decompress(packed[...], limit: 1 << 30) == data, "\(kind) \(size)")
            }
        }
    }

    @Test(arguments: Samples.compressions)
    func returnsLargeValues(_ compression: any SelfContainedCompression) throws {
        for kind in Samples.Kind.allCases {
            let data = Samples.data(kind, size: 1 << 20)
            let packed = try compression.compress(data[...])
            #expect(try compression.decompress(packed[...], decodedSize: data.count) == data, "\(kind)")
        }
    }

    @Test(arguments: Samples.compressions)
    func compressesOnlyTheSlice(_ compression: any SelfContainedCompression) throws {
        let data = Samples.data(.records, size: 1_000)
        let packed = try compression.compress(data[100..<900])
        #expect(try compression.decompress(packed[...], decodedSize: 800) == Array(data[100..<900]))
        #expect(try packed == compression.compress(Array(data[100..<900])[...]), "equal bytes have equal results")
    }

    /// More callers than contexts that are kept.
    @Test(arguments: Samples.compressions)
    func servesManyCallersAtOnce(_ compression: any SelfContainedCompression) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for caller in 0..<24 {
                group.addTask {
                    for round in 0..<10 {
                        let data = Samples.data(.records, size: 300 * caller + round)
                        let packed = try compression.compress(data[...])
                        #expect(try compression.decompress(packed[...], decodedSize: data.count) == data)
                    }
                }
            }
            try await group.waitForAll()
        }
    }

    /// Ids are stored with each entry, so they never change.
    @Test func hasStableIDs() {
        var ids: [String: UInt8] = [:]
        ids["gzip"] = 1
        ids["zlib"] = 5
        #if LZ4
        ids["lz4-frame"] = 2
        #endif
        #if Snappy
        ids["snappy"] = 3
        ids["snappy-framed"] = 6
        #endif
        #if Zstd
        ids["zstd"] = 4
        #endif
        #expect(Dictionary(Samples.compressions.map { ($0.name, $0.id) }) { $1 } == ids)
    }

    @Test func countsLevelsOutOfRangeAsTheNearest() throws {
        let data = Samples.data(.records, size: 5_000)
        #expect(try GzipCompression(level: 99).compress(data[...]) == GzipCompression(level: 9).compress(data[...]))
        #expect(try GzipCompression(level: .min).compress(data[...]) == GzipCompression(level: 0).compress(data[...]))
        #if Zstd
        #expect(try ZstdCompression(level: .max).compress(data[...]) == ZstdCompression(level: 22).compress(data[...]))
        #endif
    }
}
