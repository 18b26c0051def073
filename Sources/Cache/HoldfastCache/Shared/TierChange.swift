// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The way of changes to the tier of one cache, and from there to the other processes.
package protocol TierRoute: Sendable {
    /// The name of the cache.
    var namespace: String { get }
    /// The hold-off that follows each removal; `nil` unless the cache is known to have write-through.
    var holdOff: HoldOff? { get }
    /// The names of keys and tags; `nil` if they are used as they are.
    var names: HiddenNames? { get }
    /// What looks for entries with other names after a change; `nil` unless a service hides its names.
    var foreignEntries: ForeignEntries? { get }
    /// The caches that follow the tags of this one; `nil` if the tier can keep no record of them.
    var dependents: TierDependents? { get }

    /// Calls the tier.
    func send<Answer: Sendable>(_ kind: TierCall, call: @escaping TierCall.Body<Answer>) async throws -> Answer
    /// Queues a change for the bus as it is; use ``publish(_:of:)``.
    func enqueue(_ change: BusMessage.Change, in namespace: String)
}

extension TierRoute {
    package var holdOff: HoldOff? { nil }
    package var foreignEntries: ForeignEntries? { nil }

    /// Notifies the other processes of a change.
    func publish(_ change: BusMessage.Change, of key: BoxedKey? = nil) {
        self.enqueue(self.names?.concealing(change, of: key?.hidden) ?? change, in: self.namespace)
        self.foreignEntries?.note(change)
    }
}

/// A change of a shared cache: a call of the tier, and then ``commit(_:of:failure:store:)``.
///
/// Every change takes this way: those of callers, loads, writers, the recovery and operators. Create it before the
/// first read that the change depends on.
package struct TierChange: Sendable {
    /// What follows an error, after which the tier may or may not have the change.
    enum FailurePolicy {
        /// All processes drop the key, and the recovery removes it from the tier.
        case remove
        /// All processes drop the key, and then read whatever the tier has.
        case revalidate
        /// Nothing, because the caller has promised nothing, or repeats a change that was committed as failed.
        case ignore
    }

    /// A write of one key.
    package struct Entry {
        package let key: BoxedKey
        package var write: TierWrite
        /// What memory gets; `nil` if the write removes or expires the entry.
        var update: TierUpdate?
        /// Whether the write only makes the entry stale.
        package var isExpiry = false
        /// The ``CacheOptions/hardTimeout`` of the call, which counts if it is longer than that of the cache.
        var loadTimeout = Duration.zero

        package init(key: BoxedKey, write: TierWrite, isExpiry: Bool = false) {
            self.key = key
            self.write = write
            self.isExpiry = isExpiry
        }
    }

    var onFailure = FailurePolicy.remove
    /// Whether the change waits in a journal, so that its entry must outlast the time to live.
    var isQueued = false
    /// Whether the other processes get a message.
    var isAnnounced = true
    /// The hold-off that removals begin, if it is not that of the route.
    package var holdOff: HoldOff?
    /// The memory that follows the change; `nil` for operators and the recovery.
    let cache: CacheCore?
    /// The invalidation generation of this process before the change.
    let generation: UInt64
    private let route: any TierRoute
    private let recovery: InvalidationRecovery?
    /// When the change began; what memory had by then is older, whatever its version.
    private let start: Int64
    /// The number of the last failed removal before the change, which replaces it.
    private let pending: UInt64

    /// Begins a change by a cache.
    ///
    /// A load passes the time at which it began. It replaces no failed removal, because its message lets other processes
    /// keep their stale values.
    init(_ cache: CacheCore, tierClient: TierClient, since start: Int64? = nil) {
        (self.cache, self.route, self.recovery) = (cache, tierClient, tierClient.recovery)
        (self.generation, self.start) = (cache.generations.current, start ?? cache.now)
        self.pending = start == nil ? tierClient.recovery.pending.last : 0
    }

    /// Begins a change of keys by their names, which no memory of this process has to follow.
    package init(on route: any TierRoute, recovery: InvalidationRecovery? = nil) {
        (self.cache, self.route, self.recovery) = (nil, route, recovery)
        (self.generation, self.start, self.pending) = (0, 0, recovery?.pending.last ?? 0)
    }

    // MARK: - Calls of the tier

    /// Writes at most ``CacheLimits/maximumBatch`` entries.
    ///
    /// - Returns: The new version of each, in order; `nil` where the tier has refused the write.
    package func write(_ entries: [Entry]) async throws -> [UInt64?] {
        guard let first = entries.first else { return [] }
        try await self.removeOtherNames(of: entries.map(\.key), besides: entries.map(\.write.key))
        let (namespace, watches) = (self.route.namespace, self.cache?.tierClient?.watches)
        let writes = entries.map { entry in
            // A load that began earlier must be refused, even if the entry has ended before the load does.
            var write = entry.write
            let timeout = max(entry.loadTimeout, self.cache?.options.hardTimeout ?? CacheLimits.longestLoad)
            write.tombstoneTTL = timeout + CacheLimits.latestWrite
            return write
        }
        let kind: TierCall = writes.allSatisfy { $0.condition == .always } ? .write : .conditionalChange
        let begun = writes.map { watches?.begin($0.key) }
        defer { for case (let write, let watch?) in zip(writes, begun) { watches?.end(watch, of: write.key) } }
        let replies = try await self.step(for: entries.map(\.key), isExpiry: first.isExpiry) {
            try await self.route.send(kind) { try await $0.write(writes, in: namespace) }
        }
        return zip(entries.indices, replies).map { index, reply in
            guard case .written(let version) = reply else { return nil }
            let entry = entries[index]
            self.commit(self.change(of: entry.key, to: version, isExpiry: entry.isExpiry), of: entry.key) {
                guard var update = entry.update, let watch = begun[index] else { return }
                update.version = version
                self.cache?.apply(update, to: entry.key, watch: watch)
            }
            return version
        }
    }

    /// Removes keys.
    ///
    /// - Returns: The versions of the tombstones, in order.
    @discardableResult
    package func remove(_ keys: [BoxedKey]) async throws -> [UInt64] {
        try await self.removeOtherNames(of: keys, besides: keys.map(\.name))
        return try await self.removeNames(of: keys)
    }

    /// Removes the entries that processes with another secret have for keys, before their own names are changed.
    private func removeOtherNames(of keys: [BoxedKey], besides own: @autoclosure () -> [String]) async throws {
        guard self.route.names != nil else { return }
        let others = zip(keys, own()).flatMap { key, own in
            (key.hidden?.names ?? []).filter { $0 != own }.map { BoxedKey(named: $0, hidden: key.hidden) }
        }
        var change = TierChange(on: self.route, recovery: self.recovery)
        change.onFailure = self.onFailure
        _ = try await self.step(for: keys) { try await change.removeNames(of: others) }
    }

    private func removeNames(of keys: [BoxedKey]) async throws -> [UInt64] {
        var versions: [UInt64] = []
        for batch in keys.batches {
            do {
                let removed = try await self.sendRemoval(of: batch.map(\.name))
                for (key, version) in zip(batch, removed) { self.commit(self.change(of: key, to: version), of: key) }
                versions += removed
            } catch {
                for key in keys.dropFirst(versions.count) {
                    self.commit(self.change(of: key, to: .max), of: key, failure: error)
                }
                throw error
            }
        }
        return versions
    }

    /// Removes keys from the tier, with their hold-off if the cache has write-through and the tier has room.
    ///
    /// - Returns: The versions of the tombstones.
    private func sendRemoval(of names: [String]) async throws -> [UInt64] {
        do {
            if let holdOff = self.holdOff ?? self.route.holdOff {
                return try await holdOff.remove(names, on: self.route)
            }
        } catch let error as CacheError where error.unconfirmed == nil {
            // Some tiers report being full as an outage. Only the recovery has the time for a second call then.
            guard error.code == .tierRefused || self.cache == nil else { throw error }
        }
        let namespace = self.route.namespace
        return try await self.route.send(.removal) {
            try await $0.remove(names, in: namespace, keepFor: CacheLimits.tombstoneTTL)
        }
    }

    /// Invalidates one scope, or a batch of `CacheTier.forEachBatch`.
    ///
    /// - Returns: The last new generation.
    @discardableResult
    package func invalidate(_ scopes: [InvalidationScope]) async throws -> UInt64 {
        let namespace = self.route.namespace
        let calls = self.calls(for: scopes)
        var generations: [UInt64] = []
        var unconfirmed: CacheError?
        let tags = scopes.compactMap { if case .tag(let tag) = $0 { tag } else { nil } }
        let dependents = tags.isEmpty ? nil : self.route.dependents
        // Beside the invalidation, so that a cache without dependents takes no longer; but no call waits during an outage.
        async let earlyList = self.cache?.tierClient?.tier.isDown == true ? nil : dependents?.all()
        do {
            // The tier cannot tell from a hash that a tag is too long.
            for scope in scopes where self.route.names != nil { try CacheLimits.check(scope, in: namespace) }
            for batch in calls.map({ $0.map(\.inTier) }) {
                do {
                    generations += try await self.route.send(.removal) {
                        try await $0.invalidate(batch: batch, in: namespace)
                    }
                } catch let error as CacheError where error.unconfirmed != nil {
                    // The receipt has to stand for all forms.
                    unconfirmed = error
                }
            }
            if let unconfirmed { throw unconfirmed }
            // After the source, or a page could be made anew of its old part.
            try await dependents?.invalidate(tags, in: earlyList, on: self.route)
        } catch {
            for scope in scopes { self.commit(.invalidated(scope, generation: .max), of: nil, failure: error) }
            throw error
        }
        for (form, generation) in zip(calls.joined(), generations) {
            self.commit(.invalidated(form.inMemory, generation: generation), of: nil)
        }
        return generations.last ?? 0
    }

    /// One of the Unicode forms or hidden names of a scope.
    private struct Form {
        let inMemory: InvalidationScope
        let inTier: InvalidationScope
    }

    /// Returns the forms of scopes; the rare further ones take calls of their own, so that no call exceeds the batch.
    private func calls(for scopes: [InvalidationScope]) -> [[Form]] {
        var calls: [[Form]] = []
        for scope in scopes {
            let hidden = self.route.names?.scopes(for: scope).map { Form(inMemory: scope, inTier: $0) }
            for (index, form) in (hidden ?? scope.unicodeForms.map { Form(inMemory: $0, inTier: $0) }).enumerated() {
                if index == calls.count { calls.append([]) }
                calls[index].append(form)
            }
        }
        return calls
    }

    /// Runs a step of the change of keys, and commits the change as failed after an error other than a refused argument.
    func step<Result>(for keys: [BoxedKey], isExpiry: Bool = false, _ body: () async throws -> Result) async throws
        -> Result
    {
        do {
            return try await body()
        } catch  where (error as? CacheError)?.code != .invalidArgument {
            for key in keys { self.commit(self.change(of: key, to: .max, isExpiry: isExpiry), of: key, failure: error) }
            throw error
        }
    }

    private func change(of key: BoxedKey, to version: UInt64, isExpiry: Bool = false) -> BusMessage.Change {
        isExpiry ? .expired(key: key.name, version: version) : .changed(key: key.name, version: version)
    }

    // MARK: - What follows

    /// Makes this process and all others follow a change of the tier.
    ///
    /// Afterwards memory holds nothing that is older than the change.
    ///
    /// - Parameters:
    ///   - change: The change, with the version `UInt64.max` if that is not known.
    ///   - key: The key that has changed; `nil` for an invalidation.
    ///   - failure: The error, if the tier may lack the change.
    ///   - store: Offers the new entry to memory, which may decline it.
    func commit(_ change: BusMessage.Change, of key: BoxedKey?, failure: (any Error)? = nil, store: () -> Void = {}) {
        if failure != nil, self.onFailure == .ignore { return }
        // Memory can have keys and tags that are too long for a tier.
        let isShared = change.isWithinLimits
        // First, so that no read of the tier brings back what the next steps remove.
        if let failure {
            if isShared, self.onFailure == .remove {
                for one in key?.hidden?.names.map(change.with(text:)) ?? [change] {
                    self.recovery?.add(one, after: failure)
                }
            }
        } else {
            self.recovery?.acknowledge(change, upTo: self.pending)
        }
        // An operation that has read an older value either learns of the change here, or has its value removed below.
        if key != nil, let (_, version, name) = change.parts {
            let isLoad = if case .refreshed = change { true } else { false }
            self.cache?.tierClient?.watches.notify(name, version: version, isLoad: isLoad)
        }
        store()
        self.cache?.follow(change, of: key, since: self.start)
        if isShared, self.isAnnounced { self.route.publish(change, of: key) }
    }
}
