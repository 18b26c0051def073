// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// A call of a loader, whose entry inherits the tags of everything that it reads.
///
/// The loader sees it as a ``LoadContext``. ``DependentCaches`` describes how invalidations follow.
@usableFromInline
package final class RunningLoader: Sendable {
    /// The innermost loader of the current task.
    @TaskLocal package static var current: RunningLoader?

    /// Whether the current task runs a loader.
    @usableFromInline
    static var exists: Bool { self.current != nil }

    /// Whether the current task runs the loader of a shared cache.
    static var isOfSharedCache: Bool { self.current?.cache.isShared == true }

    let cache: any DependentCache
    /// The loads whose keys the loader has got; at least one.
    let loads: [InFlightLoad]
    /// The present value and the token of the lock, for a loader of one key.
    let stale: StaleValue?
    let fencingToken: FencingToken?
    /// When the first load times out.
    let deadline: ContinuousClock.Instant
    /// What a loader of several keys has set for single ones.
    let settingsOfKeys = Mutex<[BoxedKey: LoaderSettings.OfKey]>([:])
    private let state: Mutex<LoaderSettings>

    init(
        for loads: [InFlightLoad],
        of cache: any DependentCache,
        options: CacheOptions,
        stale: StaleValue?,
        fencingToken: FencingToken?
    ) {
        (self.cache, self.loads, self.stale, self.fencingToken) = (cache, loads, stale, fencingToken)
        let start = loads.reduce(Int64.max) { min($0, $1.startedAt) }
        self.deadline = cache.clock.instant(of: start.after(options.hardTimeout))
        self.state = Mutex(LoaderSettings(options: options))
    }

    /// The id that the loads share.
    var id: LoadID { self.loads[0].id }

    var settings: LoaderSettings { self.state.withLock { $0 } }

    /// Changes the settings, unless the loader has returned.
    func change(_ change: (inout LoaderSettings) -> Void) {
        self.state.withLock { settings in
            guard !settings.isOver else { return }
            let (own, inherited) = (settings.options.tags, settings.inherited)
            change(&settings)
            guard settings.options.tags != own || settings.inherited != inherited else { return }
            // Under the lock, so that the loads end up with the last tags.
            let names = settings.allTags
            let tags = self.cache.generations.tags(names)
            for load in self.loads { load.carry(tags) }
            if !settings.inherited.isEmpty, self.cache.isShared { self.cache.generations.noteInherited(names) }
        }
    }

    /// Adds tags to the entry.
    package func inherit(_ tags: Set<String>) { self.change { $0.inherit(tags) } }

    /// Ends the call, and returns the settings.
    func close() -> LoaderSettings {
        self.state.withLock { settings in
            settings.isOver = true
            settings.options.tags = settings.allTags
            // The lifetime of the present entry includes its jitter.
            if settings.keepsLifetime { settings.options.jitter = 0 }
            settings.isAdjusted = settings.options.clampLifetime()
            return settings
        }
    }

    /// Returns the current loader, after registering its cache with a source that it is about to read.
    package static func reading(_ source: DependentCaches) -> RunningLoader? {
        guard let loader = self.current else { return nil }
        source.add(loader.cache)
        return loader
    }
}
