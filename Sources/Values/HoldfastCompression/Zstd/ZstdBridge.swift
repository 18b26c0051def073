// SPDX-License-Identifier: Apache-2.0

#if Zstd
import CZstd

/// The working memory to compress one value.
///
/// Sendable because the pool gives it to one call at a time.
@safe final class ZstdCompressor: CompressionContext, @unchecked Sendable {
    private let context: OpaquePointer

    /// Whether the context has grown beyond 8 MB, as it does for large values at high levels.
    var isLarge: Bool { unsafe ZSTD_sizeof_CCtx(self.context) > 8 << 20 }

    init() throws {
        guard let context = unsafe ZSTD_createCCtx() else { throw CompressionError.failed("zstd has no memory") }
        unsafe self.context = context
    }

    deinit { unsafe ZSTD_freeCCtx(self.context) }

    /// Compresses into one frame that states its decoded size and the id of the dictionary.
    func compress(_ bytes: UnsafeRawBufferPointer, level: Int32, table: ZstdCompressionTable?) throws -> [UInt8] {
        try unsafe Array(atMost: ZSTD_compressBound(bytes.count)) { buffer in
            let (target, source) = (buffer.baseAddress, bytes.baseAddress)
            let count =
                if let table {
                    unsafe ZSTD_compress_usingCDict(
                        self.context,
                        target,
                        buffer.count,
                        source,
                        bytes.count,
                        table.pointer
                    )
                } else {
                    unsafe ZSTD_compressCCtx(self.context, target, buffer.count, source, bytes.count, level)
                }
            guard ZSTD_isError(count) == 0 else { throw CompressionError.failed(ZstdFrame.message(for: count)) }
            return count
        }
    }
}

/// The working memory to decompress one value.
///
/// Sendable because the pool gives it to one call at a time.
@safe final class ZstdDecompressor: CompressionContext, @unchecked Sendable {
    private let context: OpaquePointer
    let isLarge = false

    init() throws {
        guard let context = unsafe ZSTD_createDCtx() else { throw CompressionError.failed("zstd has no memory") }
        unsafe self.context = context
    }

    deinit { unsafe ZSTD_freeDCtx(self.context) }

    /// Decompresses one frame into a buffer that must be large enough.
    ///
    /// - Returns: The number of decoded bytes.
    func decompress(
        _ bytes: UnsafeRawBufferPointer,
        into buffer: UnsafeMutableRawBufferPointer,
        size: DecodedSize,
        table: ZstdDecompressionTable?
    ) throws -> Int {
        let (target, source) = (buffer.baseAddress, bytes.baseAddress)
        let count = unsafe ZSTD_decompress_usingDDict(
            self.context,
            target,
            buffer.count,
            source,
            bytes.count,
            table?.pointer
        )
        guard ZSTD_isError(count) == 0 else {
            switch ZSTD_getErrorCode(count) {
            case ZSTD_error_dstSize_tooSmall: throw size.overflow
            // The frame is complete, so a part of it has a wrong size.
            case ZSTD_error_srcSize_wrong: throw CompressionError.damaged(ZstdFrame.message(for: count))
            default: throw ZstdFrame.error(for: count)
            }
        }
        return count
    }
}

/// What can be read of a frame without decompressing it.
struct ZstdFrame {
    /// The decoded size, if the frame states it.
    let decodedSize: Int?
    /// The id of the dictionary, or 0.
    let dictionary: UInt32

    /// Reads the header, and finds the end of the frame.
    ///
    /// - Parameter bytes: One frame.
    /// - Throws: ``CompressionError`` when the bytes are not exactly one frame.
    init(_ bytes: UnsafeRawBufferPointer) throws {
        let count = unsafe ZSTD_findFrameCompressedSize(bytes.baseAddress, bytes.count)
        guard ZSTD_isError(count) == 0 else { throw Self.error(for: count) }
        guard count == bytes.count else { throw CompressionError.trailing(bytes.count - count) }
        let size = unsafe ZSTD_getFrameContentSize(bytes.baseAddress, bytes.count)
        guard size != holdfast_zstd_size_error else { throw CompressionError.damaged("the frame has no valid header") }
        self.decodedSize = size == holdfast_zstd_size_unknown ? nil : Int(clamping: size)
        self.dictionary = unsafe ZSTD_getDictID_fromFrame(bytes.baseAddress, bytes.count)
    }

    static func message(for result: Int) -> String { unsafe "zstd: \(String(cString: ZSTD_getErrorName(result)))" }

    static func error(for result: Int) -> CompressionError {
        switch ZSTD_getErrorCode(result) {
        case ZSTD_error_srcSize_wrong: .truncated
        case ZSTD_error_memory_allocation: .failed(self.message(for: result))
        default: .damaged(self.message(for: result))
        }
    }
}

/// A dictionary that is prepared for compressing at one level.
///
/// Sendable because the library only reads it.
@safe final class ZstdCompressionTable: @unchecked Sendable {
    fileprivate let pointer: OpaquePointer

    /// - Returns: `nil` if the bytes are no valid dictionary, or without memory.
    init?(_ dictionary: [UInt8], level: Int32) {
        guard let pointer = unsafe ZSTD_createCDict(dictionary, dictionary.count, level) else { return nil }
        unsafe self.pointer = pointer
    }

    deinit { unsafe ZSTD_freeCDict(self.pointer) }
}

/// A dictionary that is prepared for decompressing.
///
/// Sendable because the library only reads it.
@safe final class ZstdDecompressionTable: @unchecked Sendable {
    fileprivate let pointer: OpaquePointer

    /// - Returns: `nil` if the bytes are no valid dictionary, or without memory.
    init?(_ dictionary: [UInt8]) {
        guard let pointer = unsafe ZSTD_createDDict(dictionary, dictionary.count) else { return nil }
        unsafe self.pointer = pointer
    }

    deinit { unsafe ZSTD_freeDDict(self.pointer) }
}

/// Makes dictionaries.
enum ZstdTrainer {
    /// The id in the header of a dictionary, or 0 if the bytes have no such header.
    static func id(of dictionary: [UInt8]) -> UInt32 { unsafe ZDICT_getDictID(dictionary, dictionary.count) }

    /// Trains a dictionary.
    ///
    /// - Parameters:
    ///   - samples: All samples in a row.
    ///   - sizes: The size of each.
    ///   - size: The most bytes of the dictionary.
    /// - Returns: The dictionary.
    /// - Throws: ``CompressionError`` when the samples are too few or too much alike.
    static func train(on samples: [UInt8], sizes: [Int], size: Int) throws -> [UInt8] {
        try unsafe Array(atMost: size) { buffer in
            let count = unsafe ZDICT_trainFromBuffer(
                buffer.baseAddress,
                buffer.count,
                samples,
                sizes,
                UInt32(truncatingIfNeeded: sizes.count)
            )
            guard ZDICT_isError(count) == 0 else {
                throw CompressionError(
                    .invalidDictionary,
                    message: """
                        no dictionary of \(size) bytes can be made from \(sizes.count) samples with \(samples.count) bytes; \
                        use samples with a hundred times its size
                        """
                )
            }
            return count
        }
    }
}
#endif
