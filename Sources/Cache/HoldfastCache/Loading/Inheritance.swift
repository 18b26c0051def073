// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension RunningLoader {
    /// Adds the tags of an entry that the loader has read from a cache.
    func inherit(_ tags: [String]?, from source: any ErasedCache) {
        guard let tags, !tags.isEmpty else { return }
        let mayMissMessages = (source.tierClient != nil || source.isBroadcast) && source !== self.cache
        let wouldExpose = source.hidesNames && self.cache.isShared && !self.cache.hidesNames
        let inherited = wouldExpose ? [CacheLimits.anyTag] : tags
        self.inherit(Set(inherited + (mayMissMessages ? [source.service.sourceTag] : [])))
    }
}

extension Cache {
    /// Gives the tags of a value to the loader that is about to store it, or to make it without this cache.
    @usableFromInline
    func passUpwards(_ tags: Set<String>) {
        if !tags.isEmpty { RunningLoader.reading(self.dependents)?.inherit(Array(tags), from: self) }
    }
}

extension Cache: DependentCache {
    var inheritedTagsInTier: Set<String>? { self.tierClient == nil ? [] : self.generations.inheritedTags }

    var hidesNames: Bool { self.tierClient?.names != nil || self.peers?.names != nil }

    func invalidate(inherited tag: String, isSecret: Bool, from origin: DependentCaches.Origin, mayReachTier: Bool) {
        let tag = CacheLimits.isShareable(tag: tag) ? tag : CacheLimits.anyTag
        // First memory: a load that inherits the tag after the next step does not write to the tier.
        self.generations.invalidate(tag: tag, at: self.now)
        // Entries can have a secret tag as their own too, which only the first invalidation has to reach.
        let unnamed: InvalidationScope = origin == .thisProcess ? .all : .tag(CacheLimits.anyTag)
        let scope = isSecret ? unnamed : .tag(tag)
        if origin == .thisProcess { self.peers?.invalidated(scope) }
        guard mayReachTier, let recovery = self.recovery,
            self.generations.takeInherited(tag) || origin == .thisProcess
        else { return }
        recovery.begin(scope)
        // A reader may have brought an old entry back from the tier meanwhile.
        self.generations.invalidate(tag: tag, at: self.now)
    }
}
