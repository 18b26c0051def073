// SPDX-License-Identifier: Apache-2.0

#if Snappy
/// Reads the chunks of Snappy's framing format, without decompressing them.
///
/// A stream begins with a chunk that identifies it. Each chunk has a type, a length of three bytes, and a body. The body
/// of a data chunk is a checksum and at most 64 KiB, raw or compressed.
struct SnappyChunks {
    /// The most decoded bytes of one chunk.
    static let largest = 1 << 16
    /// The chunk that each stream begins with.
    static let identifier: [UInt8] = [0xFF, 0x06, 0x00, 0x00] + Array("sNaPpY".utf8)

    /// The type of a chunk with compressed data.
    static let compressed: UInt8 = 0x00
    /// The type of a chunk with raw data.
    static let uncompressed: UInt8 = 0x01

    /// Data of the stream.
    struct Chunk {
        /// The masked CRC-32C of the decoded data.
        let checksum: UInt32
        /// The data, with its decoded size in front if it is compressed.
        let data: ArraySlice<UInt8>
        let isCompressed: Bool
        let decodedSize: Int
    }

    /// The unread bytes.
    private(set) var rest: ArraySlice<UInt8>

    /// Starts to read a stream.
    ///
    /// - Parameter bytes: The whole stream.
    /// - Throws: ``CompressionError`` if it does not begin as a stream does.
    init(_ bytes: ArraySlice<UInt8>) throws {
        try bytes.check(magic: Self.identifier, of: "a Snappy stream")
        self.rest = bytes.dropFirst(Self.identifier.count)
    }

    /// Reads up to the next chunk with data.
    ///
    /// - Returns: The chunk, or `nil` at the end.
    /// - Throws: ``CompressionError`` if the bytes are not chunks.
    mutating func next() throws -> Chunk? {
        while !self.rest.isEmpty {
            let header = try self.take(4)
            let type = header[header.startIndex]
            let body = try self.take(Self.number(in: header.dropFirst()))
            switch type {
            case Self.compressed, Self.uncompressed: return try Self.chunk(body, isCompressed: type == Self.compressed)
            case 0xFF where body.elementsEqual(Self.identifier.dropFirst(4)): continue  // another stream follows
            case 0x80...0xFE: continue  // padding, and extensions that a reader may ignore
            default: throw CompressionError.damaged("there is no chunk of type \(type)")
            }
        }
        return nil
    }

    private static func chunk(_ body: ArraySlice<UInt8>, isCompressed: Bool) throws -> Chunk {
        guard body.count >= 4 else { throw CompressionError.damaged("a chunk has no checksum") }
        let data = body.dropFirst(4)
        var elements = data
        let size = isCompressed ? try SnappyElements.readSize(from: &elements) : data.count
        guard size <= Self.largest, size <= elements.count * SnappyBridge.expansion else {
            throw CompressionError(
                .implausibleSize,
                message: "a chunk of \(body.count) bytes cannot have \(size) bytes"
            )
        }
        return Chunk(
            checksum: UInt32(truncatingIfNeeded: Self.number(in: body.prefix(4))),
            data: data,
            isCompressed: isCompressed,
            decodedSize: size
        )
    }

    /// Removes bytes from the beginning.
    private mutating func take(_ count: Int) throws -> ArraySlice<UInt8> {
        guard count <= self.rest.count else { throw CompressionError.truncated }
        defer { self.rest.removeFirst(count) }
        return self.rest.prefix(count)
    }

    /// A number whose lowest byte is first.
    private static func number(in bytes: ArraySlice<UInt8>) -> Int { bytes.reversed().reduce(0) { $0 << 8 | Int($1) } }
}
#endif
