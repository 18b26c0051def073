// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCompression
import Testing

struct DamageTests {
    @Test(arguments: Samples.compressions)
    func readsAnEmptyValueAfterADamagedOne(_ compression: any SelfContainedCompression) throws {
        let packed = try compression.compress(Samples.data(.records, size: 5_000)[...])
        let empty = try compression.compress([])
        for length in stride(from: 8, to: packed.count, by: packed.count / 20) {
            #expect(throws: CompressionError.self) { try compression.decompress(packed[..<length], decodedSize: 5_000) }
            #expect(try compression.decompress(empty[...], decodedSize: 0) == [])
        }
    }

    static let data = Samples.data(.records, size: 700)

    @Test(arguments: Samples.compressions)
    func namesACutAtEachPlace(_ compression: any SelfContainedCompression) throws {
        let packed = try compression.compress(Self.data[...])
        for count in packed.indices {
            let part = packed.prefix(count)
            // A stream of Snappy is complete after each chunk; this one has one chunk after the first ten bytes.
            let expected: CompressionError.Code =
                compression.name == "snappy-framed" && count == 10 ? .tooShort : .truncated
            let found = code { try compression.decompress(part, decodedSize: Self.data.count) }
            #expect(found == expected || found == .implausibleSize, "\(count) of \(packed.count) bytes")
            #expect(
                expected == .tooShort || code { try compression.decompress(part, limit: 10_000) } != nil,
                "\(count)"
            )
        }
    }

    @Test(arguments: Samples.compressions)
    func namesTrailingBytes(_ compression: any SelfContainedCompression) throws {
        let packed = try compression.compress(Self.data[...])
        for extra in [[0], [0, 0, 0], Array(packed.prefix(3))] {
            let bytes = packed + extra
            #expect(code { try compression.decompress(bytes[...], decodedSize: Self.data.count) } == .trailingBytes)
        }
    }

    /// Formats with a checksum find each changed byte; the others return as many bytes as expected, or throw.
    @Test(arguments: Samples.compressions)
    func survivesEachChangedByte(_ compression: any SelfContainedCompression) throws {
        let packed = try compression.compress(Self.data[...])
        let hasChecksum = ["gzip", "zlib", "snappy-framed"].contains(compression.name)
        for index in packed.indices {
            for change in [0x01, 0x80, 0xFF] as [UInt8] {
                var bytes = packed
                bytes[index] ^= change
                let decoded = try? compression.decompress(bytes[...], decodedSize: Self.data.count)
                #expect(decoded == nil || decoded?.count == Self.data.count)
                // Bytes 4 to 9 of gzip are a time and the system, which are no data.
                if hasChecksum, let decoded { #expect(decoded == Self.data, "byte \(index)") }
                _ = try? compression.decompress(bytes[...], limit: 10_000)
            }
        }
    }

    @Test(arguments: Samples.compressions)
    func refusesSizesThatCannotBe(_ compression: any SelfContainedCompression) throws {
        let packed = try compression.compress(Self.data[...])
        for size in [-1, .min, 1 << 31, .max] {
            let found = code { try compression.decompress(packed[...], decodedSize: size) }
            #expect([.implausibleSize, .tooShort, .tooLong].contains(found), "\(size): \(String(describing: found))")
        }
        #expect(code { try compression.decompress(packed[...], limit: -1) } != nil)
        #expect(code { try compression.decompress(packed[...], limit: 0) } == .overLimit)
    }

    /// A megabyte of zeros takes about a kilobyte, or less.
    @Test(arguments: Samples.compressions)
    func stopsAtTheLimit(_ compression: any SelfContainedCompression) throws {
        let packed = try compression.compress(Samples.data(.zeros, size: 1 << 20)[...])
        #expect(code { try compression.decompress(packed[...], limit: 1 << 16) } == .overLimit)
        #expect(code { try compression.decompress(packed[...], limit: 1 << 20 - 1) } == .overLimit)
        #expect(code { try compression.decompress(packed[...], decodedSize: 1 << 16) } == .tooLong)
    }

    @Test(arguments: Samples.compressions)
    func tellsOtherFormats(_ compression: any SelfContainedCompression) {
        #expect(code { try compression.decompress([], limit: 10) } == .truncated)
        guard compression.name != "snappy" else { return }
        #expect(
            code { try compression.decompress(Array(#"{"plain":"text"}"#.utf8)[...], limit: 100) } == .unknownFormat
        )
    }

    #if LZ4 || Snappy || Zstd
    /// Headers that announce far more than the bytes behind them can hold.
    @Test func refusesAnnouncedSizesThatCannotBe() {
        var headers: [(any SelfContainedCompression, String)] = []
        #if LZ4
        headers.append((.lz4Frame, "04224d1868400000000000010000b700000000"))
        #endif
        #if Snappy
        headers.append((.snappy, "ffffffff0f0000"))
        headers.append((.snappyFramed, "ff060000734e6150705900080000000000008080040000"))
        #endif
        #if Zstd
        headers.append((.zstd(), "28b52ffde00000000000010000010000"))
        #endif
        for (compression, hex) in headers {
            let bytes = hex.unhexed
            #expect(
                code { try compression.decompress(bytes[...], limit: .max) } == .implausibleSize,
                "\(compression.name)"
            )
        }
    }
    #endif
}
