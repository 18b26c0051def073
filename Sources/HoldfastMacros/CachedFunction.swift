// SPDX-License-Identifier: Apache-2.0

#if Macros
import HoldfastCore
import Synchronization

/// A function with ``Cached(_:in:timeToLive:tags:ignoring:)``, whose generated code calls this type.
///
/// A key does not say which function it belongs to, because programs also write keys by hand. Instead each entry has
/// the mark of its function as its entity tag. A function that finds another function's entry or load under its key
/// runs without the cache. An entry without a mark, such as one from `set`, is valid for all functions.
public struct CachedFunction: Sendable {
    private static let markPrefix = "@Cached "
    /// The marks of the functions that have loaded values in this process.
    private static let known = Mutex<Set<String>>([])

    /// The entity tag of the function's entries, which is the same in all processes of a program.
    private let mark: String

    /// Identifies a function.
    ///
    /// - Parameters:
    ///   - declaration: The file, the enclosing types, the name and the parameters of the function.
    ///   - type: The type on which it is called, which can be a subclass or conform to a protocol.
    public init(_ declaration: String, of type: Any.Type = Never.self) {
        let name = "\(declaration) \(_typeName(type, qualified: false))"
        self.mark = Self.markPrefix + String(FNV1a.hash(name.utf8), radix: 16)
    }

    /// Returns the result of the function from a cache.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - cache: The cache.
    ///   - body: Runs the body of the function.
    ///   - configure: Sets the options of a new entry.
    /// - Returns: The result.
    /// - Throws: The errors of `value(for:options:loader:)`.
    public func value<Key, Value>(
        for key: Key,
        in cache: Cache<Key, Value>,
        body: @escaping @Sendable () async throws -> Value,
        configure: @escaping @Sendable (LoadContext<Value>) -> Void = { _ in }
    ) async throws -> Value {
        try await self.read(key, in: cache, body: body, configure: configure) { cache.remove(key) }
    }

    /// Returns the result of the function from a shared cache.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - cache: The cache.
    ///   - body: Runs the body of the function.
    ///   - configure: Sets the options of a new entry.
    /// - Returns: The result.
    /// - Throws: The errors of `value(for:options:loader:)`.
    public func value<Key, Value>(
        for key: Key,
        in cache: SharedCache<Key, Value>,
        body: @escaping @Sendable () async throws -> Value,
        configure: @escaping @Sendable (LoadContext<Value>) -> Void = { _ in }
    ) async throws -> Value {
        // The service repeats a removal that fails.
        try await self.read(key, in: cache.local, body: body, configure: configure) { try? await cache.remove(key) }
    }

    private func read<Key, Value>(
        _ key: Key,
        in cache: Cache<Key, Value>,
        body: @escaping @Sendable () async throws -> Value,
        configure: @escaping @Sendable (LoadContext<Value>) -> Void,
        remove: () async -> Void
    ) async throws -> Value {
        guard let claim = KeyClaim(key, in: cache, for: self.mark) else { return try await body() }
        defer { withExtendedLifetime(claim) {} }
        let loader: Cache<Key, Value>.Loader = { context in
            Self.known.withLock { _ = $0.insert(self.mark) }
            context.entityTag = self.mark
            configure(context)
            do {
                return try await body()
            } catch {
                if !(error is NotFound || error is CancellationError) { cache.retainDuringBackoff(claim) }
                throw error
            }
        }
        for isFirst in [true, false] {
            var other = self.otherMark(of: key, in: cache)
            if other == nil {
                let result: Result<Value, any Error>
                do { result = .success(try await cache.value(for: key, loader: loader)) } catch {
                    result = .failure(error)
                }
                // The value can have come from the shared tier.
                other = self.otherMark(of: key, in: cache)
                if other == nil { return try result.get() }
            }
            // An unknown function may have been renamed, and its entry may never expire.
            guard isFirst, let other, !Self.known.withLock({ $0.contains(other) }) else { break }
            await remove()
        }
        return try await body()
    }

    /// Returns the mark of the entry in memory if it is that of another function.
    private func otherMark<Key, Value>(of key: Key, in cache: Cache<Key, Value>) -> String? {
        cache.entityTag(of: key).flatMap { $0 != self.mark && $0.hasPrefix(Self.markPrefix) ? $0 : nil }
    }
}
#endif
