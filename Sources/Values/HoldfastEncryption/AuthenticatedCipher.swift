// SPDX-License-Identifier: Apache-2.0

#if Encryption
// The keys of swift-crypto 3 are immutable, but not marked as Sendable.
@preconcurrency import Crypto

import HoldfastSystem

/// An algorithm that encrypts and authenticates values.
public enum EncryptionAlgorithm: String, Sendable, Hashable, CaseIterable {
    /// AES-256-GCM with nonces of 24 bytes (c2sp.org/XAES-256-GCM): no practical limit to the number of values.
    case xaes256GCM = "xaes-256-gcm"
    /// AES-256-GCM with nonces of 12 bytes: replace the key before it has encrypted 2³² values.
    case aes256GCM = "aes-256-gcm"
    /// ChaCha20-Poly1305 (RFC 8439), for processors without AES instructions.
    ///
    /// Replace the key before it has encrypted 2³² values.
    case chaCha20Poly1305 = "chacha20-poly1305"

    /// The number of bytes of a key.
    static let keyLength = 32
    /// The number of bytes of an authentication tag.
    static let tagLength = 16
    /// The number of bytes of the nonces of AES-GCM and ChaCha20-Poly1305.
    static let shortNonceLength = 12

    /// The number of random bytes before each encrypted text.
    var nonceLength: Int { self == .xaes256GCM ? 2 * Self.shortNonceLength : Self.shortNonceLength }
}

/// An algorithm with its key.
///
/// Encrypted values are the nonce, the ciphertext and the tag, one after another.
enum AuthenticatedCipher: Sendable {
    case xaes256GCM(ExtendedNonceKey)
    case aes256GCM(SymmetricKey)
    case chaCha20Poly1305(SymmetricKey)

    init(_ algorithm: EncryptionAlgorithm, key: SymmetricKey) throws {
        self =
            switch algorithm {
            case .xaes256GCM: .xaes256GCM(try ExtendedNonceKey(key))
            case .aes256GCM: .aes256GCM(key)
            case .chaCha20Poly1305: .chaCha20Poly1305(key)
            }
    }

    /// The key itself.
    var key: SymmetricKey {
        switch self {
        case .xaes256GCM(let extended): extended.key
        case .aes256GCM(let key), .chaCha20Poly1305(let key): key
        }
    }

    /// Encrypts bytes with a nonce of the algorithm's length that was never used with this key.
    func seal(_ text: ArraySlice<UInt8>, nonce: [UInt8], authenticating context: [UInt8]) throws -> [UInt8] {
        let last = nonce.suffix(EncryptionAlgorithm.shortNonceLength)
        let (encrypted, tag): (Data, Data)
        switch self {
        case .xaes256GCM(let extended):
            let key = try extended.derivedKey(for: nonce[...])
            let box = try AES.GCM.seal(text, using: key, nonce: AES.GCM.Nonce(data: last), authenticating: context)
            (encrypted, tag) = (box.ciphertext, box.tag)
        case .aes256GCM(let key):
            let box = try AES.GCM.seal(text, using: key, nonce: AES.GCM.Nonce(data: last), authenticating: context)
            (encrypted, tag) = (box.ciphertext, box.tag)
        case .chaCha20Poly1305(let key):
            let box = try ChaChaPoly.seal(
                text,
                using: key,
                nonce: ChaChaPoly.Nonce(data: last),
                authenticating: context
            )
            (encrypted, tag) = (box.ciphertext, box.tag)
        }
        var sealed: [UInt8] = []
        sealed.reserveCapacity(nonce.count + encrypted.count + tag.count)
        sealed.append(contentsOf: nonce)
        sealed.append(contentsOf: encrypted)
        sealed.append(contentsOf: tag)
        return sealed
    }

    /// Decrypts a value that has at least a nonce and a tag.
    func open(_ value: ArraySlice<UInt8>, authenticating context: [UInt8]) throws -> [UInt8] {
        switch self {
        case .xaes256GCM(let extended):
            let key = try extended.derivedKey(for: value)
            // The second half of the nonce, the ciphertext and the tag are a value of AES-GCM.
            return try Self.withData(of: value.dropFirst(EncryptionAlgorithm.shortNonceLength)) {
                try AES.GCM.open(AES.GCM.SealedBox(combined: $0), using: key, authenticating: context)
            }
        case .aes256GCM(let key):
            return try Self.withData(of: value) {
                try AES.GCM.open(AES.GCM.SealedBox(combined: $0), using: key, authenticating: context)
            }
        case .chaCha20Poly1305(let key):
            return try Self.withData(of: value) {
                try ChaChaPoly.open(ChaChaPoly.SealedBox(combined: $0), using: key, authenticating: context)
            }
        }
    }

    /// Lends bytes as `Data` without a copy; the closure must not keep them.
    private static func withData(of bytes: ArraySlice<UInt8>, _ open: (Data) throws -> Data) throws -> [UInt8] {
        try bytes.withUnsafeBytes { buffer in
            guard let start = buffer.baseAddress else { throw CryptoKitError.authenticationFailure }
            let data = Data(
                bytesNoCopy: UnsafeMutableRawPointer(mutating: start),
                count: buffer.count,
                deallocator: .none
            )
            return Array(try open(data))
        }
    }
}
#endif
