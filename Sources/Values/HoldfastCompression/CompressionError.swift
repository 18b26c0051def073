// SPDX-License-Identifier: Apache-2.0

/// The reason why bytes cannot be compressed or decompressed, or why a dictionary cannot be used.
///
/// Messages contain sizes and ids, never parts of values.
public struct CompressionError: Error, Sendable, Hashable {
    /// The kind of an error.
    ///
    /// A code never changes its meaning.
    public struct Code: Sendable, Hashable, CustomStringConvertible {
        /// The code's name.
        public let description: String

        /// The compressed bytes end in the middle of the data.
        public static let truncated = Code(description: "truncated")
        /// The compressed bytes contradict themselves or their checksum.
        public static let damaged = Code(description: "damaged")
        /// More bytes follow the end of the compressed data.
        public static let trailingBytes = Code(description: "trailingBytes")
        /// The compressed bytes have another format.
        public static let unknownFormat = Code(description: "unknownFormat")
        /// The data ends before the expected decoded size.
        public static let tooShort = Code(description: "tooShort")
        /// The data continues after the expected decoded size.
        public static let tooLong = Code(description: "tooLong")
        /// The data is larger than the limit of the caller.
        public static let overLimit = Code(description: "overLimit")
        /// The compressed bytes are too few for the size that they or the caller announce.
        public static let implausibleSize = Code(description: "implausibleSize")
        /// The data was compressed with a dictionary that is not there.
        public static let unknownDictionary = Code(description: "unknownDictionary")
        /// The bytes are not a dictionary, or there are too few samples to make one.
        public static let invalidDictionary = Code(description: "invalidDictionary")
        /// The library for this format failed, for example for want of memory.
        public static let failed = Code(description: "failed")
    }

    /// The kind of error.
    public let code: Code
    /// The message.
    public let message: String

    /// Creates an error.
    ///
    /// - Parameters:
    ///   - code: The kind of error.
    ///   - message: The message.
    public init(_ code: Code, message: String) {
        self.code = code
        self.message = message
    }
}

extension CompressionError: CustomStringConvertible {
    /// The code and the message.
    public var description: String { "\(self.code): \(self.message)" }
}

extension CompressionError {
    static let truncated = CompressionError(.truncated, message: "the compressed bytes end in the middle of the data")

    static func damaged(_ reason: String) -> CompressionError { CompressionError(.damaged, message: reason) }

    static func trailing(_ count: Int) -> CompressionError {
        CompressionError(.trailingBytes, message: "\(count) bytes follow the end of the compressed data")
    }

    static func unknownFormat(_ expected: String) -> CompressionError {
        CompressionError(.unknownFormat, message: "the bytes do not begin as \(expected) does")
    }

    static func failed(_ reason: String) -> CompressionError { CompressionError(.failed, message: reason) }
}

extension ArraySlice<UInt8> {
    /// Checks the bytes by which a format is recognised.
    ///
    /// - Parameters:
    ///   - magic: How the format begins.
    ///   - format: Its name for the message.
    /// - Throws: ``CompressionError`` if the bytes begin differently, or end before.
    func check(magic: [UInt8], of format: String) throws {
        guard magic.starts(with: self.prefix(magic.count)) else { throw CompressionError.unknownFormat(format) }
        guard self.count >= magic.count else { throw CompressionError.truncated }
    }
}
