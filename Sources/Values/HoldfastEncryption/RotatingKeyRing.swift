// SPDX-License-Identifier: Apache-2.0

#if Encryption
public import HoldfastTiers
import Synchronization

/// A key ring that can be replaced while caches use it.
///
/// ```swift
/// let keys = try RotatingKeyRing { try KeyRing(contentsOf: "/etc/shop/cache.keys") }
/// // On SIGHUP, or every few minutes:
/// try keys.reload()
/// ```
///
/// A running cache encrypts the changes in its journal with a newly promoted key within a second, and a stopped one at
/// its next start.
///
/// When root changes a key file with `holdfast keys`, the file keeps its owner and group, and a symbolic link to it
/// stays a link. A new file that root creates in the directory of another user belongs to that user.
public final class RotatingKeyRing: CacheEncryption {
    private let ring: Mutex<KeyRing>
    private let load: @Sendable () throws -> KeyRing

    /// Creates a ring that can be loaded again.
    ///
    /// Keys that need a network are fetched by the program, and set with ``replace(with:)``.
    ///
    /// - Parameter load: Returns the keys without blocking for long. It is called at once and by each ``reload()``.
    /// - Throws: The error of `load`.
    public init(loading load: @escaping @Sendable () throws -> KeyRing) throws {
        self.ring = Mutex(try load())
        self.load = load
    }

    /// The keys that are used now.
    public var current: KeyRing { self.ring.withLock { $0 } }

    /// Uses other keys from now on.
    ///
    /// - Parameter ring: The keys.
    public func replace(with ring: KeyRing) {
        self.ring.withLock { $0 = ring }
    }

    /// Loads the keys again.
    ///
    /// - Throws: The error of the closure that loads them. The former keys stay in use then.
    public func reload() throws {
        self.replace(with: try self.load())
    }

    /// Encrypts a value with the primary key of the current ring.
    ///
    /// - Parameters:
    ///   - bytes: The value.
    ///   - context: Bytes that are authenticated and not stored.
    /// - Returns: The encrypted value.
    /// - Throws: When the value is too long for the algorithm.
    public func seal(_ bytes: ArraySlice<UInt8>, authenticating context: [UInt8]) throws -> SealedValue {
        try self.current.seal(bytes, authenticating: context)
    }

    /// Decrypts a value with a key of the current ring.
    ///
    /// - Parameters:
    ///   - value: The encrypted value.
    ///   - context: The bytes with which it was sealed.
    /// - Returns: The value.
    /// - Throws: ``CacheEncryptionError``.
    public func open(_ value: SealedValue, authenticating context: [UInt8]) throws -> [UInt8] {
        try self.current.open(value, authenticating: context)
    }

    /// Hashes a key or a tag as the current ring does.
    ///
    /// - Parameter bytes: The name.
    /// - Returns: The hashes.
    public func keyedHashes(of bytes: [UInt8]) -> [KeyedHash] { self.current.keyedHashes(of: bytes) }
}

extension RotatingKeyRing: CustomStringConvertible {
    /// The ids of the current keys.
    public var description: String { self.current.description }
}
#endif
