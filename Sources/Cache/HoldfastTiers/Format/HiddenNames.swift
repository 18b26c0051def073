// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// The names under which the keys and tags of an encrypted cache are known outside of its processes.
///
/// A name is `hidden-SECRET-HASH`: the id of a secret, and a keyed hash of the cache's name and the key or tag. Tiers,
/// claims, locks and reports get only names. Where another process needs the text itself, that is encrypted: beside the
/// name in a message, in the entry for its tags, and in the records for warming.
///
/// While a secret is being replaced, a key has several names. A process reads and writes the first one, and each of its
/// changes removes the others. ``ForeignEntries`` deals with processes whose names it cannot make.
package final class HiddenNames: Sendable {
    /// What a text is; equal texts of different kinds have nothing in common.
    package enum Kind: UInt8 {
        case key = 1
        case tag, labels, warming
    }

    /// A key with all its names, of which the first is that of this process.
    package struct Key: Sendable {
        package let text: String
        package let names: [String]
    }

    private static let prefix = "hidden-"
    /// The bytes of a hash that a name has.
    private static let hashLength = 16
    /// The digits of the id of a secret.
    private static let idLength = 8

    private let namespace: String
    private let encryption: any CacheEncryption
    /// The id of the secret with which this process has last made a name.
    private let lastSecret: Atomic<UInt32>
    private let onNewSecret = Mutex<(@Sendable () -> Void)?>(nil)

    /// Creates the names of a cache.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` if the encryption makes no hashes.
    package init(in namespace: String, encryption: any CacheEncryption) throws(CacheError) {
        guard let hash = encryption.keyedHashes(of: []).first, hash.bytes.count >= Self.hashLength else {
            throw CacheError(
                .invalidArgument,
                "the encryption of cache '\(namespace)' cannot hide keys and tags; use a KeyRing, or implement "
                    + "keyedHashes(of:)"
            )
        }
        self.namespace = namespace
        self.encryption = encryption
        self.lastSecret = Atomic(hash.secretID)
    }

    // MARK: - Names

    package func key(_ text: String) -> Key { Key(text: text, names: self.names(of: text, as: .key)) }

    /// Returns the names of a tag, which are the same for all its Unicode forms.
    package func names(ofTag tag: String) -> [String] {
        // Tiers and operators judge an entry by this tag, and it tells nothing.
        tag == CacheLimits.anyTag ? [tag] : self.names(of: UnicodeNormalization.nfc(tag), as: .tag)
    }

    /// Returns what a tier has to invalidate for a scope.
    package func scopes(for scope: InvalidationScope) -> [InvalidationScope] {
        guard case .tag(let tag) = scope else { return [.all] }
        return self.names(ofTag: tag).map { .tag($0) }
    }

    package func names(of text: String, as kind: Kind) -> [String] {
        let hashes = self.hashes(of: self.context(kind) + text.utf8)
        precondition(!hashes.isEmpty, "keyedHashes(of:) must always return a hash")
        return hashes.map { hash in
            let digits = Hex.text(of: Array(hash.bytes.prefix(Self.hashLength)))
            return "\(Self.prefix)\(SealedValue.text(ofKeyID: hash.secretID))-\(digits)"
        }
    }

    /// Returns the id of the secret of a name; `nil` for any other text.
    package static func secretID(of name: some StringProtocol) -> UInt32? {
        guard name.utf8.count == Self.prefix.utf8.count + Self.idLength + 1 + 2 * Self.hashLength,
            name.utf8.starts(with: Self.prefix.utf8)
        else { return nil }
        return UInt32(name.dropFirst(Self.prefix.count).prefix(Self.idLength), radix: 16)
    }

    /// The error of a call that needs the beginnings of keys.
    package static func refusal(ofPrefixIn namespace: String) -> CacheError {
        CacheError(
            .invalidArgument,
            "cache '\(namespace)' is encrypted, so its tier does not know how keys begin; use a tag instead of a prefix"
        )
    }

    // MARK: - Secrets

    /// The ids of the secrets whose names the changes of this process reach; the first is its own.
    package var secretIDs: [UInt32] { self.hashes(of: []).map(\.secretID) }

    /// Calls a function whenever this process begins to use another secret, possibly under any lock.
    package func watchSecret(_ listener: @escaping @Sendable () -> Void) { self.onNewSecret.withLock { $0 = listener } }

    private func hashes(of bytes: [UInt8]) -> [KeyedHash] {
        let hashes = self.encryption.keyedHashes(of: bytes)
        if let id = hashes.first?.secretID, self.lastSecret.exchange(id, ordering: .relaxed) != id {
            self.onNewSecret.withLock { $0 }?()
        }
        return hashes
    }

    // MARK: - Encrypted texts

    /// Encrypts bytes; the result begins with the id of the key.
    package func seal(_ bytes: [UInt8], as kind: Kind) throws -> [UInt8] {
        let sealed = try self.encryption.seal(bytes[...], authenticating: self.context(kind))
        var result: [UInt8] = []
        result.append(UInt64(sealed.keyID), width: 4)
        return result + sealed.bytes
    }

    /// Decrypts what ``seal(_:as:)`` has made; `nil` if this process cannot.
    package func open(_ bytes: [UInt8], as kind: Kind) -> [UInt8]? {
        var reader = ByteReader(bytes[...])
        guard let keyID = reader.number(4) else { return nil }
        let sealed = SealedValue(keyID: UInt32(keyID), bytes: reader.rest)
        return try? self.encryption.open(sealed, authenticating: self.context(kind))
    }

    package func sealAsBase64(_ bytes: [UInt8], as kind: Kind) throws -> String {
        Data(try self.seal(bytes, as: kind)).base64EncodedString()
    }

    package func open(base64 text: String, as kind: Kind) -> [UInt8]? {
        Data(base64Encoded: text).flatMap { self.open(Array($0), as: kind) }
    }

    /// The bytes that keep hashes and encrypted texts apart from those of other caches, other kinds and values.
    private func context(_ kind: Kind) -> [UInt8] {
        var bytes = Array("names".utf8)
        bytes.append(kind.rawValue)
        bytes.append(UInt64(self.namespace.utf8.count), width: 1)
        return bytes + self.namespace.utf8
    }
}
