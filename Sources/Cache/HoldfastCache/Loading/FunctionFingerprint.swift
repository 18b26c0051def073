// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The entity tag by which the entries and loads of a function with `@Cached` differ from those of other functions.
///
/// The key cannot identify the function, because programs also write keys by hand. An entry without a fingerprint, such
/// as one from `set`, is valid for all functions.
package struct FunctionFingerprint: Sendable, Hashable {
    /// The error of a read that has found the entry or the load of another function.
    package struct Conflict: Error {
        /// The fingerprint of that function.
        package let other: FunctionFingerprint
    }

    private static let prefix = "@Cached "

    let entityTag: String

    /// Creates the fingerprint of a function, which is the same in all processes.
    package init(of function: String) { self.entityTag = Self.prefix + String(FNV1a.hash(function.utf8), radix: 16) }

    private init(entityTag: String) { self.entityTag = entityTag }

    /// Returns the error for an entity tag that is the fingerprint of another function.
    func conflict(with entityTag: String?) -> Conflict? {
        guard let entityTag, entityTag != self.entityTag, entityTag.hasPrefix(Self.prefix) else { return nil }
        return Conflict(other: Self(entityTag: entityTag))
    }
}

extension Cache {
    /// Returns the value of a key for a function.
    ///
    /// - Throws: ``FunctionFingerprint/Conflict``, or as ``value(for:options:loader:)-(_,_,Cache<Key,Value>.Loader)``.
    package func value(for key: Key, of function: FunctionFingerprint, loader: @escaping Loader) async throws -> Value {
        var read = KeyRead(cache: self, key: key, hash: Self.hash(key), options: self.options) { _, context in
            context.entityTag = function.entityTag
            return [.value(try await loader(context))]
        }
        read.function = function
        self.observe(key, hash: read.hash)
        return try await read.value()
    }

    /// Reports that a function runs without the cache, and gives its tags to the loader that has called it.
    package func noteBypass(of key: Key, tags: Set<String>) {
        self.passUpwards(tags.union(self.options.tags))
        let detail = "it is the result of another function with @Cached and the same key"
        self.service.observer?.observe(
            RejectedValue(cache: self.name, group: self.tierClient?.group?(key), reason: .invalid, detail: detail)
        )
    }
}
