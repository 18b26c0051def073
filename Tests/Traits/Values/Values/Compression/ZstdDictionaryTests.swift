// SPDX-License-Identifier: Apache-2.0

#if Zstd
import HoldfastCache
import HoldfastCompression
import Testing

struct ZstdDictionaryTests {
    static let dictionary = Result { try ZstdDictionary.trained(on: (0..<2_000).map(Samples.record), size: 4_096) }
    static let other = Result {
        try ZstdDictionary.trained(on: (0..<2_000).map { Samples.record($0 * 31) }, size: 2_048)
    }

    @Test func makesSmallValuesSmaller() throws {
        let plain = ZstdCompression()
        let trained = try ZstdCompression(dictionary: Self.dictionary.get())
        let values = (50_000..<50_100).map(Samples.record)
        let sizes = try values.map { try (plain.compress($0[...]).count, trained.compress($0[...]).count) }
        #expect(sizes.map(\.1).reduce(0, +) * 2 < sizes.map(\.0).reduce(0, +))
        for value in values {
            #expect(try trained.decompress(trained.compress(value[...])[...], decodedSize: value.count) == value)
            #expect(
                try trained.decompress(plain.compress(value[...])[...], limit: 1_000) == value,
                "without a dictionary"
            )
        }
    }

    @Test func isTheSameForTheSameSamples() throws {
        let again = try ZstdDictionary.trained(on: (0..<2_000).map(Samples.record), size: 4_096)
        #expect(try again.id == Self.dictionary.get().id)
        #expect(try again.bytes == Self.dictionary.get().bytes)
        #expect(again.id != 0)
        #expect(again.bytes.count <= 4_096)
    }

    @Test func canBeLoaded() throws {
        let dictionary = try Self.dictionary.get()
        let loaded = try ZstdDictionary(bytes: dictionary.bytes)
        #expect(loaded.id == dictionary.id)
        let packed = try ZstdCompression(dictionary: dictionary).compress(Samples.record(1)[...])
        #expect(try ZstdCompression(dictionary: loaded).decompress(packed[...], limit: 1_000) == Samples.record(1))
    }

    @Test func namesBothIDsWhenTheDictionaryIsAnother() throws {
        let (dictionary, other) = try (Self.dictionary.get(), Self.other.get())
        let packed = try ZstdCompression(dictionary: dictionary).compress(Samples.record(1)[...])
        let error = #expect(throws: CompressionError.self) {
            try ZstdCompression(dictionary: other).decompress(packed[...], limit: 1_000)
        }
        #expect(error?.code == .unknownDictionary)
        #expect(error?.message == "the data needs the zstd dictionary \(dictionary.id); there is \(other.id)")
        #expect(code { try ZstdCompression().decompress(packed[...], limit: 1_000) } == .unknownDictionary)
    }

    @Test func readsValuesOfOlderDictionaries() throws {
        let (dictionary, other) = try (Self.dictionary.get(), Self.other.get())
        let packed = try ZstdCompression(dictionary: dictionary).compress(Samples.record(1)[...])
        let renewed: any CacheCompression = .zstd(dictionary: other, olderDictionaries: [dictionary])
        #expect(try renewed.decompress(packed[...], decodedSize: Samples.record(1).count) == Samples.record(1))
    }

    @Test func refusesWhatIsNoDictionary() throws {
        let bytes = try Self.dictionary.get().bytes
        var withoutID = bytes
        withoutID.replaceSubrange(4..<8, with: [0, 0, 0, 0])
        let damaged = bytes.prefix(8) + Array(repeating: 0xFF, count: 500)
        for bytes in [
            [], [1, 2, 3], Array(repeating: 7, count: 500), withoutID, Array(damaged), Array(bytes.prefix(20)),
        ] {
            #expect(code { try ZstdDictionary(bytes: bytes) } == .invalidDictionary)
        }
    }

    @Test func refusesToTrainOnTooLittle() {
        let records = (0..<1_000).map(Samples.record)
        #expect(code { try ZstdDictionary.trained(on: [], size: 4_096) } == .invalidDictionary)
        #expect(code { try ZstdDictionary.trained(on: records.prefix(3), size: 4_096) } == .invalidDictionary)
        #expect(code { try ZstdDictionary.trained(on: [[], [], [], [], [], []], size: 4_096) } == .invalidDictionary)
        for size in [.min, -1, 0, 255, .max] {
            #expect(code { try ZstdDictionary.trained(on: records, size: size) } == .invalidDictionary, "\(size)")
        }
    }
}
#endif
