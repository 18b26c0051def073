// SPDX-License-Identifier: Apache-2.0

#if Zstd
/// What the values of a cache have in common, so that small values need not repeat it.
///
/// Small values with the same structure, such as JSON records of a few hundred bytes, hardly become smaller without a
/// dictionary, and much smaller with one. All programs that read them need the dictionary: store it before the first value
/// that uses it, and keep it as long as such values exist.
public struct ZstdDictionary: Sendable {
    /// The sizes that a dictionary can have when it is trained.
    private static let sizes = 256...(64 << 20)

    /// The id that each value names, never 0.
    public let id: UInt32
    /// The dictionary, for ``init(bytes:)`` in other programs and for the `zstd` program.
    public let bytes: [UInt8]

    let table: ZstdDecompressionTable

    /// Loads a dictionary that was trained here or with `zstd --train`.
    ///
    /// - Parameter bytes: The dictionary.
    /// - Throws: ``CompressionError`` with ``CompressionError/Code/invalidDictionary`` if the bytes are damaged or have no
    ///   id.
    public init(bytes: [UInt8]) throws {
        let id = ZstdTrainer.id(of: bytes)
        guard id != 0 else {
            throw CompressionError(.invalidDictionary, message: "the bytes are not a zstd dictionary with an id")
        }
        // Reading checks less than writing does, so both are tried.
        guard let table = ZstdDecompressionTable(bytes), ZstdCompressionTable(bytes, level: 1) != nil else {
            throw CompressionError(.invalidDictionary, message: "the zstd dictionary \(id) is damaged")
        }
        self.id = id
        self.bytes = bytes
        self.table = table
    }

    /// Trains a dictionary on typical values.
    ///
    /// This takes about a second of processor time for each megabyte of samples. Equal samples result in the same dictionary with
    /// the same id.
    ///
    /// - Parameters:
    ///   - samples: Encoded values. A thousand or more are good, with a hundred times the size of the dictionary together.
    ///   - size: The most bytes of the dictionary. 16 KB to 110 KB are usual.
    /// - Returns: The dictionary.
    /// - Throws: ``CompressionError`` with ``CompressionError/Code/invalidDictionary`` if there are too few samples.
    public static func trained(on samples: some Collection<[UInt8]>, size: Int) throws -> ZstdDictionary {
        guard self.sizes ~= size else {
            throw CompressionError(
                .invalidDictionary,
                message: "a dictionary must have 256 bytes to 64 MB, not \(size)"
            )
        }
        return try ZstdDictionary(
            bytes: ZstdTrainer.train(on: Array(samples.joined()), sizes: samples.map(\.count), size: size)
        )
    }
}
#endif
