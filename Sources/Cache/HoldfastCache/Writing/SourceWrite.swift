// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// The new state of a key in the source, and how the cache stores it.
struct SourceChange<Value: Sendable>: Sendable {
    /// `nil` for a removal.
    let value: Value?
    let options: CacheOptions

    var action: CacheAction<Value> { self.value.map(CacheAction.set) ?? .remove }
}

/// Changes one key in the source and in the cache, after earlier changes of the same key.
///
/// With a journal, the change goes to the queue and then to the cache. Otherwise the caller waits for the source; see
/// `SourceWrite+Waiting.swift`. In a shared cache, both happen under the lock with which all processes write the key.
struct SourceWrite<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    /// Makes the change once the key is locked.
    typealias Decision = () async throws -> SourceChange<Value>

    let cache: Cache<Key, Value>
    let source: SourceAccess<Key, Value>
    let key: Key
    let options: CacheOptions
    /// The entries in the tier; `nil` in a local cache.
    let shared: SharedEntries<Key, Value>?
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
        self.options = try cache.optionsOfWrite(of: key, given: options)
        self.shared = SharedEntries(of: cache)
        self.start = cache.now
        if let shared = self.shared { try CacheLimits.check([shared.name(of: key)], in: cache.name) }
    }

    /// Sets the value of the key; `nil` removes it.
    ///
    /// - Throws: As ``AsyncCache/writeToSource(_:for:options:)``.
    func set(_ value: Value?) async throws {
        let change = try self.checkedChange(to: value)
        guard let merged = self.source.merged else { return try await self.inTurn { try await self.write { change } } }
        let offer = merged.join(change, of: self.key)
        defer { merged.leave(offer, of: self.key) }
        try await self.inTurn {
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
    func update(loadingWith loader: KeyLoader<Key, Value>, _ makeValue: (Value?) throws -> Value?) async throws
        -> Value?
    {
        guard self.shared == nil || self.cache.service.locks != nil else {
            throw CacheError(.invalidArgument, "an update of the source of \(self.cache.name) needs a lock service")
        }
        var write = self
        write.isUpdate = true
        var new: Value?
        try await self.inTurn {
            if self.source.merged != nil { try self.source.behind?.checkTimeLeft(ofCallAt: self.start) }
            try await write.write {
                new = try makeValue(await self.oldValue(by: loader))
                return try self.checkedChange(to: new)
            }
        }
        return new
    }

    private func inTurn(_ work: () async throws -> Void) async throws {
        try await self.cache.calls.counting(.write) { try await self.source.turns.withLock(for: [self.key], work) }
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

    /// Throws if the cache refuses a value, which must then not reach the source either.
    private func checkedChange(to value: Value?) throws -> SourceChange<Value> {
        if let value, let shared = self.shared {
            _ = try shared.entry(
                .value(value),
                for: self.key,
                options: self.options,
                after: .empty,
                by: shared.beginChange()
            )
        } else if let value {
            try self.cache.validation?(value)
        }
        if value != nil { self.cache.passUpwards(self.options.tags) }
        return SourceChange(value: value, options: self.options)
    }

    /// Reads the value that the last writer has left; with a journal, the source may not have that yet.
    private func oldValue(by loader: KeyLoader<Key, Value>) async throws -> Value? {
        let level: CacheOptions.Consistency = self.source.journalled == nil ? .source : .confirmed
        var read = self.cache.read(
            self.key,
            hash: Cache<Key, Value>.hash(self.key),
            options: self.cache.options.with { $0.consistency = level }
        ) {
            try await loader.value(of: self.key, context: $0)
        }
        read.isUnderLock = true
        let content = try await read.content()
        return content.hasValue ? try content.get(as: Value.self) : nil
    }

    /// Stores a change that waits in the queue.
    private func storeQueued(_ change: SourceChange<Value>, of queue: WriteBehind<Key, Value>) async throws {
        guard let shared = self.shared else {
            guard let value = change.value else { return self.cache.remove(self.key) }
            return try self.cache.set(value, for: self.key, options: change.options)
        }
        var options = change.options
        if change.value == nil {
            // Until the source has the removal, the tier has a negative entry with the TTL of a value.
            options.negativeTimeToLive = nil
            options.tags = self.cache.keyTags(self.key)
        }
        let content = change.value.map(Content.value) ?? .notFound
        let takesLocks = self.cache.writeLocks(for: self.options, isRequired: false) != nil
        try await queue.storeEntry(of: self.key, needsHold: takesLocks) {
            try await shared.store(content, for: self.key, options: options, purpose: .queuedChange)
        }
    }

    /// Removes the key from the cache of all processes.
    func forgetKey() async {
        guard let shared = self.shared else { return self.cache.remove(self.key) }
        await self.endInTier {
            do {
                try await shared.remove(self.key)
            } catch {
                await self.source.journalled?.noteStaleEntries(of: [self.key])
                throw error
            }
        }
    }

    /// Takes a last step in the tier and reports its error.
    ///
    /// For a cancelled caller, it runs in a task of the service, and is waited for one timeout at most.
    func endInTier(_ step: @escaping @Sendable () async throws -> Void) async {
        let service = self.cache.service
        @Sendable func stepOrReport() async {
            do { try await service.endingWrites.run(step) } catch { self.cache.invalidationFailed(error) }
        }
        if !Task.isCancelled {
            do {
                return try await service.endingWrites.run(step)
            } catch {
                guard Task.isCancelled else { return self.cache.invalidationFailed(error) }
            }
        }
        self.cache.remove(self.key)
        let ended = Wakeup()
        let isAdded = service.tasks.add {
            await stepOrReport()
            ended.wake(.finished)
        }
        guard isAdded else { return await stepOrReport() }
        guard service.isRunning, let timeout = self.shared?.tierClient.tier.timeout else { return }
        let timer = service.timers.schedule(at: self.cache.now.after(timeout)) { ended.wake(.timer) }
        _ = await ended.waitUncancelled()
        service.timers.cancel(timer)
    }
}
