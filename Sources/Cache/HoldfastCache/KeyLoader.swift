// SPDX-License-Identifier: Apache-2.0

/// A loader that is told its keys: one at a time, or all missing keys of a call.
@usableFromInline
struct KeyLoader<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    enum Function: Sendable {
        case one(@Sendable (Key, LoadContext<Value>) async throws -> Value)
        case batch(Cache<Key, Value>.BatchLoader)
    }

    let function: Function
    /// Whether reads use the same loader, so that an entry which is loaded ahead gets the tags that they expect.
    let isUsual: Bool

    init(_ function: Function, isUsual: Bool) {
        self.function = function
        self.isUsual = isUsual
    }

    /// Creates the loader of one call.
    @usableFromInline
    init(batch: @escaping Cache<Key, Value>.BatchLoader) { self.init(.batch(batch), isUsual: false) }

    @usableFromInline
    var takesOneKey: Bool { if case .one = self.function { true } else { false } }

    /// Loads one key, and throws ``NotFound`` if it has no value.
    func value(of key: Key, context: LoadContext<Value>) async throws -> Value {
        switch self.function {
        case .one(let load): return try await load(key, context)
        case .batch(let load):
            guard let value = try await load([key], context)[key] else { throw NotFound() }
            return value
        }
    }

    /// Loads the keys of a call, of which a loader of one key gets only one.
    func contents(of running: RunningLoader, in cache: Cache<Key, Value>) async throws -> [BoxedContent] {
        if self.isUsual, running.loads[0].isPrefetch { running.change { $0.isUsualLoader = true } }
        let keys = running.loads.map { $0.key.unboxed(as: Key.self) }
        switch self.function {
        case .one(let load): return [cache.box(value: try await load(keys[0], LoadContext(running)))]
        case .batch(let load):
            let values = try await load(keys, LoadContext(running))
            return keys.map { values[$0].map(cache.box(value:)) ?? .notFound }
        }
    }
}
