// SPDX-License-Identifier: Apache-2.0

package import NIOCore

/// A command whose reply is expected.
package struct SentCommand: Sendable, Hashable {
    /// The name in small letters, such as `evalsha`.
    package let name: String
    /// The number of bytes.
    package let length: Int
    /// When it was sent.
    package let sentAt: NIODeadline

    /// The longest name that is read.
    private static let maximumName = 32

    /// Reads the name of an encoded command: `*COUNT`, `$LENGTH` and the name, each on a line.
    ///
    /// - Parameters:
    ///   - buffer: The buffer.
    ///   - index: The offset at which the command begins.
    ///   - length: The number of its bytes.
    ///   - time: When it was sent.
    init(in buffer: ByteBuffer, at index: Int, length: Int, sentAt time: NIODeadline) {
        let head = buffer.viewBytes(at: index, length: min(length, 3 * Self.maximumName)) ?? ByteBufferView()
        let lines = head.split(separator: UInt8(ascii: "\r"), maxSplits: 3, omittingEmptySubsequences: false)
        let name = lines.count > 2 ? lines[2].dropFirst().prefix(Self.maximumName) : []
        self.name = String(decoding: name, as: UTF8.self).lowercased()
        self.length = length
        self.sentAt = time
    }
}

extension RedisReply {
    /// The number of bytes of the reply in the protocol (RESP2).
    var encodedLength: Int {
        func digits(_ number: Int) -> Int { String(number).utf8.count }
        switch self {
        case .null: return 5  // $-1 and a line end
        case .integer(let number): return 3 + String(number).utf8.count
        case .status(let text), .error(let text): return 3 + text.utf8.count
        case .string(let bytes): return 5 + digits(bytes.count) + bytes.count
        case .array(let elements):
            return elements.reduce(3 + digits(elements.count)) { $0 + $1.encodedLength }
        }
    }
}
