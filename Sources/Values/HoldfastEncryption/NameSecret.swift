// SPDX-License-Identifier: Apache-2.0

#if Encryption
// The keys of swift-crypto 3 are immutable, but not marked as Sendable.
@preconcurrency import Crypto
import HoldfastTiers

/// The secret with which the keys and tags of caches are hashed, by HMAC-SHA-256.
///
/// Each key has a secret that is derived from it. A file keeps the secret of its first primary key in a line of its own,
/// so that entries keep their names when keys are replaced.
struct NameSecret: Sendable {
    /// The id of the key that is this secret itself: `name` in ASCII.
    static let keyID: UInt32 = 0x6E61_6D65

    private let secret: Concealed<SymmetricKey>
    private let id: UInt32

    init(of key: EncryptionKey) {
        let derived = SymmetricKey(data: Self.hash(Array("holdfast names".utf8), with: key.secret))
        let secret = key.id == Self.keyID ? key.secret : derived
        self.secret = Concealed(secret)
        self.id = Self.hash(Array("id".utf8), with: secret).prefix(4).reduce(0) { $0 << 8 | UInt32($1) }
    }

    /// Returns the secret as a key for a file.
    func key() throws(KeyRingError) -> EncryptionKey {
        try EncryptionKey(id: Self.keyID, algorithm: .xaes256GCM, key: self.secret.secret)
    }

    func hash(of bytes: [UInt8]) -> KeyedHash {
        KeyedHash(secretID: self.id, bytes: Self.hash(bytes, with: self.secret.secret))
    }

    private static func hash(_ bytes: [UInt8], with key: SymmetricKey) -> [UInt8] {
        Array(HMAC<Crypto.SHA256>.authenticationCode(for: bytes, using: key))
    }
}
#endif
