// SPDX-License-Identifier: Apache-2.0

/// A cache whose entries can be tagged by their keys: `Cache`, `SharedCache` and `LoadingCache`.
public protocol KeyedCache<Key>: TaggedCache {
    /// The type of keys.
    associatedtype Key: Hashable & Sendable

    /// Gives every entry of a key further tags, as ``CacheConfiguration/tags`` does; call it before the cache is used.
    ///
    /// The entries in memory are removed, because they lack those tags.
    ///
    /// - Parameter tags: Returns the tags of a key.
    func addTags(_ tags: @escaping @Sendable (Key) -> Set<String>)
}

extension Cache: KeyedCache {
    /// Gives every entry of a key further tags, and removes the entries that are there.
    ///
    /// - Parameter tags: Returns the tags of a key.
    @_documentation(visibility: internal)
    public func addTags(_ tags: @escaping @Sendable (Key) -> Set<String>) {
        self.typed.keyTags.add(tags)
        self.core.invalidate(.all, generation: .max, from: .thisProcess)
    }
}

extension AsyncCache {
    /// Gives every entry of a key further tags, and removes the entries that are in memory.
    ///
    /// - Parameter tags: Returns the tags of a key.
    @_documentation(visibility: internal)
    public func addTags(_ tags: @escaping @Sendable (Key) -> Set<String>) { self.memory.addTags(tags) }
}
