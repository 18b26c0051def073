// SPDX-License-Identifier: Apache-2.0

public import Synchronization

/// The tags that every entry of a key has, whichever call stores it; see ``CacheConfiguration/tags``.
@usableFromInline
final class KeyTags<Key: Sendable>: Sendable {
    typealias Rule = @Sendable (Key) -> Set<String>

    @usableFromInline
    let hasRules: Atomic<Bool>
    @usableFromInline
    let hasLoaderWithTags = Atomic(false)
    private let rules: Mutex<[Rule]>

    init(_ rule: Rule?) {
        self.hasRules = Atomic(rule != nil)
        self.rules = Mutex(rule.map { [$0] } ?? [])
    }

    @inlinable
    var isEmpty: Bool { !self.hasRules.load(ordering: .relaxed) }

    /// Whether a loader can give entries tags, which a call that stores a value does not know.
    @inlinable
    var areSetByLoaders: Bool { self.hasLoaderWithTags.load(ordering: .relaxed) }

    func add(_ rule: @escaping Rule) {
        self.rules.withLock { $0.append(rule) }
        self.hasRules.store(true, ordering: .relaxed)
    }

    /// Makes calls that store a value ask for its tags, because the cache follows tables.
    func noteFollowedTables() { self.hasRules.store(true, ordering: .relaxed) }

    /// Returns the tags of a key; call it without a lock, because the rules are code of the user.
    @usableFromInline
    func callAsFunction(_ key: @autoclosure () -> Key) -> Set<String> {
        guard !self.isEmpty else { return [] }
        let key = key()
        return self.rules.withLock { $0 }.reduce(into: []) { $0.formUnion($1(key)) }
    }
}

extension Cache {
    /// Returns the options of an entry that a call stores, with the tags of its key.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``.
    @usableFromInline
    func options(for key: Key, given: CacheOptions?) throws(CacheError) -> CacheOptions {
        var options = given.map(self.options.overridden) ?? self.options
        if !self.typed.keyTags.isEmpty { options.tags.formUnion(self.typed.keyTags(key)) }
        try options.validate()
        return options
    }

    /// Returns the options of an entry that takes the place of a loaded one.
    ///
    /// Unless the call has tags of its own, each tag that a loader may have set has to reach it.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``.
    @usableFromInline
    func optionsOfWrite(of key: Key, given: CacheOptions?) throws(CacheError) -> CacheOptions {
        var options = try self.options(for: key, given: given)
        if self.typed.keyTags.areSetByLoaders, given?.tags.isSubset(of: self.options.tags) ?? true {
            options.tags = options.tags.union([CacheLimits.anyTag]).withinLimit
        }
        options.tags = self.core.followed.completing(options.tags)
        return options
    }
}

extension Set<String> {
    /// The tags of an entry; the tag that stands for all others replaces too many.
    var withinLimit: Set<String> { self.count <= CacheLimits.maximumTags ? self : self.asAnyTag }

    /// The tag that stands for all others, and that of an entry which must not be shared.
    var asAnyTag: Set<String> { self.intersection([CacheLimits.localTag]).union([CacheLimits.anyTag]) }
}

extension [String] {
    /// Whether the invalidation of each of some tags reaches an entry with these tags.
    func cover(_ tags: Set<String>) -> Bool { tags.allSatisfy(self.contains) || self.contains(CacheLimits.anyTag) }
}

extension TierClient {
    /// Returns what a read finds: an entry counts as none if it lacks a required tag, or misses tables of the cache.
    ///
    /// The entries of a program in another language never have tags, so they count as they are.
    func lookup(_ lookup: Finding, requiring tags: Set<String>) -> Finding {
        guard case .found(let value) = lookup,
            !value.metadata.tags.cover(tags) || !self.followed.lacking(in: value.metadata.tags).isEmpty
        else { return lookup }
        let mayBeForeign = value.metadata.tags.isEmpty && self.hasForeignKeys
        return mayBeForeign ? lookup : .nothing(value.keyState)
    }
}
