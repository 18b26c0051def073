// SPDX-License-Identifier: Apache-2.0

#if Zstd
import HoldfastCache
import HoldfastCompression
import HoldfastTesting
import Testing

@Suite("Dictionaries in a tier")
struct SharedZstdCompressionTests {
    private let clock = ManualClock()
    private let tier: MemoryCacheTier

    init() { self.tier = MemoryCacheTier(clock: self.clock) }

    /// Several records, so that the value is large enough to be compressed.
    private static func value(_ number: Int) -> [UInt8] { (0..<5).flatMap { Samples.record(number * 7 + $0) } }

    /// Writes records as a service does, with the given compression.
    private func fill(_ numbers: Range<Int>, _ compression: SharedZstdCompression) async throws {
        try await withCacheService(tier: self.tier) { caches in
            let cache = try caches.sharedCache("records", of: String.self, keyedBy: Int.self) {
                $0.compression = compression
            }
            for number in numbers {
                try await cache.set(String(decoding: Self.value(number), as: UTF8.self), for: number)
            }
        }
    }

    private func read(_ number: Int, _ compression: SharedZstdCompression) async throws -> String? {
        try await withCacheService(tier: self.tier) { caches in
            try await caches.sharedCache("records", of: String.self, keyedBy: Int.self) {
                $0.compression = compression
            }.get(number)
        }
    }

    @Test func areTrainedOnTheValuesAndFoundByOthers() async throws {
        let first = SharedZstdCompression(for: "records", in: self.tier)
        let other = SharedZstdCompression(for: "records", in: self.tier)
        try await self.fill(0..<1_500, first)
        let dictionary = try await first.train(size: 2_048)

        // Nobody writes with it before all can know it.
        #expect(first.current == nil)
        #expect(first.dictionaries == [dictionary.id])
        self.clock.advance(by: SharedZstdCompression.notice)
        try await first.refresh()
        #expect(first.current == dictionary.id)

        try await self.fill(5_000..<5_001, first)
        #expect(try await self.read(5_000, other) == nil, "the dictionary is not known yet")
        try await other.refresh()
        #expect(other.current == dictionary.id)
        #expect(try await self.read(5_000, other)?.isEmpty == false)
        let value = try JSONCacheCodec<String>().encode(String(decoding: Self.value(9_000), as: UTF8.self))
        let (trained, plain) = try (first.compress(value[...]).count, ZstdCompression().compress(value[...]).count)
        #expect(trained * 4 < plain * 3, "\(trained) of \(plain) bytes")
    }

    @Test func replaceEachOtherWithoutLosingValues() async throws {
        let compression = SharedZstdCompression(for: "records", in: self.tier)
        try await self.fill(0..<1_500, compression)
        let old = try await compression.train(size: 2_048)
        self.clock.advance(by: SharedZstdCompression.notice)
        try await compression.refresh()
        try await self.fill(3_000..<4_600, compression)
        let new = try await compression.train(size: 4_096)
        #expect(old.id != new.id)
        #expect(compression.dictionaries == [new.id, old.id])
        #expect(compression.current == old.id)
        self.clock.advance(by: SharedZstdCompression.notice)
        try await compression.refresh()
        #expect(compression.current == new.id)
        #expect(try await self.read(3_000, compression)?.isEmpty == false)
    }

    @Test func areWrittenAgainWhenTheTierHasLostThem() async throws {
        let compression = SharedZstdCompression(for: "records", in: self.tier)
        try await self.fill(0..<1_500, compression)
        let dictionary = try await compression.train(size: 2_048)
        self.tier.forget()
        try await compression.refresh()
        let other = SharedZstdCompression(for: "records", in: self.tier)
        try await other.refresh()
        #expect(other.dictionaries == [dictionary.id])
    }

    @Test func areWrittenAgainWhenOneIsDamaged() async throws {
        let compression = SharedZstdCompression(for: "records", in: self.tier)
        try await self.fill(0..<1_500, compression)
        let dictionary = try await compression.train(size: 2_048)
        let key = "records:\(dictionary.id)"
        _ = try await self.tier.write(
            [TierWrite(key: key, payload: [1, 2], timeToLive: .seconds(86_400))],
            in: "hf-dictionaries"
        )
        let other = SharedZstdCompression(for: "records", in: self.tier)
        try await other.refresh()
        #expect(other.dictionaries.isEmpty)
        self.clock.advance(by: .seconds(3600))
        try await compression.refresh()
        try await other.refresh()
        #expect(other.dictionaries == [dictionary.id])
    }

    @Test func needSamples() async throws {
        let compression = SharedZstdCompression(for: "records", in: self.tier)
        try await self.fill(0..<2, compression)
        let error = await #expect(throws: CompressionError.self) { try await compression.train() }
        #expect(error?.code == .invalidDictionary)
        #expect(compression.dictionaries.isEmpty)
    }
}
#endif
