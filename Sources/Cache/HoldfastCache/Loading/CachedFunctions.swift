// SPDX-License-Identifier: Apache-2.0

// Reads by functions with `@Cached`.
extension Cache {
    /// Returns the value of a key for a function if a fast read finds it.
    @inlinable
    package func hit(_ key: Key, of function: FunctionFingerprint) -> Value? {
        guard case .hit(let value) = self.fastRead(key, hash: Self.hash(key), at: nil, of: function) else { return nil }
        return value
    }

    /// Returns the value of a key for a function, after ``hit(_:of:)`` has found none.
    ///
    /// - Throws: ``FunctionFingerprint/Conflict``, or as ``value(for:options:loader:)``.
    package func value(for key: Key, of function: FunctionFingerprint, loader: @escaping Loader) async throws -> Value {
        var read = self.read(key, hash: Self.hash(key), options: self.options) { context in
            context.entityTag = function.entityTag
            return try await loader(context)
        }
        read.function = function
        return try await read.content().get(as: Value.self)
    }

    /// Reports that a function runs without the cache, and gives its tags to the loader that has called it.
    package func noteBypass(of key: Key, tags: Set<String>) {
        self.passUpwards(tags.union(self.options.tags))
        let detail = "it is the result of another function with @Cached and the same key"
        self.service.observer?.observe(
            RejectedValue(
                cache: self.name,
                group: self.tierClient?.group(self.box(key).name),
                reason: .invalid,
                detail: detail
            )
        )
    }
}
