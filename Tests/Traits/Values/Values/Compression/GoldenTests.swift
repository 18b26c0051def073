// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCompression
import Testing

/// Bytes that other programs wrote for the same text.
struct GoldenTests {
    static let text = Array(#"{"name":"holdfast","kind":"cache","names":["hold","fast","holdfast"]}"#.utf8)

    static let values: [(writer: String, compression: any SelfContainedCompression, bytes: String)] = {
        var all: [(writer: String, compression: any SelfContainedCompression, bytes: String)] = []
        all += [
            (
                "gzip 1.12, and gzip.compress of Python", .gzip(),
                """
                1f8b0800000000000203ab56ca4bcc4d55b252cac8cf49494b2c2e51d251cacecc4b018a24272667a402b92005c54a56d16025403e54155c\
                436c2d00ceada70345000000
                """
            ),
            (
                "zlib.compress of Python", .zlib(),
                """
                789cab56ca4bcc4d55b252cac8cf49494b2c2e51d251cacecc4b018a24272667a402b92005c54a56d16025403e54155c436c2d000d2a167d
                """
            ),
        ]
        #if LZ4
        all += [
            (
                "lz4.frame.compress of python-lz4", .lz4Frame,
                """
                04224d18684045000000000000008d3f000000f1137b226e616d65223a22686f6c6466617374222c226b696e64223a226361636865222c21\
                004173223a5b230033222c222600b0686f6c6466617374225d7d00000000
                """
            ),
            (
                "lz4 1.9.4, without a size and with a checksum", .lz4Frame,
                """
                04224d186440a73f000000f1137b226e616d65223a22686f6c6466617374222c226b696e64223a226361636865222c21004173223a5b2300\
                33222c222600b0686f6c6466617374225d7d0000000079257264
                """
            ),
        ]
        #endif
        #if Snappy
        all += [
            (
                "snappy.compress of python-snappy", .snappy,
                """
                45887b226e616d65223a22686f6c6466617374222c226b696e64223a226361636865222c2201210c73223a5b052308222c220d2628686f6c\
                6466617374225d7d
                """
            ),
            (
                "StreamCompressor of python-snappy", .snappyFramed,
                """
                ff060000734e6150705901490000730f3abf7b226e616d65223a22686f6c6466617374222c226b696e64223a226361636865222c226e616d\
                6573223a5b22686f6c64222c2266617374222c22686f6c6466617374225d7d
                """
            ),
        ]
        #endif
        #if Zstd
        all += [
            (
                "compress of python-zstandard", .zstd(),
                """
                28b52ffd2045cd0100b4027b226e616d65223a22686f6c6466617374222c226b696e64223a226361636865222c73223a5b222c225d7d0410\
                05b48094c33422223c01
                """
            ),
            (
                "zstd 1.5.4, without a size and with a checksum", .zstd(),
                """
                28b52ffd0458cd0100b4027b226e616d65223a22686f6c6466617374222c226b696e64223a226361636865222c73223a5b222c225d7d0410\
                05b48094c33422223c016ede29fb
                """
            ),
        ]
        #endif
        return all
    }()

    @Test(arguments: Self.values.indices)
    func readsWhatOthersWrite(_ index: Int) throws {
        let (writer, compression, hex) = Self.values[index]
        let bytes = hex.unhexed
        #expect(try compression.decompress(bytes[...], decodedSize: Self.text.count) == Self.text, "\(writer)")
        #expect(try compression.decompress(bytes[...], limit: 1_000) == Self.text, "\(writer)")
        #expect(code { try compression.decompress(bytes[...], limit: Self.text.count - 1) } == .overLimit, "\(writer)")
        #expect(code { try compression.decompress(bytes[...], decodedSize: 68) } == .tooLong, "\(writer)")
        #expect(code { try compression.decompress(bytes[...], decodedSize: 70) } == .tooShort, "\(writer)")
    }
}
