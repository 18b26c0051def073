// SPDX-License-Identifier: Apache-2.0

#if Zstd
public import HoldfastCache

/// Compresses with zstd, on request with a dictionary for small values of the same kind.
///
/// To change the dictionary, first give all programs the new one among `olderDictionaries`, then make it the `dictionary`.
public struct ZstdCompression: SelfContainedCompression {
    private let level: Int32
    private let dictionary: ZstdDictionary?
    private let table: ZstdCompressionTable?
    private let readable: [UInt32: ZstdDictionary]
    private let compressors = ContextPool<ZstdCompressor> { try ZstdCompressor() }
    private let decompressors = ContextPool<ZstdDecompressor> { try ZstdDecompressor() }

    /// 4.
    public let id: UInt8 = 4
    /// `zstd`.
    public let name = "zstd"

    /// The id of the dictionary of new values; `nil` without one.
    var dictionaryID: UInt32? { self.dictionary?.id }

    /// Creates the compression.
    ///
    /// - Parameters:
    ///   - level: 1 (fastest) to 22 (smallest); negative levels are faster still. Other numbers count as the nearest.
    ///   - dictionary: The dictionary for new values.
    ///   - olderDictionaries: Further dictionaries, to read values that name them.
    public init(level: Int = 3, dictionary: ZstdDictionary? = nil, olderDictionaries: [ZstdDictionary] = []) {
        self.level = Int32(min(max(level, -100), 22))
        self.dictionary = dictionary
        self.table = dictionary.flatMap { [level = self.level] in ZstdCompressionTable($0.bytes, level: level) }
        let all = olderDictionaries + (dictionary.map { [$0] } ?? [])
        self.readable = Dictionary(all.map { ($0.id, $0) }) { $1 }
    }

    /// Compresses bytes.
    ///
    /// - Parameter bytes: The bytes.
    /// - Returns: One frame that states its decoded size and the id of the dictionary.
    /// - Throws: ``CompressionError`` when there is no memory.
    public func compress(_ bytes: ArraySlice<UInt8>) throws -> [UInt8] {
        guard self.dictionary == nil || self.table != nil else { throw CompressionError.failed("zstd has no memory") }
        return try self.compressors.withContext { compressor in
            try unsafe bytes.withUnsafeBytes {
                try unsafe compressor.compress($0, level: self.level, table: self.table)
            }
        }
    }

    /// Decompresses bytes whose decoded size is known.
    ///
    /// - Parameters:
    ///   - bytes: One frame.
    ///   - decodedSize: The exact number of decoded bytes.
    /// - Returns: The decoded bytes.
    /// - Throws: ``CompressionError`` when the bytes are damaged, result in another number of bytes, or name another
    ///   dictionary.
    public func decompress(_ bytes: ArraySlice<UInt8>, decodedSize: Int) throws -> [UInt8] {
        try self.decompress(bytes, size: .exactly(decodedSize))
    }

    /// Decompresses bytes whose decoded size is not known.
    ///
    /// - Parameters:
    ///   - bytes: One frame.
    ///   - limit: The most bytes to decode.
    /// - Returns: The decoded bytes.
    /// - Throws: ``CompressionError`` when the bytes are damaged, result in more than `limit` bytes, or name another
    ///   dictionary.
    public func decompress(_ bytes: ArraySlice<UInt8>, limit: Int) throws -> [UInt8] {
        try self.decompress(bytes, size: .atMost(limit))
    }

    private func decompress(_ bytes: ArraySlice<UInt8>, size: DecodedSize) throws -> [UInt8] {
        try bytes.check(magic: [0x28, 0xB5, 0x2F, 0xFD], of: "a zstd frame")
        return try unsafe bytes.withUnsafeBytes { bytes in
            let frame = try unsafe ZstdFrame(bytes)
            let table = try self.table(for: frame)
            // A block of 128 KiB that repeats one byte takes four bytes.
            let evidence = DecodedSize.Evidence(
                packed: bytes.count,
                expansion: 1 << 15,
                announced: frame.decodedSize
            )
            return try unsafe size.fill(evidence) { buffer in
                try self.decompressors.withContext {
                    try unsafe $0.decompress(bytes, into: buffer, size: size, table: table)
                }
            }
        }
    }

    /// Finds the dictionary that a frame names.
    ///
    /// Frames without an id may have been written with the current one.
    private func table(for frame: ZstdFrame) throws -> ZstdDecompressionTable? {
        guard frame.dictionary != 0 else { return self.dictionary?.table }
        if let dictionary = self.readable[frame.dictionary] { return dictionary.table }
        let known = self.readable.keys.sorted().map(String.init).joined(separator: ", ")
        throw CompressionError(
            .unknownDictionary,
            message:
                "the data needs the zstd dictionary \(frame.dictionary); there is \(known.isEmpty ? "none" : known)"
        )
    }
}

extension CacheCompression where Self == ZstdCompression {
    /// Compresses with zstd.
    ///
    /// - Parameters:
    ///   - level: 1 (fastest) to 22 (smallest).
    ///   - dictionary: The dictionary for new values.
    ///   - olderDictionaries: Further dictionaries, to read values that name them.
    /// - Returns: The compression.
    public static func zstd(
        level: Int = 3,
        dictionary: ZstdDictionary? = nil,
        olderDictionaries: [ZstdDictionary] = []
    ) -> Self {
        ZstdCompression(level: level, dictionary: dictionary, olderDictionaries: olderDictionaries)
    }
}
#endif
