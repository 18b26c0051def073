// SPDX-License-Identifier: Apache-2.0

import Holdfast

/// A cache without the types of its keys and values, as loads and changes of the tier see it; see ``BoxedKey``.
protocol ErasedCache: DependentCache {
    var name: String { get }
    var options: CacheOptions { get }
    var service: CacheService { get }
    var counts: CacheCounts { get }
    /// The open calls and loads, and how the others have ended; hits of the fast path are not among them.
    var calls: CallMonitor { get }
    var clock: CacheClock { get }
    /// Statistics by groups of keys; `nil` unless ``CacheConfiguration/group`` is set.
    var groups: GroupTable? { get }
    /// The shared tier; `nil` for a cache of this process only.
    var tierClient: TierClient? { get }
    var feeds: FeedBacklogs { get }
    var isBroadcast: Bool { get }
    var writesBehind: Bool { get }
    /// Whether the cache is shared, and the current task works under a lock.
    var isReadUnderLock: Bool { get }
    var hasWeigher: Bool { get }

    /// Runs a closure under the lock of the shard of a key; use ``access(_:body:)``.
    func access(_ key: BoxedKey, by access: inout EntryAccess, body: (inout EntryAccess, inout EntryTable) -> Void)
    /// Calls the weigher; use ``weight(of:content:)``.
    func weigh(_ key: BoxedKey, content: BoxedContent) -> Int
    /// Returns the content, or throws the error of ``CacheConfiguration/validation`` for its value.
    func validated(_ content: BoxedContent) throws -> BoxedContent
    /// The string of a key, also in a cache without a tier; `nil` unless it is a ``CacheKey``.
    func text(of key: BoxedKey) -> String?
    /// The tags that every entry of a key has; call it without a lock.
    func tags(of key: BoxedKey) -> Set<String>
    /// The group of a key in profiles.
    func profileGroup(of key: BoxedKey) -> String
    /// The state of a key that waits in the queue of write-behind.
    func queuedWrite(of key: BoxedKey) -> BoxedContent?
    /// Returns a change of a key that is in a journal, or waits until none is ahead of the source; see ``WriteBehind``.
    func lastJournalledChange(of key: BoxedKey, until deadline: Int64) async throws -> BoxedContent?
    /// Whether the tier has missed a change in the journal of a process.
    func isTierBehindJournals() async throws -> Bool
    /// Notes that a loader has given an entry tags.
    func noteLoaderWithTags()
    /// Applies an invalidation to memory and to dependent caches; its generation is `UInt64.max` if that is not known.
    func invalidate(_ scope: InvalidationScope, generation: UInt64, from origin: DependentCaches.Origin)
}

extension ErasedCache {
    /// The current time.
    var now: Int64 { self.clock.now }

    func weight(of key: BoxedKey, content: BoxedContent) -> Int {
        self.hasWeigher ? self.weigh(key, content: content) : 1
    }

    /// Reads and changes the entry and the loads of a key, under the lock of its shard.
    @inline(__always)
    func access<Result>(_ key: BoxedKey, body: (inout EntryAccess, inout EntryTable) -> Result) -> Result {
        EntryAccess.run(body, on: key, in: self)
    }
}

extension EntryAccess {
    /// Not a method of the protocol, which could not be specialised for its result.
    fileprivate static func run<Result>(
        _ body: (inout EntryAccess, inout EntryTable) -> Result,
        on key: BoxedKey,
        in cache: any ErasedCache
    ) -> Result {
        var access = EntryAccess()
        var result: Result?
        cache.access(key, by: &access) { result = body(&$0, &$1) }
        guard let result else { preconditionFailure("the closure was not called") }
        return result
    }
}

extension Cache: ErasedCache {
    /// The way from a boxed key to its shard, which is specialised in the module that creates the cache.
    @usableFromInline
    struct ShardAccess: Sendable {
        @usableFromInline
        let run: @Sendable (Cache, BoxedKey, inout EntryAccess, (inout EntryAccess, inout EntryTable) -> Void) -> Void

        @inlinable
        init() {
            self.run = { cache, key, access, body in
                cache.locked(key.hash) { $0.access(key, by: &access, onRemoval: cache.onRemoval, body: body) }
            }
        }
    }

    var clock: CacheClock { self.service.clock }
    var isBroadcast: Bool { self.peers != nil }
    var writesBehind: Bool { self.source?.journalled != nil }
    var hasWeigher: Bool { self.weigher != nil }
    @usableFromInline
    var isReadUnderLock: Bool { self.hasTier && HeldLocks.isAnyHeld }

    /// Boxes a key with its name in the tier, which claims, locks, messages and reports use too.
    func box(_ key: Key, hash: UInt64? = nil) -> BoxedKey {
        let text = self.tierClient == nil ? "" : self.keyName?(key) ?? ""
        let hidden = self.tierClient?.names?.key(text)
        return BoxedKey(key, hash: hash ?? Self.hash(key), name: hidden?.names[0] ?? text, hidden: hidden)
    }

    func box(value: Value) -> BoxedContent { BoxedContent(value, isOptional: self.isOptional) }

    func access(_ key: BoxedKey, by access: inout EntryAccess, body: (inout EntryAccess, inout EntryTable) -> Void) {
        self.shardAccess.run(self, key, &access, body)
        access.afterUnlock?()
    }

    func weigh(_ key: BoxedKey, content: BoxedContent) -> Int {
        self.weight(key.unboxed(), content: Content(content))
    }

    func validated(_ content: BoxedContent) throws -> BoxedContent {
        if let validation = self.validation, content.hasValue { try validation(content.get(as: Value.self)) }
        return content
    }

    func text(of key: BoxedKey) -> String? { self.keyName?(key.unboxed()) }

    func profileGroup(of key: BoxedKey) -> String { self.group(of: key.unboxed()) }
}
