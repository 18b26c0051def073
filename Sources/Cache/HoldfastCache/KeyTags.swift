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

    /// Returns the tags of a key; call it without a lock, because the rules are code of the user.
    func callAsFunction(_ key: @autoclosure () -> Key) -> Set<String> {
        guard !self.isEmpty else { return [] }
        let key = key()
        return self.rules.withLock { $0 }.reduce(into: []) { $0.formUnion($1(key)) }
    }
}

extension Cache {
    func tags(of key: BoxedKey) -> Set<String> { self.keyTags(key.unboxed()) }

    /// Returns the options of an entry that a call stores, with the tags of its key.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``.
    @usableFromInline
    func options(for key: Key, given: CacheOptions?) throws(CacheError) -> CacheOptions {
        var options = given ?? self.options
        if !self.keyTags.isEmpty { options.tags.formUnion(self.keyTags(key)) }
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
        guard self.keyTags.areSetByLoaders, given.map(self.requiredTags(of:))?.isEmpty ?? true else { return options }
        if options.tags.count >= CacheLimits.maximumTags { options.tags = [] }
        options.tags.insert(CacheLimits.anyTag)
        return options
    }

    func noteLoaderWithTags() {
        if !self.keyTags.areSetByLoaders { self.keyTags.hasLoaderWithTags.store(true, ordering: .relaxed) }
    }
}

extension ErasedCache {
    /// The tags that a read asks for beyond those of the cache; it takes no entry that lacks one of them.
    func requiredTags(of options: CacheOptions) -> Set<String> {
        options.tags.isEmpty ? [] : options.tags.subtracting(self.options.tags)
    }
}

extension [String] {
    /// Whether the invalidation of each of some tags reaches an entry with these tags.
    func cover(_ tags: Set<String>) -> Bool { tags.allSatisfy(self.contains) || self.contains(CacheLimits.anyTag) }
}

extension TierClient {
    /// Returns what a read finds that requires tags: an entry that lacks one of them counts as none.
    ///
    /// The entries of a program in another language never have tags, so they count as they are.
    func lookup(_ lookup: Lookup, requiring tags: Set<String>) -> Lookup {
        guard !tags.isEmpty, case .found(let value) = lookup, !value.metadata.tags.cover(tags) else { return lookup }
        let mayBeForeign = value.metadata.tags.isEmpty && self.tier.traits.servers.contains(where: \.hasForeignKeys)
        return mayBeForeign ? lookup : .nothing(value.keyState)
    }
}
