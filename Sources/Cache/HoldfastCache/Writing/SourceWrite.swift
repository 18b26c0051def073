// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// The new state of a key in the source, and how the cache stores it.
struct SourceChange<Value: Sendable>: Sendable {
    /// `nil` for a removal.
    let value: Value?
    let checked: CheckedChange

    var action: CacheAction<Value> { self.value.map(CacheAction.set) ?? .remove }
}

/// Changes one key in the source and in the cache, after earlier changes of the same key.
///
/// With a journal, the change goes to the queue and then to the cache. Otherwise the caller waits for the source; see
/// `WriteThrough.swift`. In a shared cache, both happen under the lock with which all processes write the key.
struct SourceWrite<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    /// Makes the change once the key is locked.
    typealias Decision = () async throws -> SourceChange<Value>

    let cache: Cache<Key, Value>
    let source: SourceAccess<Key, Value>
    let key: Key
    let boxedKey: BoxedKey
    let options: CacheOptions
    /// The entries in the tier; `nil` in a local cache.
    let shared: SharedEntries?
    /// When the call began.
    let start: Int64
    /// Whether the new value depends on the old one, so that the change cannot do without the lock.
    private(set) var isUpdate = false

    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``.
    init(of key: Key, in cache: Cache<Key, Value>, options: CacheOptions?) throws(CacheError) {
        guard let source = cache.source else {
            throw CacheError(.invalidArgument, "the cache \(cache.name) has no writer; set `writing` to use one")
        }
        guard key == key else {
            throw CacheError(
                .invalidArgument,
                "this key is not equal to itself (it may contain a NaN), so its changes cannot be ordered"
            )
        }
        self.cache = cache
        self.source = source
        self.key = key
        self.boxedKey = cache.typed.box(key)
        self.options = try cache.optionsOfWrite(of: key, given: options)
        self.shared = SharedEntries(of: cache.core)
        self.start = cache.core.now
        if self.shared != nil { try CacheLimits.check([self.boxedKey.name], in: cache.name) }
    }

    /// Sets the value of the key; `nil` removes it.
    ///
    /// - Throws: As ``AsyncCache/writeToSource(_:for:options:)``.
    func set(_ value: Value?) async throws {
        let change = try self.checkedChange(to: value)
        guard let merged = self.source.merged else {
            return try await self.underKeyLock { try await self.write { change } }
        }
        let offer = merged.join(change, of: self.key)
        defer { merged.leave(offer, of: self.key) }
        try await self.underKeyLock {
            let hasWritten = try await merged.write(offer, of: self.key) { change in
                try self.source.behind?.checkTimeLeft(ofCallAt: self.start)
                try await self.write { change }
            }
            if !hasWritten { self.source.behind?.countMergedChange() }
        }
    }

    /// Replaces the value of the key by one that is computed from it.
    ///
    /// - Throws: As ``AsyncCache/update(_:options:_:)``.
    func update(loadingWith loader: BoxedLoader, _ makeValue: (Value?) throws -> Value?) async throws
        -> Value?
    {
        guard self.shared == nil || self.cache.core.service.locks != nil else {
            throw CacheError(.invalidArgument, "an update of the source of \(self.cache.name) needs a lock service")
        }
        var write = self
        write.isUpdate = true
        var new: Value?
        try await self.underKeyLock {
            if self.source.merged != nil { try self.source.behind?.checkTimeLeft(ofCallAt: self.start) }
            try await write.write {
                new = try makeValue(await self.oldValue(by: loader))
                return try self.checkedChange(to: new)
            }
        }
        return new
    }

    private func underKeyLock(_ work: () async throws -> Void) async throws {
        try await self.cache.core.calls.counting(.write) {
            try await self.source.keyLocks.withLock(for: [self.key], work)
        }
        await self.cache.core.awaitMessages()
    }

    private func write(_ decide: Decision) async throws {
        guard let queue = self.source.journalled else { return try await self.writeAndWait(decide) }
        let rank = try await queue.holdKey(self.key, options: self.options, isRequired: self.isUpdate)
        defer { queue.leaveKey(self.key) }
        let change = try await decide()
        if self.isUpdate, queue.hasLostHold(of: self.key) {
            throw CacheError.lostLock(ofUpdateIn: self.cache.name, isWritten: false)
        }
        if rank == nil { await self.source.versions.readClock() }
        // The queue first: a reader finds the change there if the cache evicts it.
        try await queue.enqueue(change.action, for: self.key, rank: rank)
        // When the lock is lost, before or during the change of the cache, its new holder may have written a newer value.
        let wasLost = queue.hasLostHold(of: self.key)
        let isStored = wasLost ? false : (try? await self.storeQueued(change, of: queue)) != nil
        if !isStored || queue.hasLostHold(of: self.key) || queue.hasOutlived(change.action, for: self.key) {
            await self.forgetKey()
        }
        if self.isUpdate, wasLost { throw CacheError.lostLock(ofUpdateIn: self.cache.name, isWritten: true) }
    }

    private func writeAndWait(_ decide: Decision) async throws {
        let core = self.cache.core
        var action = CacheAction<Value>.remove
        let steps = WriteThrough(
            core: core,
            source: self.source,
            key: self.boxedKey,
            options: self.options,
            isUpdate: self.isUpdate
        )
        try await steps.run {
            let change = try await decide()
            action = change.action
            return change.checked
        } write: { version in
            let change = CacheChange(key: self.key, action: action, version: version)
            if let queue = self.source.behind { return try await queue.writeInBatch(change, calledAt: self.start) }
            do {
                try await self.source.writer.write([change])
                core.counts.withLock { $0.writes &+= 1 }
            } catch {
                core.counts.withLock { $0.writeFailures &+= 1 }
                throw (error as? PartialWriteFailure<Key>)?.failures[self.key] ?? error
            }
        }
    }

    /// Throws if the cache refuses a value, which must then not reach the source either.
    private func checkedChange(to value: Value?) throws -> SourceChange<Value> {
        guard let value else {
            return SourceChange(value: nil, checked: CheckedChange(content: nil, options: self.options))
        }
        var content = EncodedContent(content: self.cache.typed.box(value: value))
        if let shared = self.shared {
            content = try shared.encode(content.content)
            _ = try shared.entry(
                content,
                for: self.boxedKey,
                options: self.options,
                after: .empty,
                by: shared.beginChange()
            )
        } else {
            try self.cache.core.validate(content.content)
        }
        self.cache.core.passUpwards(self.options.tags)
        return SourceChange(value: value, checked: CheckedChange(content: content, options: self.options))
    }

    /// Reads the value that the last writer has left; with a journal, the source may not have that yet.
    private func oldValue(by loader: BoxedLoader) async throws -> Value? {
        let level: CacheOptions.Consistency = self.source.journalled == nil ? .source : .confirmed
        let core = self.cache.core
        var query = Query(of: core, policy: core.policy.with { $0.consistency = level }, loader: loader)
        query.isUnderLock = true
        let content = try await CacheCore.content(
            of: self.boxedKey,
            ownTags: self.cache.typed.keyTags(self.key),
            by: query
        )
        return content.hasValue ? try content.get(as: Value.self) : nil
    }

    /// Stores a change that waits in the queue.
    private func storeQueued(_ change: SourceChange<Value>, of queue: WriteBehind<Key, Value>) async throws {
        guard let shared = self.shared else {
            guard let value = change.value else { return self.cache.remove(self.key) }
            return try self.cache.set(value, for: self.key, options: change.checked.options)
        }
        var options = change.checked.options
        if change.value == nil {
            // Until the source has the removal, the tier has a negative entry, whatever lifetime the call has chosen.
            options = try self.cache.options(for: self.key, given: nil)
            options.tags = self.cache.core.followed.completing(options.tags)
        }
        let content = change.checked.content ?? EncodedContent(content: .notFound)
        let takesLocks = self.cache.core.writeLocks(for: self.options, isRequired: false) != nil
        try await queue.storeEntry(of: self.key, needsHold: takesLocks) {
            try await shared.store(content, for: self.boxedKey, options: options, purpose: .queuedChange)
        }
    }

    /// Removes the key from the cache of all processes.
    private func forgetKey() async {
        guard let shared = self.shared else { return self.cache.remove(self.key) }
        await shared.endWrite(of: self.boxedKey) {
            do {
                try await shared.remove([self.boxedKey])
            } catch {
                await self.source.journalled?.noteStaleEntries(of: [self.key])
                throw error
            }
        }
    }
}
