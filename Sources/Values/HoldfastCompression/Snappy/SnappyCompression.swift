// SPDX-License-Identifier: Apache-2.0

#if Snappy
public import HoldfastCache

/// Compresses with Snappy in its raw format, as `snappy.compress` of python-snappy does.
///
/// The format has no magic number and no checksum, so damage can remain undetected here. Entries of the cache have a
/// checksum of their own.
public struct SnappyCompression: SelfContainedCompression {
    /// 3.
    public let id: UInt8 = 3
    /// `snappy`.
    public let name = "snappy"

    /// Creates the compression.
    public init() {}

    /// Compresses bytes.
    ///
    /// - Parameter bytes: The bytes.
    /// - Returns: The decoded size and the elements.
    /// - Throws: ``CompressionError`` for more than 4 GB.
    public func compress(_ bytes: ArraySlice<UInt8>) throws -> [UInt8] {
        try unsafe bytes.withUnsafeBytes { try unsafe SnappyBridge.compress($0) }
    }

    /// Decompresses bytes whose decoded size is known.
    ///
    /// - Parameters:
    ///   - bytes: The decoded size and the elements.
    ///   - decodedSize: The exact number of decoded bytes.
    /// - Returns: The decoded bytes.
    /// - Throws: ``CompressionError`` when the bytes are damaged, or result in another number of bytes.
    public func decompress(_ bytes: ArraySlice<UInt8>, decodedSize: Int) throws -> [UInt8] {
        try self.decompress(bytes, size: .exactly(decodedSize))
    }

    /// Decompresses bytes whose decoded size is not known.
    ///
    /// - Parameters:
    ///   - bytes: The decoded size and the elements.
    ///   - limit: The most bytes to decode.
    /// - Returns: The decoded bytes.
    /// - Throws: ``CompressionError`` when the bytes are damaged, or result in more than `limit` bytes.
    public func decompress(_ bytes: ArraySlice<UInt8>, limit: Int) throws -> [UInt8] {
        try self.decompress(bytes, size: .atMost(limit))
    }

    private func decompress(_ bytes: ArraySlice<UInt8>, size: DecodedSize) throws -> [UInt8] {
        var elements = bytes
        let announced = try SnappyElements.readSize(from: &elements)
        let evidence = DecodedSize.Evidence(
            packed: elements.count,
            expansion: SnappyBridge.expansion,
            announced: announced
        )
        return try unsafe size.fill(evidence) { try unsafe SnappyBridge.decompress(bytes, into: $0) }
    }
}

extension CacheCompression where Self == SnappyCompression {
    /// Compresses with Snappy in its raw format.
    public static var snappy: Self { SnappyCompression() }
}
#endif
