// SPDX-License-Identifier: Apache-2.0

public import Holdfast
import HoldfastCore
import Synchronization

/// A call of a loader, whose entry inherits the tags of everything that it reads.
///
/// The loader sees it as a ``LoadContext``. ``DependentCaches`` describes how invalidations follow.
@usableFromInline
package final class RunningLoader: LockWaitObserver {
    /// The innermost loader of the current task.
    @TaskLocal package static var current: RunningLoader?

    /// Whether the current task runs a loader.
    @usableFromInline
    static var exists: Bool { self.current != nil }

    /// Whether the current task runs the loader of a shared cache.
    static var isOfSharedCache: Bool { self.current?.core.isShared == true }

    let core: CacheCore
    /// The loads whose keys the loader has got; at least one.
    let loads: [Load]
    /// Identifies the task that has called the loader; a context that is kept must not keep the loader's closure.
    let work: GuardedWork
    /// The present value and the token of the claim, for a loader of one key.
    let stale: StaleValue?
    let fencingToken: FencingToken?
    private let state: Mutex<(settings: LoaderSettings, hasReturned: Bool)>

    init(
        for loads: [Load],
        in work: GuardedWork,
        of core: CacheCore,
        settings: consuming LoaderSettings,
        stale: StaleValue? = nil,
        fencingToken: FencingToken? = nil
    ) {
        self.core = core
        self.loads = loads
        self.work = work
        self.stale = stale
        self.fencingToken = fencingToken
        self.state = Mutex((settings, false))
    }

    /// The first key, which is the only one for a loader of one key.
    @usableFromInline
    var key: BoxedKey { self.loads[0].key }
    @usableFromInline
    var keys: [BoxedKey] { self.loads.map(\.key) }

    var settings: LoaderSettings { self.state.withLock { $0.settings } }

    /// Changes the settings, unless the loader has returned.
    func change(_ change: (inout LoaderSettings) -> Void) {
        self.state.withLock { state in
            guard !state.hasReturned else { return }
            let own = state.settings.tags
            let inherited = state.settings.inherited
            change(&state.settings)
            guard state.settings.tags != own || state.settings.inherited != inherited else { return }
            // Under the lock, so that the loads end up with the last tags.
            let names = state.settings.allTags
            let tags = self.core.generations.tags(names)
            for load in self.loads { load.withState { $0.tags = tags } }
            if !state.settings.inherited.isEmpty, self.core.isShared { self.core.generations.noteInherited(names) }
        }
    }

    /// Ends the call, and returns the settings.
    func close() -> LoaderSettings {
        self.state.withLock { state in
            state.hasReturned = true
            state.settings.finish()
            return state.settings
        }
    }

    /// Tells the callers of its loads that the loader waits for a lock.
    package func notify(_ wait: LockWait) { for load in self.loads { load.noteLockWait(wait) } }

    // MARK: - Inheriting tags

    /// Returns the current loader, after registering its cache with a source that it is about to read.
    package static func reading(_ source: DependentCaches) -> RunningLoader? {
        guard let loader = self.current else { return nil }
        source.add(loader.core)
        return loader
    }

    /// Adds tags to the entry.
    package func inherit(_ tags: Set<String>) { self.change { $0.inherit(tags) } }

    /// Adds the tags of an entry that the loader has read from a cache, or is about to store there.
    func inherit(_ tags: [String]?, from source: CacheCore, isRead: Bool = true) {
        guard let tags, !tags.isEmpty else { return }
        var inherited = Set(tags)
        if source.hidesNames, self.core.isShared, !self.core.hidesNames { inherited = inherited.asAnyTag }
        if source !== self.core, source.isShared || source.isBroadcast { inherited.insert(source.service.sourceTag) }
        if isRead, self.core.isShared, !source.isShared { inherited.insert(CacheLimits.localTag) }
        self.change { settings in
            settings.inherit(inherited)
            guard self.core.isShared, source.isShared, source !== self.core else { return }
            if !settings.sharedSources.contains(where: { $0 === source }) { settings.sharedSources.append(source) }
        }
    }
}

extension CacheCore {
    /// Gives the tags of a value to the loader that is about to store it, or to make it without this cache.
    @usableFromInline
    func passUpwards(_ tags: Set<String>) {
        if !tags.isEmpty { RunningLoader.reading(self.dependents)?.inherit(Array(tags), from: self, isRead: false) }
    }
}
