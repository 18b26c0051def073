// SPDX-License-Identifier: Apache-2.0

#if Snappy
public import HoldfastCache

/// Compresses with Snappy in its framing format, which has a magic number and a checksum for each 64 KiB.
///
/// `StreamCompressor` of python-snappy writes it, and `snzip` does. Use ``SnappyCompression`` for values that only caches
/// of this library read: it is smaller and faster.
public struct SnappyFramedCompression: SelfContainedCompression {
    /// 6.
    public let id: UInt8 = 6
    /// `snappy-framed`.
    public let name = "snappy-framed"

    /// Creates the compression.
    public init() {}

    /// Compresses bytes.
    ///
    /// - Parameter bytes: The bytes.
    /// - Returns: One stream.
    /// - Throws: ``CompressionError`` when there is no memory.
    public func compress(_ bytes: ArraySlice<UInt8>) throws -> [UInt8] {
        var stream = SnappyChunks.identifier
        var rest = bytes
        while !rest.isEmpty {
            let part = rest.prefix(SnappyChunks.largest)
            rest = rest.dropFirst(SnappyChunks.largest)
            let (packed, checksum) = try unsafe part.withUnsafeBytes {
                try unsafe (SnappyBridge.compress($0), CRC32C.masked($0))
            }
            // Data that saves less than an eighth is stored as it is.
            let isWorthwhile = packed.count < part.count - part.count / 8
            let data = isWorthwhile ? packed[...] : part
            stream.append(isWorthwhile ? SnappyChunks.compressed : SnappyChunks.uncompressed)
            for shift in stride(from: 0, to: 24, by: 8) {
                stream.append(UInt8(truncatingIfNeeded: (data.count + 4) >> shift))
            }
            for shift in stride(from: 0, to: 32, by: 8) { stream.append(UInt8(truncatingIfNeeded: checksum >> shift)) }
            stream += data
        }
        return stream
    }

    /// Decompresses bytes whose decoded size is known.
    ///
    /// - Parameters:
    ///   - bytes: One stream, or several in a row.
    ///   - decodedSize: The exact number of decoded bytes.
    /// - Returns: The decoded bytes.
    /// - Throws: ``CompressionError`` when the bytes are damaged, or result in another number of bytes.
    public func decompress(_ bytes: ArraySlice<UInt8>, decodedSize: Int) throws -> [UInt8] {
        try self.decompress(bytes, size: .exactly(decodedSize))
    }

    /// Decompresses bytes whose decoded size is not known.
    ///
    /// - Parameters:
    ///   - bytes: One stream, or several in a row.
    ///   - limit: The most bytes to decode.
    /// - Returns: The decoded bytes.
    /// - Throws: ``CompressionError`` when the bytes are damaged, or result in more than `limit` bytes.
    public func decompress(_ bytes: ArraySlice<UInt8>, limit: Int) throws -> [UInt8] {
        try self.decompress(bytes, size: .atMost(limit))
    }

    /// Adds up the sizes of all chunks, then decompresses each at its offset.
    private func decompress(_ bytes: ArraySlice<UInt8>, size: DecodedSize) throws -> [UInt8] {
        let start = try SnappyChunks(bytes)
        let announced = try self.decodedSize(of: start, expected: size)
        let evidence = DecodedSize.Evidence(
            packed: bytes.count,
            expansion: SnappyBridge.expansion,
            announced: announced
        )
        return try unsafe size.fill(evidence) { buffer in
            var (chunks, count) = (start, 0)
            while let chunk = try chunks.next() {
                let part = unsafe UnsafeMutableRawBufferPointer(rebasing: buffer[count..<count + chunk.decodedSize])
                if chunk.isCompressed {
                    _ = try unsafe SnappyBridge.decompress(chunk.data, into: part)
                } else {
                    unsafe part.copyBytes(from: chunk.data)
                }
                guard unsafe CRC32C.masked(UnsafeRawBufferPointer(part)) == chunk.checksum else {
                    throw CompressionError.damaged("the checksum of a chunk is wrong")
                }
                count += chunk.decodedSize
            }
            return count
        }
    }

    private func decodedSize(of stream: SnappyChunks, expected: DecodedSize) throws -> Int {
        var (chunks, count) = (stream, 0)
        while true {
            let rest = chunks.rest.count
            do {
                guard let chunk = try chunks.next() else { return count }
                count += chunk.decodedSize
            } catch {
                // The format has no end marker. After complete data, bytes that are not a chunk are trailing bytes.
                if case .exactly(count) = expected { throw CompressionError.trailing(rest) }
                throw error
            }
        }
    }
}

extension CacheCompression where Self == SnappyFramedCompression {
    /// Compresses with Snappy in its framing format.
    public static var snappyFramed: Self { SnappyFramedCompression() }
}
#endif
