// SPDX-License-Identifier: Apache-2.0

#if LZ4
public import HoldfastCache

/// Compresses in the LZ4 frame format, as django-redis and the `lz4` program do.
///
/// Other programs store bare LZ4 blocks with a length in front, each in its own way. They cannot read frames, and their
/// bytes cannot be read here.
public struct LZ4FrameCompression: SelfContainedCompression {
    private let readers = ContextPool<LZ4FrameReader> { try LZ4FrameReader() }

    /// 2.
    public let id: UInt8 = 2
    /// `lz4-frame`.
    public let name = "lz4-frame"

    /// Creates the compression.
    public init() {}

    /// Compresses bytes.
    ///
    /// - Parameter bytes: The bytes.
    /// - Returns: One frame that states its decoded size.
    /// - Throws: ``CompressionError`` when there is no memory.
    public func compress(_ bytes: ArraySlice<UInt8>) throws -> [UInt8] {
        try unsafe bytes.withUnsafeBytes { try unsafe LZ4FrameWriter.compress($0) }
    }

    /// Decompresses bytes whose decoded size is known.
    ///
    /// - Parameters:
    ///   - bytes: One frame.
    ///   - decodedSize: The exact number of decoded bytes.
    /// - Returns: The decoded bytes.
    /// - Throws: ``CompressionError`` when the bytes are damaged, or result in another number of bytes.
    public func decompress(_ bytes: ArraySlice<UInt8>, decodedSize: Int) throws -> [UInt8] {
        try self.decompress(bytes, size: .exactly(decodedSize))
    }

    /// Decompresses bytes whose decoded size is not known.
    ///
    /// - Parameters:
    ///   - bytes: One frame.
    ///   - limit: The most bytes to decode.
    /// - Returns: The decoded bytes.
    /// - Throws: ``CompressionError`` when the bytes are damaged, or result in more than `limit` bytes.
    public func decompress(_ bytes: ArraySlice<UInt8>, limit: Int) throws -> [UInt8] {
        try self.decompress(bytes, size: .atMost(limit))
    }

    private func decompress(_ bytes: ArraySlice<UInt8>, size: DecodedSize) throws -> [UInt8] {
        try bytes.check(magic: [0x04, 0x22, 0x4D, 0x18], of: "an LZ4 frame")
        return try self.readers.withContext { reader in
            try unsafe bytes.withUnsafeBytes { try unsafe reader.decompress($0, size: size) }
        }
    }
}

extension CacheCompression where Self == LZ4FrameCompression {
    /// Compresses in the LZ4 frame format.
    public static var lz4Frame: Self { LZ4FrameCompression() }
}
#endif
