// SPDX-License-Identifier: Apache-2.0

import HoldfastTiers
import NIOCore

/// A part of a message of the Open Binary Client Protocol 2: length (4 bytes), flags (2) and content.
///
/// All numbers are little-endian. The first frame of a message has its header and the parameters of a fixed size; each
/// other parameter has frames of its own.
struct Frame: Sendable, Equatable {
    struct Flags: OptionSet, Sendable {
        let rawValue: UInt16

        /// The first frame of a message that is not split into fragments.
        static let wholeMessage = Flags(rawValue: 0xC000)
        /// The last frame of a message.
        static let final = Flags(rawValue: 0x2000)
        static let beginStructure = Flags(rawValue: 0x1000)
        static let endStructure = Flags(rawValue: 0x0800)
        static let null = Flags(rawValue: 0x0400)
        static let event = Flags(rawValue: 0x0200)
    }

    static let headLength = 6

    var flags: Flags = []
    var content = ByteBuffer()

    static func text(_ text: String?) -> Frame {
        text.map { Frame(content: ByteBuffer(string: $0)) } ?? Frame(flags: .null)
    }

    static func data(_ bytes: [UInt8]) -> Frame { Frame(content: ByteBuffer(bytes: bytes)) }

    /// The content; `nil` for a null frame.
    var bytes: [UInt8]? { self.flags.contains(.null) ? nil : Array(self.content.readableBytesView) }

    /// Returns the number at an offset of the content.
    func integer<Number: FixedWidthInteger>(at offset: Int, as type: Number.Type = Number.self) throws(CacheError)
        -> Number
    {
        guard let number = self.content.getInteger(at: self.content.readerIndex + offset, endianness: .little, as: type)
        else {
            throw MessageReader.unreadable
        }
        return number
    }
}

/// Cuts a stream of bytes into messages.
struct MessageReader: Sendable {
    static let unreadable = CacheError(
        .tierUnavailable,
        "the server sent something that is not the client protocol of Hazelcast; check host and port"
    )
    private static let longestMessage = 2 * CacheLimits.largestValue

    private var buffer = ByteBuffer()
    private var frames: [Frame] = []
    private var size = 0

    mutating func append(_ bytes: ByteBuffer) {
        self.buffer.discardReadBytes()
        self.buffer.writeImmutableBuffer(bytes)
    }

    /// Returns the frames of the next message, at least one; `nil` while it is incomplete.
    mutating func next() throws(CacheError) -> [Frame]? {
        while true {
            var rest = self.buffer
            guard let (length, bits) = rest.readMultipleIntegers(endianness: .little, as: (Int32, UInt16).self) else {
                return nil
            }
            let flags = Frame.Flags(rawValue: bits)
            guard length >= Frame.headLength, self.size + Int(length) <= Self.longestMessage,
                !self.frames.isEmpty || flags.contains(.wholeMessage)
            else { throw Self.unreadable }
            guard let content = rest.readSlice(length: Int(length) - Frame.headLength) else { return nil }
            self.buffer = rest
            self.size += Int(length)
            self.frames.append(Frame(flags: flags, content: content))
            guard flags.contains(.final) else { continue }
            defer { (self.frames, self.size) = ([], 0) }
            return self.frames
        }
    }
}
