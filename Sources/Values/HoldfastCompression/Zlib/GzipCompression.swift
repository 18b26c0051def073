// SPDX-License-Identifier: Apache-2.0

public import HoldfastCache

/// Compresses with gzip, which every language and the command line can read.
///
/// A value is one gzip member; members that follow it are trailing bytes. Equal bytes are compressed to equal bytes: the
/// header has no time and no name.
public struct GzipCompression: SelfContainedCompression {
    private let engine: ZlibEngine

    /// 1.
    public let id: UInt8 = 1
    /// `gzip`.
    public let name = "gzip"

    /// Creates the compression.
    ///
    /// - Parameter level: 0 (store only) to 9 (smallest). Other numbers count as the nearest.
    public init(level: Int = 6) { self.engine = ZlibEngine(format: .gzip, level: level) }

    /// Compresses bytes.
    ///
    /// - Parameter bytes: The bytes.
    /// - Returns: One gzip member.
    /// - Throws: ``CompressionError`` when there is no memory, or for more than 4 GB.
    public func compress(_ bytes: ArraySlice<UInt8>) throws -> [UInt8] { try self.engine.compress(bytes) }

    /// Decompresses bytes whose decoded size is known.
    ///
    /// - Parameters:
    ///   - bytes: One gzip member.
    ///   - decodedSize: The exact number of decoded bytes.
    /// - Returns: The decoded bytes.
    /// - Throws: ``CompressionError`` when the bytes are damaged, or result in another number of bytes.
    public func decompress(_ bytes: ArraySlice<UInt8>, decodedSize: Int) throws -> [UInt8] {
        try self.engine.decompress(bytes, size: .exactly(decodedSize))
    }

    /// Decompresses bytes whose decoded size is not known.
    ///
    /// - Parameters:
    ///   - bytes: One gzip member.
    ///   - limit: The most bytes to decode.
    /// - Returns: The decoded bytes.
    /// - Throws: ``CompressionError`` when the bytes are damaged, or result in more than `limit` bytes.
    public func decompress(_ bytes: ArraySlice<UInt8>, limit: Int) throws -> [UInt8] {
        try self.engine.decompress(bytes, size: .atMost(limit))
    }
}

extension CacheCompression where Self == GzipCompression {
    /// Compresses with gzip.
    ///
    /// - Parameter level: 0 (store only) to 9 (smallest).
    /// - Returns: The compression.
    public static func gzip(level: Int = 6) -> Self { GzipCompression(level: level) }
}
