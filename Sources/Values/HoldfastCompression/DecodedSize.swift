// SPDX-License-Identifier: Apache-2.0

/// How many decoded bytes the caller accepts.
///
/// All decoders get their buffer from here: it is chosen once, before anything is decoded, and never grows.
enum DecodedSize {
    case exactly(Int)
    case atMost(Int)

    /// The most bytes that the C libraries can count.
    static let largest = Int(UInt32.max)

    /// The decoded size according to the compressed bytes.
    struct Evidence {
        /// The number of compressed bytes.
        let packed: Int
        /// The most bytes that one compressed byte can result in, by the definition of the format.
        let expansion: Int
        /// The decoded size that the compressed bytes state.
        var announced: Int?

        /// The most bytes that the compressed bytes can result in.
        var reachable: Int {
            let (product, isTooLarge) = self.packed.multipliedReportingOverflow(by: self.expansion)
            return isTooLarge ? .max : product
        }
    }

    /// The error for data that continues when the buffer is full.
    var overflow: CompressionError {
        switch self {
        case .exactly(let size):
            CompressionError(.tooLong, message: "the data goes on after the expected \(size) bytes")
        case .atMost(let limit):
            CompressionError(.overLimit, message: "the data is larger than the limit of \(limit) bytes")
        }
    }

    /// Allocates the buffer for the decoded bytes, and has it filled.
    ///
    /// - Parameters:
    ///   - evidence: The size according to the compressed bytes.
    ///   - decode: Writes the decoded bytes into a buffer, and returns how many there are.
    /// - Returns: The decoded bytes.
    /// - Throws: ``CompressionError`` before anything is allocated, if the size cannot be right; errors of `decode`; and
    ///   ``CompressionError/Code/tooShort``.
    func fill(_ evidence: Evidence, decode: (UnsafeMutableRawBufferPointer) throws -> Int) throws -> [UInt8] {
        let capacity = try self.capacity(for: evidence)
        if case .atMost = self, evidence.announced == nil {
            // The size is known only afterwards: the value gets an array of its own size.
            let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: capacity, alignment: 16)
            defer { unsafe buffer.deallocate() }
            let count = try unsafe decode(buffer)
            return unsafe Array(copying: buffer, count: count)
        }
        let bytes = try unsafe [UInt8](unsafeUninitializedCapacity: capacity) { buffer, count in
            let whole = unsafe UnsafeMutableRawBufferPointer(start: buffer.baseAddress, count: capacity)
            count = try unsafe decode(whole)
        }
        guard bytes.count == capacity else { throw Self.short(bytes.count, expected: capacity) }
        return bytes
    }

    /// The size of the buffer.
    private func capacity(for evidence: Evidence) throws -> Int {
        let size: Int
        switch self {
        case .exactly(let expected):
            if let announced = evidence.announced, announced != expected {
                throw announced < expected ? Self.short(announced, expected: expected) : self.overflow
            }
            size = expected
        case .atMost(let limit):
            if let announced = evidence.announced, announced > limit { throw self.overflow }
            size = evidence.announced ?? min(limit, evidence.reachable, Self.largest)
        }
        guard 0...Self.largest ~= size, size <= evidence.reachable else {
            throw CompressionError(
                .implausibleSize,
                message: "\(evidence.packed) compressed bytes cannot result in \(size) bytes"
            )
        }
        return size
    }

    private static func short(_ count: Int, expected: Int) -> CompressionError {
        CompressionError(.tooShort, message: "the data ends after \(count) of the expected \(expected) bytes")
    }
}

extension [UInt8] {
    /// Creates an array from what a compressor writes into a temporary buffer.
    ///
    /// - Parameters:
    ///   - capacity: The most bytes that the compressor can write.
    ///   - compress: Writes into the buffer, and returns how many bytes it has written.
    /// - Throws: Errors of `compress`.
    init(atMost capacity: Int, compress: (UnsafeMutableRawBufferPointer) throws -> Int) throws {
        self = try unsafe withUnsafeTemporaryAllocation(byteCount: capacity, alignment: 16) { buffer in
            let count = try unsafe compress(buffer)
            return unsafe Array(copying: buffer, count: count)
        }
    }

    /// Copies the first bytes of a buffer.
    fileprivate init(copying buffer: UnsafeMutableRawBufferPointer, count: Int) {
        unsafe self.init(unsafeUninitializedCapacity: count) { target, initialized in
            unsafe UnsafeMutableRawBufferPointer(target).copyMemory(
                from: UnsafeRawBufferPointer(rebasing: buffer[..<count])
            )
            initialized = count
        }
    }
}
