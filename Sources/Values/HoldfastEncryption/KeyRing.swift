// SPDX-License-Identifier: Apache-2.0

#if Encryption
public import HoldfastTiers

/// Keys for encrypted cache values: the primary key encrypts, and every key decrypts.
///
/// ```swift
/// let keys = try KeyRing(contentsOf: "/etc/shop/cache.keys")
/// ```
///
/// To replace a key without losing cached values, see ``KeyFile``. To replace it in a process that runs, see
/// ``RotatingKeyRing``.
public struct KeyRing: CacheEncryption {
    private let primary: EncryptionKey
    private let keys: [UInt32: EncryptionKey]
    /// The secrets of names, that of this process first.
    private let nameSecrets: [NameSecret]

    /// Creates a ring.
    ///
    /// - Parameters:
    ///   - primary: The key that encrypts.
    ///   - others: Keys that only decrypt. One with the id `0x6e616d65` hashes keys and tags instead. Without it the primary
    ///     key does, so all entries are misses after that is replaced.
    /// - Throws: ``KeyRingError`` if two keys have the same id or the same secret.
    public init(primary: EncryptionKey, others: [EncryptionKey] = []) throws(KeyRingError) {
        var keys = [primary.id: primary]
        for key in others {
            if let problem = key.conflict(with: keys.values) { throw KeyRingError(problem) }
            keys[key.id] = key
        }
        self.primary = primary
        let naming = keys[NameSecret.keyID].map { [$0] } ?? [primary] + others
        self.nameSecrets = naming.map(NameSecret.init(of:))
        if primary.id != NameSecret.keyID { keys[NameSecret.keyID] = nil }
        self.keys = keys
    }

    /// The id of the key that encrypts.
    public var primaryID: UInt32 { self.primary.id }

    /// The ids of all keys, in ascending order.
    public var ids: [UInt32] { self.keys.keys.sorted() }

    /// Encrypts a value with the primary key.
    ///
    /// - Parameters:
    ///   - bytes: The value.
    ///   - context: Bytes that are authenticated and not stored.
    /// - Returns: The encrypted value.
    /// - Throws: When the value is too long for the algorithm.
    public func seal(_ bytes: ArraySlice<UInt8>, authenticating context: [UInt8]) throws -> SealedValue {
        try self.primary.seal(bytes, authenticating: context)
    }

    /// Decrypts a value with the key that it names.
    ///
    /// - Parameters:
    ///   - value: The encrypted value.
    ///   - context: The bytes with which it was sealed.
    /// - Returns: The value.
    /// - Throws: ``CacheEncryptionError``.
    public func open(_ value: SealedValue, authenticating context: [UInt8]) throws -> [UInt8] {
        guard let key = self.keys[value.keyID] else { throw CacheEncryptionError.unknownKey(value.keyID) }
        return try key.open(value.bytes, authenticating: context)
    }

    /// Hashes a key or a tag with the key for names, or else with each key.
    ///
    /// - Parameter bytes: The name.
    /// - Returns: The hashes, that of the primary key first.
    public func keyedHashes(of bytes: [UInt8]) -> [KeyedHash] { self.nameSecrets.map { $0.hash(of: bytes) } }
}

extension KeyRing: CustomStringConvertible {
    /// The ids of the keys.
    public var description: String {
        let others = self.ids.filter { $0 != self.primaryID }.map(SealedValue.text)
        return "primary key \(self.primary)" + (others.isEmpty ? "" : ", also reads \(others.joined(separator: ", "))")
    }
}

extension EncryptionKey {
    /// The reason why this key cannot be in a ring with others; `nil` if it can.
    func conflict(with others: some Sequence<EncryptionKey>) -> String? {
        for other in others {
            if other.id == self.id {
                return "two keys have the id \(SealedValue.text(ofKeyID: self.id)); remove one, or give the newer one "
                    + "another id"
            }
            if other.hasSecret(of: self) {
                return "the keys \(SealedValue.text(ofKeyID: other.id)) and \(SealedValue.text(ofKeyID: self.id)) have "
                    + "the same secret; \(KeyRingError.newKeyStep)"
            }
        }
        return nil
    }
}
#endif
