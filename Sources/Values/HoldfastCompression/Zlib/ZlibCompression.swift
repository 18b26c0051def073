// SPDX-License-Identifier: Apache-2.0

public import HoldfastCache

/// Compresses in the zlib format, which is gzip with a shorter header.
///
/// Python's `zlib` module writes it, and so do Rails, cashews and the `ZlibCompressor` of django-redis.
public struct ZlibCompression: SelfContainedCompression {
    private let engine: ZlibEngine

    /// 5.
    public let id: UInt8 = 5
    /// `zlib`.
    public let name = "zlib"

    /// Creates the compression.
    ///
    /// - Parameter level: 0 (store only) to 9 (smallest). Other numbers count as the nearest.
    public init(level: Int = 6) { self.engine = ZlibEngine(format: .zlib, level: level) }

    /// Compresses bytes.
    ///
    /// - Parameter bytes: The bytes.
    /// - Returns: One zlib stream.
    /// - Throws: ``CompressionError`` when there is no memory, or for more than 4 GB.
    public func compress(_ bytes: ArraySlice<UInt8>) throws -> [UInt8] { try self.engine.compress(bytes) }

    /// Decompresses bytes whose decoded size is known.
    ///
    /// - Parameters:
    ///   - bytes: One zlib stream.
    ///   - decodedSize: The exact number of decoded bytes.
    /// - Returns: The decoded bytes.
    /// - Throws: ``CompressionError`` when the bytes are damaged, or result in another number of bytes.
    public func decompress(_ bytes: ArraySlice<UInt8>, decodedSize: Int) throws -> [UInt8] {
        try self.engine.decompress(bytes, size: .exactly(decodedSize))
    }

    /// Decompresses bytes whose decoded size is not known.
    ///
    /// - Parameters:
    ///   - bytes: One zlib stream.
    ///   - limit: The most bytes to decode.
    /// - Returns: The decoded bytes.
    /// - Throws: ``CompressionError`` when the bytes are damaged, or result in more than `limit` bytes.
    public func decompress(_ bytes: ArraySlice<UInt8>, limit: Int) throws -> [UInt8] {
        try self.engine.decompress(bytes, size: .atMost(limit))
    }
}

extension CacheCompression where Self == ZlibCompression {
    /// Compresses in the zlib format.
    ///
    /// - Parameter level: 0 (store only) to 9 (smallest).
    /// - Returns: The compression.
    public static func zlib(level: Int = 6) -> Self { ZlibCompression(level: level) }
}
