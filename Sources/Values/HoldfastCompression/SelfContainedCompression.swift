// SPDX-License-Identifier: Apache-2.0

public import HoldfastCache

/// A compression whose bytes can be read without knowing their decoded size.
///
/// Use it for values that other programs wrote, such as django-redis, which stores compressed bytes and nothing else.
public protocol SelfContainedCompression: CacheCompression {
    /// Decompresses bytes whose decoded size is not known.
    ///
    /// - Parameters:
    ///   - bytes: One compressed value.
    ///   - limit: The most bytes to decode. No buffer is larger.
    /// - Returns: The decoded bytes.
    /// - Throws: When the bytes are damaged, or result in more than `limit` bytes.
    func decompress(_ bytes: ArraySlice<UInt8>, limit: Int) throws -> [UInt8]
}
