// SPDX-License-Identifier: Apache-2.0

import Crypto
import HoldfastCore
import HoldfastSystem

/// The signature with which cashews protects its pickles against whoever can write to Redis.
///
/// It is an HMAC of the key and the value: `md5:HEX_VALUE`.
public struct PythonSignature: Sendable, Hashable {
    /// The hash function.
    public enum Digest: String, Sendable, Hashable, CaseIterable {
        /// MD5, the default of cashews. As an HMAC it is still considered safe.
        case md5
        /// SHA-256.
        case sha256
    }

    /// The secret.
    public var secret: [UInt8]
    /// The hash function of new signatures; values are read with any of them.
    public var digest: Digest

    /// Creates a signature.
    ///
    /// - Parameters:
    ///   - secret: The secret.
    ///   - digest: The hash function of new signatures.
    public init(secret: [UInt8], digest: Digest = .md5) {
        self.secret = secret
        self.digest = digest
    }

    /// Puts the signature before a value.
    func sign(_ value: ArraySlice<UInt8>, key: String) -> [UInt8] {
        var signed = Array("\(self.digest.rawValue):".utf8)
        signed += self.code(of: value, key: key, digest: self.digest)
        signed.append(UInt8(ascii: "_"))
        signed += value
        return signed
    }

    /// Returns the value after its signature; `nil` if the signature is missing or wrong.
    func open(_ bytes: ArraySlice<UInt8>, key: String) -> ArraySlice<UInt8>? {
        guard let end = bytes.firstIndex(of: UInt8(ascii: "_")) else { return nil }
        var (digest, code) = (self.digest, bytes[..<end])
        if let colon = code.firstIndex(of: UInt8(ascii: ":")) {
            guard let named = Digest(rawValue: String(decoding: code[..<colon], as: UTF8.self)) else { return nil }
            (digest, code) = (named, code[(colon + 1)...])
        }
        let value = bytes[(end + 1)...]
        let expected = self.code(of: value, key: key, digest: digest)
        // The time of the comparison does not depend on where the first difference is.
        guard code.count == expected.count, zip(code, expected).reduce(0, { $0 | ($1.0 ^ $1.1) }) == 0 else {
            return nil
        }
        return value
    }

    private func code(of value: ArraySlice<UInt8>, key: String, digest: Digest) -> [UInt8] {
        let (message, secret) = (Array(key.utf8) + value, SymmetricKey(data: self.secret))
        let code =
            switch digest {
            case .md5: Array(HMAC<Insecure.MD5>.authenticationCode(for: message, using: secret))
            case .sha256: Array(HMAC<Crypto.SHA256>.authenticationCode(for: message, using: secret))
            }
        return Array(Hex.text(of: code).utf8)
    }
}
