// SPDX-License-Identifier: Apache-2.0

#if Encryption
import Crypto
import HoldfastTiers
import HoldfastSystem

/// A secret key with the id under which encrypted values name it.
///
/// No description contains the secret.
public struct EncryptionKey: Sendable, Identifiable {
    /// The id, which is the same in all processes.
    public let id: UInt32
    /// The algorithm that uses the key.
    public let algorithm: EncryptionAlgorithm
    private let cipher: Concealed<AuthenticatedCipher>

    /// Creates a key from its bytes, such as those of a key management service.
    ///
    /// - Parameters:
    ///   - id: An id that no other key has.
    ///   - algorithm: The algorithm that uses the key.
    ///   - bytes: 32 random bytes that are not used for anything else.
    /// - Throws: ``KeyRingError`` if there are not 32 bytes, or all are equal.
    public init(id: UInt32, algorithm: EncryptionAlgorithm = .xaes256GCM, bytes: [UInt8]) throws(KeyRingError) {
        guard bytes.count == EncryptionAlgorithm.keyLength else {
            throw KeyRingError(
                "the key \(SealedValue.text(ofKeyID: id)) has \(bytes.count) bytes instead of "
                    + "\(EncryptionAlgorithm.keyLength); \(KeyRingError.newKeyStep)"
            )
        }
        guard bytes.contains(where: { $0 != bytes.first }) else {
            throw KeyRingError(
                "the key \(SealedValue.text(ofKeyID: id)) is a placeholder and not random; \(KeyRingError.newKeyStep)"
            )
        }
        try self.init(id: id, algorithm: algorithm, key: SymmetricKey(data: bytes))
    }

    init(id: UInt32, algorithm: EncryptionAlgorithm, key: SymmetricKey) throws(KeyRingError) {
        self.id = id
        self.algorithm = algorithm
        do {
            self.cipher = Concealed(try AuthenticatedCipher(algorithm, key: key))
        } catch {
            throw KeyRingError("the key \(SealedValue.text(ofKeyID: id)) cannot be used with \(algorithm.rawValue)")
        }
    }

    /// Generates a key with a random id.
    ///
    /// - Parameter algorithm: The algorithm that uses the key.
    /// - Returns: The key.
    /// - Throws: ``KeyRingError``.
    public static func random(for algorithm: EncryptionAlgorithm = .xaes256GCM) throws(KeyRingError) -> EncryptionKey {
        try EncryptionKey(id: .random(in: .min ... .max), algorithm: algorithm, key: SymmetricKey(size: .bits256))
    }

    var secret: SymmetricKey { self.cipher.secret.key }

    /// The secret as text for a file of keys.
    var base64: String { self.cipher.secret.key.withUnsafeBytes { Data($0).base64EncodedString() } }

    /// Whether two keys have the same secret.
    func hasSecret(of other: EncryptionKey) -> Bool { self.cipher.secret.key == other.cipher.secret.key }

    /// Encrypts a value with a random nonce.
    func seal(_ bytes: ArraySlice<UInt8>, authenticating context: [UInt8]) throws -> SealedValue {
        guard let nonce = SystemEntropy.bytes(self.algorithm.nonceLength) else {
            throw KeyRingError("the system has no random numbers")
        }
        let sealed = try self.cipher.secret.seal(bytes, nonce: nonce, authenticating: self.bound(context))
        return SealedValue(keyID: self.id, bytes: sealed[...])
    }

    /// Decrypts a value of this key.
    func open(_ bytes: ArraySlice<UInt8>, authenticating context: [UInt8]) throws(CacheEncryptionError) -> [UInt8] {
        guard bytes.count >= self.algorithm.nonceLength + EncryptionAlgorithm.tagLength else {
            throw .malformed(keyID: self.id)
        }
        do {
            return try self.cipher.secret.open(bytes, authenticating: self.bound(context))
        } catch {
            throw .authenticationFailed(keyID: self.id)
        }
    }

    /// The authenticated bytes: the id of the key, 4 bytes with the highest first, and the context.
    private func bound(_ context: [UInt8]) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(4 + context.count)
        withUnsafeBytes(of: self.id.bigEndian) { bytes.append(contentsOf: $0) }
        bytes.append(contentsOf: context)
        return bytes
    }
}

extension EncryptionKey: CustomStringConvertible {
    /// The id and the algorithm.
    public var description: String { "\(SealedValue.text(ofKeyID: self.id)) \(self.algorithm.rawValue)" }
}
#endif
