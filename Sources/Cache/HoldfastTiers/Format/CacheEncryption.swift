// SPDX-License-Identifier: Apache-2.0

/// Encrypts the values that a cache stores outside of its process, and hides their keys and tags.
///
/// The cache passes as `context` what makes a value valid: its namespace, key, lifetimes and tags. A value that is
/// moved to another key, or whose lifetime is changed, cannot be opened. An error of ``open(_:authenticating:)`` is a
/// cache miss.
public protocol CacheEncryption: Sendable {
    /// Encrypts a value with the key that currently writes.
    ///
    /// - Parameters:
    ///   - bytes: The value.
    ///   - context: Bytes that are authenticated and not stored. Opening the value needs the same ones.
    /// - Returns: The encrypted value.
    /// - Throws: When the value cannot be encrypted. It is not stored then.
    func seal(_ bytes: ArraySlice<UInt8>, authenticating context: [UInt8]) throws -> SealedValue

    /// Decrypts a value, and verifies that neither it nor its context was changed.
    ///
    /// - Parameters:
    ///   - value: The encrypted value.
    ///   - context: The bytes with which it was sealed.
    /// - Returns: The value.
    /// - Throws: ``CacheEncryptionError``.
    func open(_ value: SealedValue, authenticating context: [UInt8]) throws -> [UInt8]

    /// Returns the hashes under which a key or a tag is known outside of the process, such as HMAC-SHA-256.
    ///
    /// The first hash names the entries of this process. Keep its secret when you replace keys, because another secret
    /// makes all entries misses. While a secret is being replaced, also return the hashes of the secrets that other
    /// processes may use: each change then removes their entries too.
    ///
    /// By default there are none, and the encryption serves only the journal of a local cache.
    ///
    /// - Parameter bytes: The name.
    /// - Returns: At least one hash.
    func keyedHashes(of bytes: [UInt8]) -> [KeyedHash]
}

extension CacheEncryption {
    /// None.
    public func keyedHashes(of bytes: [UInt8]) -> [KeyedHash] { [] }
}

/// A hash that only a process with a secret can compute.
public struct KeyedHash: Sendable, Hashable {
    /// The id of the secret, which is the same in all processes and differs for different secrets.
    public var secretID: UInt32
    /// At least 16 bytes; further ones are not used.
    public var bytes: [UInt8]

    /// Creates a hash.
    ///
    /// - Parameters:
    ///   - secretID: The id of the secret.
    ///   - bytes: The hash.
    public init(secretID: UInt32, bytes: [UInt8]) {
        self.secretID = secretID
        self.bytes = bytes
    }
}

/// An encrypted value and the id of its key.
public struct SealedValue: Sendable, Hashable {
    /// The id of the key that encrypted the value.
    public var keyID: UInt32
    /// The nonce, the encrypted text and the authentication tag.
    public var bytes: ArraySlice<UInt8>

    /// Creates an encrypted value from its stored parts.
    ///
    /// - Parameters:
    ///   - keyID: The id of the key.
    ///   - bytes: The nonce, the encrypted text and the authentication tag.
    public init(keyID: UInt32, bytes: ArraySlice<UInt8>) {
        self.keyID = keyID
        self.bytes = bytes
    }

    /// The id of a key as people read and write it: 8 hexadecimal digits.
    package static func text(ofKeyID id: UInt32) -> String {
        let digits = String(id, radix: 16)
        return String(repeating: "0", count: 8 - digits.count) + digits
    }
}

/// The reason why an encrypted value cannot be opened.
public enum CacheEncryptionError: Error, Sendable, Hashable {
    /// This process does not have the key.
    case unknownKey(UInt32)
    /// The key with this id is another one, or the value or its context was changed.
    case authenticationFailed(keyID: UInt32)
    /// The value is too short to be an encrypted one.
    case malformed(keyID: UInt32)
}

extension CacheEncryptionError: CustomStringConvertible {
    /// The reason and the id of the key.
    public var description: String {
        switch self {
        case .unknownKey(let id):
            "this process does not have the key \(SealedValue.text(ofKeyID: id)); add it to the keys of all processes"
        case .authenticationFailed(let id):
            "the key \(SealedValue.text(ofKeyID: id)) does not open the value: another process has a different key "
                + "with this id, or the value was changed or moved"
        case .malformed(let id):
            "the value of the key \(SealedValue.text(ofKeyID: id)) is too short to be an encrypted one"
        }
    }
}
