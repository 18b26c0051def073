// SPDX-License-Identifier: Apache-2.0

// Reads by functions with `@Cached`.
extension Cache {
    /// Returns the value of a key for a function if a fast read finds it.
    @inlinable
    package func hit(_ key: Key, of function: FunctionFingerprint) -> Value? {
        guard case .hit(let value) = self.fastRead(key, hash: BoxedKey.hash(of: key), at: nil, of: function) else {
            return nil
        }
        return value
    }

    /// Returns the value of a key for a function, after ``hit(_:of:)`` has found none.
    ///
    /// - Throws: ``FunctionFingerprint/Conflict``, or as ``value(for:options:loader:)``.
    package func value(for key: Key, of function: FunctionFingerprint, loader: @escaping Loader) async throws -> Value {
        let memory = self.typed
        let load = BoxedLoader.one { running in
            let context = LoadContext<Value>(running)
            context.entityTag = function.entityTag
            return memory.box(value: try await loader(context))
        }
        var query = Query(of: self.core, policy: self.core.policy, loader: load)
        query.function = function
        return try await CacheCore.content(of: memory.box(key), ownTags: memory.keyTags(key), by: query).get(
            as: Value.self
        )
    }

    /// Reports that a function runs without the cache, and gives its tags to the loader that has called it.
    package func noteBypass(of key: Key, tags: Set<String>) {
        self.core.passUpwards(tags.union(self.options.tags))
        let detail = "it is the result of another function with @Cached and the same key"
        self.core.service.observer?.observe(
            RejectedValue(
                cache: self.name,
                group: self.core.tierClient?.group(self.typed.box(key).name),
                reason: .invalid,
                detail: detail
            )
        )
    }
}
