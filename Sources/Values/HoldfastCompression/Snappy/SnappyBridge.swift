// SPDX-License-Identifier: Apache-2.0

#if Snappy
import CSnappy

/// Snappy's library, which knows the raw format only.
enum SnappyBridge {
    /// The most bytes that one compressed byte can result in: a copy of 64 bytes takes three.
    static let expansion = 22

    static func compress(_ bytes: UnsafeRawBufferPointer) throws -> [UInt8] {
        guard bytes.count <= DecodedSize.largest else {
            throw CompressionError.failed("Snappy compresses at most 4 GB")
        }
        return try unsafe Array(atMost: snappy_max_compressed_length(bytes.count)) { buffer in
            var count = buffer.count
            let status = unsafe snappy_compress(
                bytes.assumingMemoryBound(to: CChar.self).baseAddress,
                bytes.count,
                buffer.assumingMemoryBound(to: CChar.self).baseAddress,
                &count
            )
            guard status == SNAPPY_OK else { throw CompressionError.failed("Snappy cannot compress") }
            return count
        }
    }

    /// Decompresses into a buffer that has the size which the bytes state.
    static func decompress(_ bytes: ArraySlice<UInt8>, into buffer: UnsafeMutableRawBufferPointer) throws -> Int {
        var count = buffer.count
        let status = unsafe bytes.withUnsafeBytes { bytes in
            unsafe snappy_uncompress(
                bytes.assumingMemoryBound(to: CChar.self).baseAddress,
                bytes.count,
                buffer.assumingMemoryBound(to: CChar.self).baseAddress,
                &count
            )
        }
        guard status == SNAPPY_OK else { throw SnappyElements.reason(for: bytes) }
        return count
    }
}
#endif
