// SPDX-License-Identifier: Apache-2.0

#if Snappy
import HoldfastCache
import HoldfastCompression
import Testing

/// The framing format, chunk by chunk.
struct SnappyStreamTests {
    static let start = "ff060000734e61507059".unhexed
    static let compression = SnappyFramedCompression()

    static func chunk(_ type: UInt8, _ body: [UInt8]) -> [UInt8] {
        [type, UInt8(body.count & 0xFF), UInt8(body.count >> 8 & 0xFF), UInt8(body.count >> 16)] + body
    }

    /// A chunk of raw data with its checksum.
    static func raw(_ data: [UInt8]) -> [UInt8] {
        let checksum = data.withUnsafeBytes { CRC32C.masked($0) }
        return self.chunk(0x01, (0..<4).map { UInt8(truncatingIfNeeded: checksum >> ($0 * 8)) } + data)
    }

    static func decode(_ chunks: [UInt8]...) throws -> [UInt8] {
        try self.compression.decompress((self.start + chunks.joined())[...], limit: 1 << 20)
    }

    /// The checksums of RFC 3720, B.4, masked.
    @Test func hasTheChecksumOfTheStandard() {
        let checksums: [([UInt8], UInt32)] = [
            (Array(repeating: 0, count: 32), 0x8A91_36AA),
            (Array(repeating: 0xFF, count: 32), 0x62A8_AB43),
            (Array(0..<32), 0x46DD_794E),
        ]
        for (data, checksum) in checksums {
            let masked = (checksum >> 15 | checksum << 17) &+ 0xA282_EAD8
            #expect(data.withUnsafeBytes { CRC32C.masked($0) } == masked)
        }
    }

    @Test func readsSeveralChunksAndStreams() throws {
        let (one, two) = (Self.raw([1, 2, 3]), Self.raw([4, 5]))
        #expect(try Self.decode() == [])
        #expect(try Self.decode(one, two) == [1, 2, 3, 4, 5])
        #expect(try Self.decode(one, Self.start, two) == [1, 2, 3, 4, 5])
        #expect(try Self.decode(Self.chunk(0xFE, [0, 0]), one, Self.chunk(0x80, [9]), two) == [1, 2, 3, 4, 5])
        #expect(try Self.decode(Self.raw([])) == [])
    }

    @Test func refusesWhatIsNoChunk() {
        #expect(code { try Self.decode(Self.chunk(0x02, [0])) } == .damaged)
        #expect(code { try Self.decode(Self.chunk(0x7F, [0])) } == .damaged)
        #expect(code { try Self.decode(Self.chunk(0xFF, Array("SNAPPY".utf8))) } == .damaged)
        #expect(code { try Self.decode(Self.chunk(0x01, [1, 2, 3])) } == .damaged)
        #expect(code { try Self.decode(Self.chunk(0x01, [1, 2, 3, 4, 5])) } == .damaged, "the checksum")
        #expect(code { try Self.decode([0x01, 0xFF, 0xFF, 0xFF, 0]) } == .truncated)
        #expect(code { try Self.decode(Self.raw(Array(repeating: 1, count: 65_537))) } == .implausibleSize)
        #expect(code { try Self.decode(Self.chunk(0x00, [0, 0, 0, 0, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF])) } == .damaged)
    }

    /// Raw elements that the library refuses: the message says why.
    @Test(arguments: [
        ("0404", CompressionError.Code.truncated),  // a literal without its bytes
        ("040c6162", .truncated),
        ("040c616263640000", .trailingBytes),
        ("0400610505", .damaged),  // a copy from before the data
        ("02086162630000", .damaged),  // a literal of more bytes than there are
        ("04f0", .truncated),
        ("04", .implausibleSize),
        ("ffffffffff01", .damaged),
        ("80", .truncated),
    ])
    func namesTheReason(_ hex: String, _ expected: CompressionError.Code) {
        #expect(code { try SnappyCompression().decompress(hex.unhexed[...], limit: 100) } == expected, "\(hex)")
    }
}
#endif
