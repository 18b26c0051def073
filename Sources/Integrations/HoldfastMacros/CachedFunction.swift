// SPDX-License-Identifier: Apache-2.0

#if Macros
import Synchronization

/// A function with ``Cached(_:in:timeToLive:tags:ignoring:)``, whose generated code calls this type.
///
/// A function that finds the entry or the load of another one under its key runs without the cache.
public struct CachedFunction: Sendable {
    private static let rivals = Mutex(RivalFunctions())

    @usableFromInline
    let fingerprint: FunctionFingerprint
    private let tags: @Sendable () -> Set<String>

    /// Identifies a function.
    ///
    /// - Parameters:
    ///   - declaration: The enclosing types, the name and the parameters of the function.
    ///   - type: The type on which it is called, which can be a subclass or conform to a protocol.
    ///   - tags: The tags of the result.
    public init(
        _ declaration: String,
        of type: Any.Type = Never.self,
        tags: @autoclosure @escaping @Sendable () -> Set<String> = []
    ) {
        self.fingerprint = FunctionFingerprint(of: declaration, on: Self.name(of: type))
        self.tags = tags
    }

    /// Returns the full name of a type without its module, and without the addresses in the name of a private one.
    private static func name(of type: Any.Type) -> String {
        let name = Substring(_typeName(type, qualified: true).utf8.drop { $0 != UInt8(ascii: ".") }.dropFirst())
        guard name.utf8.contains(UInt8(ascii: "$")) else { return String(name) }
        return name.split(separator: ".").filter { !$0.hasPrefix("(unknown context") }.joined(separator: ".")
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
    @inlinable
    public func value<Key, Value>(
        for key: Key,
        in cache: Cache<Key, Value>,
        body: @escaping @Sendable () async throws -> Value,
        configure: @escaping @Sendable (LoadContext<Value>) -> Void = { _ in }
    ) async throws -> Value {
        if let value = cache.hit(key, of: self.fingerprint) { return value }
        return try await self.read(key, in: cache, body: body, configure: configure) { cache.remove(key) }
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
    @inlinable
    public func value<Key, Value>(
        for key: Key,
        in cache: SharedCache<Key, Value>,
        body: @escaping @Sendable () async throws -> Value,
        configure: @escaping @Sendable (LoadContext<Value>) -> Void = { _ in }
    ) async throws -> Value {
        if let value = cache.memory.hit(key, of: self.fingerprint) { return value }
        // The service repeats a removal that fails.
        return try await self.read(key, in: cache.memory, body: body, configure: configure) {
            try? await cache.remove(key)
        }
    }

    @usableFromInline
    func read<Key, Value>(
        _ key: Key,
        in cache: Cache<Key, Value>,
        body: @escaping @Sendable () async throws -> Value,
        configure: @escaping @Sendable (LoadContext<Value>) -> Void,
        remove: () async -> Void
    ) async throws -> Value {
        let start = ContinuousClock.now
        for isFirst in [true, false] {
            do {
                return try await cache.value(for: key, of: self.fingerprint) { context in
                    Self.rivals.withLock { _ = $0.local.insert(self.fingerprint) }
                    context.tags.formUnion(self.tags())
                    configure(context)
                    return try await body()
                }
            } catch let conflict as FunctionFingerprint.Conflict {
                let rival = RivalFunctions.Rival(function: conflict.other, cache: ObjectIdentifier(cache))
                guard isFirst, !Self.rivals.withLock({ $0.isRunning(rival, foundAt: key.hashValue, since: start) })
                else { break }
                await remove()
                Self.rivals.withLock { $0.noteRemoval(of: key.hashValue, from: rival, at: .now) }
            }
        }
        cache.noteBypass(of: key, tags: self.tags())
        return try await body()
    }
}
#endif
