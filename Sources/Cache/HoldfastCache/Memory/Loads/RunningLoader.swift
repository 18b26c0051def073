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

    let cache: any DependentCache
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

}
