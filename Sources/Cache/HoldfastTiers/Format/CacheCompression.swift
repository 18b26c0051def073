// SPDX-License-Identifier: Apache-2.0

/// Makes encoded values smaller before they are stored in a shared tier.
///
/// Every version of the program that shares the tier must be able to decompress the bytes. Bytes that cannot be
/// decompressed are a cache miss and not an error.
public protocol CacheCompression: Sendable {
    /// The id of the compression in each entry: 1 to 255, unique and never reused.
    ///
    /// This library reserves 1 to 15: 1 is gzip, 2 the LZ4 frame format, 3 Snappy, 4 zstd, 5 the zlib format and 6 the
    /// framing format of Snappy. Programs use 16 to 255.
    var id: UInt8 { get }

    /// The name for statistics and messages, such as `gzip`.
    var name: String { get }

    /// Compresses bytes.
    ///
    /// - Parameter bytes: The bytes. There may be none.
    /// - Returns: The compressed bytes, which can be more than there were.
    /// - Throws: When the bytes cannot be compressed. They are stored as they are then.
    func compress(_ bytes: ArraySlice<UInt8>) throws -> [UInt8]

    /// Decompresses bytes whose decoded size is known.
    ///
    /// The caller compares the size with its limit first. An implementation allocates no more than the size, and nothing
    /// if the bytes are too few for it.
    ///
    /// - Parameters:
    ///   - bytes: What ``compress(_:)`` returned.
    ///   - decodedSize: The number of bytes that it was called with.
    /// - Returns: As many bytes as `decodedSize` says.
    /// - Throws: When the bytes are damaged, or result in another number of bytes.
    func decompress(_ bytes: ArraySlice<UInt8>, decodedSize: Int) throws -> [UInt8]
}
