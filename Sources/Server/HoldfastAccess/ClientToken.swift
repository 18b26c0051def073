// SPDX-License-Identifier: Apache-2.0

import Crypto
import HoldfastCore
import HoldfastSystem

/// The secret with which a client proves its name: `hf_NAME_SECRET`, with 160 random bits.
///
/// The fixed form lets scanners of source code find leaked tokens. The policy stores only a hash. The secret is random,
/// so that its hash needs no salt and no slow function.
package struct ClientToken: Sendable {
    /// The token, as the client sends it.
    package let text: String
    /// The name of the client.
    package let name: String

    private static let prefix = "hf_"
    /// The digits of Crockford's base 32, which has no I, L, O and U.
    private static let alphabet = Array("0123456789abcdefghjkmnpqrstvwxyz".utf8)
    /// The number of digits, of which each has 5 bits.
    private static let secretLength = 32
    /// The maximum length of the name of a client.
    static let maximumNameLength = 64

    /// Creates a token with a random secret.
    ///
    /// - Parameter name: The name of a client.
    /// - Returns: The token.
    /// - Throws: ``AccessPolicyError`` if no client can have the name.
    package static func random(for name: String) throws(AccessPolicyError) -> ClientToken {
        if let problem = Self.problem(withName: name) { throw AccessPolicyError(problem) }
        var generator = SystemRandomNumberGenerator()
        let digits = (0..<Self.secretLength).map { _ in
            Self.alphabet[Int(generator.next(upperBound: UInt64(Self.alphabet.count)))]
        }
        return ClientToken(text: "\(Self.prefix)\(name)_\(String(decoding: digits, as: UTF8.self))", name: name)
    }

    private init(text: String, name: String) {
        self.text = text
        self.name = name
    }

    /// Reads a token; `nil` for any other string.
    package init?(_ text: String) {
        let bytes = text.utf8
        guard text.hasPrefix(Self.prefix), bytes.count > Self.prefix.utf8.count + Self.secretLength + 1,
            bytes.count <= Self.prefix.utf8.count + Self.maximumNameLength + 1 + Self.secretLength,
            bytes.suffix(Self.secretLength).allSatisfy(Self.alphabet.contains)
        else { return nil }
        let beginning = bytes.dropLast(Self.secretLength)
        guard beginning.last == UInt8(ascii: "_") else { return nil }
        let name = String(decoding: beginning.dropFirst(Self.prefix.utf8.count).dropLast(), as: UTF8.self)
        guard Self.problem(withName: name) == nil else { return nil }
        self.init(text: text, name: name)
    }

    /// Returns a text with `…` in place of the secret of each token in it.
    package static func hidingSecrets(in text: String) -> String {
        var (rest, result) = (Array(text.utf8)[...], [UInt8]())
        while let byte = rest.popFirst() {
            let isBeforeSecret =
                byte == UInt8(ascii: "_") && rest.count >= Self.secretLength
                && rest.prefix(Self.secretLength).allSatisfy(Self.alphabet.contains)
                && result.suffix(Self.prefix.utf8.count + Self.maximumNameLength).contains(Self.prefix.utf8)
            result.append(byte)
            guard isBeforeSecret else { continue }
            rest.removeFirst(Self.secretLength)
            result += "…".utf8
        }
        return String(decoding: result, as: UTF8.self)
    }

    /// What the policy stores: the hash of the whole token.
    var hash: [UInt8] { Self.hash(of: self.text) }

    /// The SHA-256 hash of a secret.
    package static func hash(of secret: String) -> [UInt8] { Array(Crypto.SHA256.hash(data: Array(secret.utf8))) }

    /// The rule that the name of a client violates; `nil` if there is none.
    static func problem(withName name: String) -> String? {
        let isPlain = name.utf8.allSatisfy { byte in
            switch byte {
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "."), UInt8(ascii: "_"):
                true
            default: false
            }
        }
        guard !isPlain || name.isEmpty || name.utf8.count > Self.maximumNameLength else { return nil }
        return "\(AccessPolicyError.quoted(name)) cannot be the name of a client; use 1 to \(Self.maximumNameLength) "
            + "letters, digits, dots, hyphens and underscores"
    }
}

extension ClientToken: CustomStringConvertible, CustomDebugStringConvertible {
    /// The token without its secret.
    package var description: String { "\(Self.prefix)\(self.name)_…" }
    /// The token without its secret.
    package var debugDescription: String { self.description }
}

/// Comparisons whose time does not tell where two values differ.
package enum ConstantTime {
    /// Returns whether two byte sequences are equal, after looking at all bytes of the shorter one.
    ///
    /// - Parameters:
    ///   - first: A hash.
    ///   - second: Another hash, whose length is not a secret.
    /// - Returns: Whether they have the same bytes.
    package static func isEqual(_ first: some Collection<UInt8>, to second: some Collection<UInt8>) -> Bool {
        var difference: UInt8 = first.count == second.count ? 0 : 1
        for (one, other) in zip(first, second) { difference |= one ^ other }
        return difference == 0
    }
}

extension ClientToken {
    /// Reads how long a token lasts, for commands and routes alike.
    package static func lifetime(_ text: String) throws(AccessPolicyError) -> Duration {
        let text = URLText.trimmed(text)
        guard !DurationText.looksLikeDate(text) else {
            throw AccessPolicyError(
                "\(text) looks like a date; write how long the token lasts, such as 90d or \(text)s"
            )
        }
        let lifetime: Duration
        do { lifetime = try DurationText.parse(text) } catch { throw AccessPolicyError(error.description) }
        guard lifetime > .zero else { throw AccessPolicyError("a token needs some time; write 90d") }
        return lifetime
    }
}
