// SPDX-License-Identifier: Apache-2.0

#if LZ4
import CLZ4

/// The state that the library needs to read one frame.
///
/// Sendable because the pool gives it to one call at a time.
@safe final class LZ4FrameReader: CompressionContext, @unchecked Sendable {
    private let context: OpaquePointer
    /// Whether the last frame had blocks of 1 or 4 MB, for which the library allocates buffers of that size.
    private(set) var isLarge = false

    init() throws {
        var context: OpaquePointer?
        let status = unsafe LZ4F_createDecompressionContext(&context, UInt32(LZ4F_VERSION))
        guard let context = unsafe context, LZ4F_isError(status) == 0 else {
            throw CompressionError.failed("LZ4 cannot start")
        }
        unsafe self.context = context
    }

    deinit { unsafe LZ4F_freeDecompressionContext(self.context) }

    func decompress(_ bytes: UnsafeRawBufferPointer, size: DecodedSize) throws -> [UInt8] {
        unsafe LZ4F_resetDecompressionContext(self.context)
        var frame = LZ4F_frameInfo_t()
        var header = bytes.count
        try Self.check(unsafe LZ4F_getFrameInfo(self.context, &frame, bytes.baseAddress, &header))
        guard frame.dictID == 0 else {
            throw CompressionError(.unknownDictionary, message: "the data needs the LZ4 dictionary \(frame.dictID)")
        }
        self.isLarge = frame.blockSizeID.rawValue > LZ4F_max256KB.rawValue
        // Each byte of a length stands for at most 255 bytes. A frame that states no size has a zero there.
        let announced = frame.contentSize == 0 ? nil : Int(clamping: frame.contentSize)
        let evidence = DecodedSize.Evidence(packed: bytes.count, expansion: 255, announced: announced)
        let blocks = unsafe UnsafeRawBufferPointer(rebasing: bytes.dropFirst(header))
        return try unsafe size.fill(evidence) { try unsafe self.decompress(blocks: blocks, into: $0, size: size) }
    }

    /// Decompresses what follows the header.
    private func decompress(
        blocks: UnsafeRawBufferPointer,
        into buffer: UnsafeMutableRawBufferPointer,
        size: DecodedSize
    ) throws -> Int {
        var options = LZ4F_decompressOptions_t()
        options.stableDst = 1
        var (consumed, count) = (0, 0)
        while true {
            var (input, output) = (blocks.count - consumed, buffer.count - count)
            let missing = unsafe LZ4F_decompress(
                self.context,
                buffer.baseAddress.map { unsafe $0 + count },
                &output,
                blocks.baseAddress.map { unsafe $0 + consumed },
                &input,
                &options
            )
            try Self.check(missing)
            (consumed, count) = (consumed + input, count + output)
            if missing == 0 {
                guard consumed == blocks.count else { throw CompressionError.trailing(blocks.count - consumed) }
                return count
            }
            if input == 0, output == 0 {
                throw count == buffer.count && consumed < blocks.count ? size.overflow : CompressionError.truncated
            }
        }
    }

    private static func check(_ status: Int) throws {
        guard LZ4F_isError(status) != 0 else { return }
        let name = unsafe String(cString: LZ4F_getErrorName(status))
        throw name == "ERROR_frameHeader_incomplete" ? CompressionError.truncated : .damaged("LZ4: \(name)")
    }
}

/// Compresses into one frame.
enum LZ4FrameWriter {
    static func compress(_ bytes: UnsafeRawBufferPointer) throws -> [UInt8] {
        var preferences = LZ4F_preferences_t()
        preferences.frameInfo.contentSize = UInt64(bytes.count)
        let bound = unsafe LZ4F_compressFrameBound(bytes.count, &preferences)
        return try unsafe Array(atMost: bound) { buffer in
            let count = unsafe LZ4F_compressFrame(
                buffer.baseAddress,
                buffer.count,
                bytes.baseAddress,
                bytes.count,
                &preferences
            )
            guard LZ4F_isError(count) == 0 else { throw CompressionError.failed("LZ4 cannot compress") }
            return count
        }
    }
}
#endif
