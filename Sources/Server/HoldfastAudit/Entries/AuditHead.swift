// SPDX-License-Identifier: Apache-2.0

import Crypto
import HoldfastCore
import HoldfastSystem

/// The end of an audit log at some time: the number and the hash of its last entry.
///
/// Kept in another place, it proves later that no entry up to this one was changed or removed. Its text has the form
/// `NUMBER:HASH` or, from a log with a key, `NUMBER:HASH:SIGNATURE`.
public struct AuditHead: Sendable, Hashable, LosslessStringConvertible {
    /// The number of the entry; the first one of a log is 1.
    public let sequence: UInt64
    /// The hash of the entry, as 64 hexadecimal digits.
    public let hash: String
    /// The signature of number and hash, as 64 hexadecimal digits; `nil` if the log has no key.
    public let signature: String?

    init(sequence: UInt64, hash: String, signature: String? = nil) {
        self.sequence = sequence
        self.hash = hash
        self.signature = signature
    }

    /// What the first entry of a log follows.
    static let origin = AuditHead(sequence: 0, hash: String(repeating: "0", count: Self.hashLength))
    /// The number of digits of a hash, and of a signature.
    static let hashLength = 64

    /// Reads the text of a head; `nil` if it is not one.
    public init?(_ text: String) {
        let parts = text.split(separator: ":", omittingEmptySubsequences: false)
        guard (2...3).contains(parts.count), let sequence = Self.number(parts[0].utf8), sequence > 0,
            parts.dropFirst().allSatisfy({ $0.utf8.count == Self.hashLength && $0.utf8.allSatisfy(Self.isDigit) })
        else { return nil }
        self.init(sequence: sequence, hash: String(parts[1]), signature: parts.count == 3 ? String(parts[2]) : nil)
    }

    /// The text that ``init(_:)`` reads.
    public var description: String {
        "\(self.sequence):\(self.hash)" + (self.signature.map { ":\($0)" } ?? "")
    }

    /// Reads the number of an entry; `nil` if it is none, or so large that no log reaches it.
    static func number(_ digits: some Collection<UInt8>) -> UInt64? {
        guard (1...18).contains(digits.count) else { return nil }
        var number: UInt64 = 0
        for digit in digits {
            guard (0x30...0x39).contains(digit) else { return nil }
            number = number * 10 + UInt64(digit - 0x30)
        }
        return number
    }

    /// Whether a byte is a digit of a hash.
    static func isDigit(_ byte: UInt8) -> Bool { (0x30...0x39).contains(byte) || (0x61...0x66).contains(byte) }
}

/// The key with which an operator signs an audit log.
public struct AuditKey: Sendable, Hashable, CustomStringConvertible, CustomReflectable {
    /// The shortest key in characters.
    public static let minimumLength = 32

    /// 8 digits that distinguish keys and do not reveal them.
    public let id: String
    private let secret: [UInt8]

    /// Creates a key.
    ///
    /// - Parameter text: The content of a key file. White space around the key does not count.
    /// - Throws: ``AuditError`` if it is shorter than ``minimumLength``.
    public init(_ text: String) throws(AuditError) {
        func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || (0x09...0x0D).contains(byte) }
        let secret = text.utf8.drop(while: isSpace).reversed().drop(while: isSpace).reversed()
        guard secret.count >= Self.minimumLength else {
            throw AuditError(
                "the key of the audit log has less than \(Self.minimumLength) characters; "
                    + "make one with: openssl rand -hex 32"
            )
        }
        self.secret = Array(secret)
        self.id = String(Self.code(of: "holdfast audit key", secret: self.secret).prefix(8))
    }

    /// The signature of an entry.
    func signature(of sequence: UInt64, hash: String) -> String {
        Self.code(of: "\(sequence):\(hash)", secret: self.secret)
    }

    private static func code(of message: String, secret: [UInt8]) -> String {
        let code = HMAC<Crypto.SHA256>.authenticationCode(for: Array(message.utf8), using: SymmetricKey(data: secret))
        return Hex.text(of: Array(code))
    }

    /// The id; never the secret.
    public var description: String { "key \(self.id)" }
    /// The id; never the secret.
    public var customMirror: Mirror { Mirror(self, children: ["id": self.id]) }
}
