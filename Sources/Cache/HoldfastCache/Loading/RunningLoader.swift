// SPDX-License-Identifier: Apache-2.0

/// The loader that the current task runs, whose entry inherits the tags of everything that it reads.
///
/// ``DependentCaches`` describes how invalidations follow.
@usableFromInline
package final class RunningLoader: Sendable {
    /// The innermost loader of the current task.
    @TaskLocal package static var current: RunningLoader?

    /// Whether the current task runs a loader.
    @usableFromInline
    static var exists: Bool { self.current != nil }

    private let cache: any DependentCache
    /// Adds tags to the entry.
    package let inherit: @Sendable (Set<String>) -> Void

    init(of cache: any DependentCache, inherit: @escaping @Sendable (Set<String>) -> Void) {
        self.cache = cache
        self.inherit = inherit
    }

    /// Returns the current loader, after registering its cache with a source that it is about to read.
    package static func reading(_ source: DependentCaches) -> RunningLoader? {
        guard let loader = self.current else { return nil }
        source.add(loader.cache)
        return loader
    }

    /// Adds the tags of an entry that the loader has read from a cache.
    func inherit(_ tags: [String]?, from source: Cache<some Any, some Any>) {
        guard let tags, !tags.isEmpty else { return }
        let mayMissMessages = (source.tierClient != nil || source.peers != nil) && source !== self.cache
        self.inherit(Set(tags + (mayMissMessages ? [CacheLimits.sharedSourceTag] : [])))
    }
}

extension Cache {
    /// Gives the tags of a value to the loader that is about to store it, or to make it without this cache.
    @usableFromInline
    func passUpwards(_ tags: Set<String>) {
        if !tags.isEmpty { RunningLoader.reading(self.dependents)?.inherit(Array(tags), from: self) }
    }
}
