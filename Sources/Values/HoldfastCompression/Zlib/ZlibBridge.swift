// SPDX-License-Identifier: Apache-2.0

import CZlib

/// The two formats that zlib writes around the same compressed data.
enum ZlibFormat {
    case gzip
    case zlib

    /// The parameter by which zlib chooses the format: a window of 32 KiB, and 16 for gzip.
    var windowBits: Int32 { self == .gzip ? 15 + 16 : 15 }

    /// Checks how compressed bytes begin.
    ///
    /// - Parameter bytes: The bytes.
    /// - Throws: ``CompressionError`` if they have another format, or if there are none.
    func check(_ bytes: ArraySlice<UInt8>) throws {
        switch self {
        case .gzip: try bytes.check(magic: [0x1F, 0x8B], of: "gzip")
        case .zlib:
            // The method, and a remainder that makes the first two bytes a multiple of 31.
            guard let first = bytes.first else { throw CompressionError.truncated }
            let remainder = bytes.dropFirst().first.map { (Int(first) << 8 | Int($0)) % 31 } ?? 0
            guard first & 0x0F == 8, remainder == 0 else { throw CompressionError.unknownFormat("zlib") }
        }
    }
}

/// A stream of zlib, whose address must not change.
///
/// Sendable because the pool gives it to one call at a time.
@safe class ZlibStream: CompressionContext, @unchecked Sendable {
    fileprivate let stream: UnsafeMutablePointer<z_stream>
    let isLarge = false

    fileprivate init() {
        unsafe self.stream = .allocate(capacity: 1)
        unsafe self.stream.initialize(to: z_stream())
    }

    deinit { unsafe self.stream.deallocate() }

    fileprivate func setInput(_ bytes: UnsafeRawBufferPointer) {
        let start = unsafe bytes.assumingMemoryBound(to: UInt8.self).baseAddress
        unsafe self.stream.pointee.next_in = unsafe UnsafeMutablePointer(mutating: start)
        unsafe self.stream.pointee.avail_in = UInt32(truncatingIfNeeded: bytes.count)
    }

    fileprivate func setOutput(_ buffer: UnsafeMutableRawBufferPointer) {
        unsafe self.stream.pointee.next_out = unsafe buffer.assumingMemoryBound(to: UInt8.self).baseAddress
        unsafe self.stream.pointee.avail_out = UInt32(truncatingIfNeeded: buffer.count)
    }
}

/// Compresses with zlib.
final class Deflater: ZlibStream, @unchecked Sendable {
    /// Allocates the working memory of zlib, about 270 KB.
    init(format: ZlibFormat, level: Int32) throws {
        super.init()
        let status = unsafe deflateInit2_(
            self.stream,
            level,
            Z_DEFLATED,
            format.windowBits,
            8,
            Z_DEFAULT_STRATEGY,
            ZLIB_VERSION,
            Int32(MemoryLayout<z_stream>.size)
        )
        guard status == Z_OK else { throw CompressionError.failed("zlib cannot start: error \(status)") }
    }

    deinit { unsafe deflateEnd(self.stream) }

    func compress(_ bytes: UnsafeRawBufferPointer) throws -> [UInt8] {
        unsafe deflateReset(self.stream)
        let bound = unsafe Int(deflateBound(self.stream, UInt(bytes.count)))
        guard bytes.count <= DecodedSize.largest, bound <= DecodedSize.largest else {
            throw CompressionError.failed("zlib compresses at most 4 GB")
        }
        return try unsafe Array(atMost: bound) { buffer in
            unsafe self.setInput(bytes)
            unsafe self.setOutput(buffer)
            let status = unsafe deflate(self.stream, Z_FINISH)
            guard status == Z_STREAM_END else { throw CompressionError.failed("zlib cannot compress: error \(status)") }
            return unsafe buffer.count - Int(self.stream.pointee.avail_out)
        }
    }
}

/// Decompresses with zlib.
final class Inflater: ZlibStream, @unchecked Sendable {
    /// Allocates the working memory of zlib, about 40 KB.
    init(format: ZlibFormat) throws {
        super.init()
        let size = unsafe Int32(MemoryLayout<z_stream>.size)
        let status = unsafe inflateInit2_(self.stream, format.windowBits, ZLIB_VERSION, size)
        guard status == Z_OK else { throw CompressionError.failed("zlib cannot start: error \(status)") }
    }

    deinit { unsafe inflateEnd(self.stream) }

    /// Decompresses into a buffer that must be large enough.
    ///
    /// - Returns: The number of decoded bytes.
    func decompress(
        _ bytes: UnsafeRawBufferPointer,
        into buffer: UnsafeMutableRawBufferPointer,
        size: DecodedSize
    ) throws -> Int {
        unsafe inflateReset(self.stream)
        unsafe self.setInput(bytes)
        unsafe self.setOutput(buffer)
        var status = unsafe inflate(self.stream, Z_FINISH)
        let count = unsafe buffer.count - Int(self.stream.pointee.avail_out)
        if status == Z_BUF_ERROR || status == Z_OK, count == buffer.count {
            // The buffer is full. Whether the data continues or was cut off shows when there is room for one more byte.
            status = try unsafe withUnsafeTemporaryAllocation(byteCount: 1, alignment: 1) { spare in
                unsafe self.setOutput(spare)
                let status = unsafe inflate(self.stream, Z_FINISH)
                guard unsafe self.stream.pointee.avail_out == 1 else { throw size.overflow }
                return status
            }
        }
        switch status {
        case Z_STREAM_END:
            let rest = unsafe Int(self.stream.pointee.avail_in)
            guard rest == 0 else { throw CompressionError.trailing(rest) }
            return count
        case Z_BUF_ERROR, Z_OK: throw CompressionError.truncated
        case Z_DATA_ERROR:
            throw CompressionError.damaged(
                unsafe self.stream.pointee.msg.map { unsafe String(cString: $0) } ?? "invalid data"
            )
        case Z_NEED_DICT: throw CompressionError(.unknownDictionary, message: "the data needs a dictionary of zlib")
        default: throw CompressionError.failed("zlib cannot decompress: error \(status)")
        }
    }
}

/// One format at one level, with the streams for it.
final class ZlibEngine: Sendable {
    private let format: ZlibFormat
    private let deflaters: ContextPool<Deflater>
    private let inflaters: ContextPool<Inflater>

    init(format: ZlibFormat, level: Int) {
        let level = Int32(min(max(level, 0), 9))
        self.format = format
        self.deflaters = ContextPool { try Deflater(format: format, level: level) }
        self.inflaters = ContextPool { try Inflater(format: format) }
    }

    func compress(_ bytes: ArraySlice<UInt8>) throws -> [UInt8] {
        try self.deflaters.withContext { deflater in
            try unsafe bytes.withUnsafeBytes { try unsafe deflater.compress($0) }
        }
    }

    func decompress(_ bytes: ArraySlice<UInt8>, size: DecodedSize) throws -> [UInt8] {
        try self.format.check(bytes)
        guard bytes.count <= DecodedSize.largest else { throw CompressionError.failed("zlib reads at most 4 GB") }
        // A match of 258 bytes takes two bits at least.
        return try unsafe size.fill(DecodedSize.Evidence(packed: bytes.count, expansion: 1032)) { buffer in
            try self.inflaters.withContext { inflater in
                try unsafe bytes.withUnsafeBytes { try unsafe inflater.decompress($0, into: buffer, size: size) }
            }
        }
    }
}
