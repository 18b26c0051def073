// SPDX-License-Identifier: Apache-2.0

/// A loader that is told its keys: one at a time, or all missing keys of a call.
@usableFromInline
enum KeyLoader<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    case one(@Sendable (Key, LoadContext<Value>) async throws -> Value)
    case batch(Cache<Key, Value>.BatchLoader)

    @usableFromInline
    var takesOneKey: Bool { if case .one = self { true } else { false } }

    /// Loads one key, and throws ``NotFound`` if it has no value.
    func value(of key: Key, context: LoadContext<Value>) async throws -> Value {
        switch self {
        case .one(let load): return try await load(key, context)
        case .batch(let load):
            guard let value = try await load([key], context)[key] else { throw NotFound() }
            return value
        }
    }

    /// Loads the keys of a call, of which a loader of one key gets only one.
    func contents(of running: RunningLoader, in cache: Cache<Key, Value>) async throws -> [BoxedContent] {
        let keys = running.loads.map { $0.key.unboxed(as: Key.self) }
        switch self {
        case .one(let load): return [cache.box(value: try await load(keys[0], LoadContext(running)))]
        case .batch(let load):
            let values = try await load(keys, LoadContext(running))
            return keys.map { values[$0].map(cache.box(value:)) ?? .notFound }
        }
    }
}
