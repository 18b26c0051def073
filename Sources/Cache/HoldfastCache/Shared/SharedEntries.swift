// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore

/// The entries of a shared cache, and their changes without the source.
///
/// ``AsyncCache`` describes the calls, and ``TierChange`` has what follows each change.
struct SharedEntries<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    let memory: Cache<Key, Value>
    let tierClient: TierClient

    /// Returns `nil` for a local cache.
    init?(of memory: Cache<Key, Value>) {
        guard let tierClient = memory.tierClient else { return nil }
        self.memory = memory
        self.tierClient = tierClient
    }

    /// Throws for a local cache, and says for what it lacks a tier.
    init(of memory: Cache<Key, Value>, for purpose: String) throws(CacheError) {
        guard let entries = Self(of: memory) else {
            throw CacheError(.invalidArgument, "cache '\(memory.name)' has no tier \(purpose)")
        }
        self = entries
    }

    /// The name of a key in the tier.
    func name(of key: Key) -> String { self.memory.box(key).name }

    func set(_ value: Value, for key: Key, options: CacheOptions?) async throws {
        let options = try self.memory.optionsOfWrite(of: key, given: options)
        self.memory.passUpwards(options.tags)
        try await self.withRecovery {
            try await self.store(.value(value), for: key, options: options, purpose: .change)
        }
    }

    /// Stores the state of a key, whatever the tier has.
    ///
    /// - Returns: The new version.
    @discardableResult
    func store(_ content: Content<Value>, for key: Key, options: CacheOptions, purpose: TierWrite.Purpose) async throws
        -> UInt64
    {
        let boxed = self.memory.box(key)
        // A tier that has switched to another store refuses the write, because that one does not know the generation.
        for _ in 0..<CacheLimits.maximumSwitchAttempts {
            let change = self.beginChange()
            let reading = try await change.step(for: [boxed]) { try await self.tierClient.read([boxed.name]) }
            var seen = KeyState(version: 0, generation: reading.marks.current)
            if self.tierClient.holdOff != nil {
                seen.holdOffEnd = reading.entries.first.flatMap { self.tierClient.holdOffEnd(of: $0, for: boxed.name) }
            }
            var entry = try self.entry(content, for: key, options: options, after: seen, by: change)
            entry.write.purpose = purpose
            if case let version?? = try await change.write([entry]).first { return version }
        }
        return try await self.beginChange().step(for: [boxed]) {
            throw CacheError(.tierUnavailable, "the shared tier switched to another store during each attempt")
        }
    }

    func update(
        _ key: Key,
        options: CacheOptions?,
        _ makeValue: (Value?) throws -> Value?
    ) async throws -> Value? {
        let options = try self.memory.options(for: key, given: options)
        self.memory.passUpwards(options.tags)
        try await self.awaitStart()
        let outer = RunningLoader.reading(self.memory.dependents)
        return try await CacheLimits.pausesBetweenAttempts.untilWritten(on: self.memory.service.clock.sleeper) {
            () -> Value?? in
            var change = self.beginChange()
            let lookup = self.tierClient.lookup(
                await self.tierClient.lookUp(self.name(of: key)),
                requiring: self.memory.keyTags(key)
            )
            if case .unavailable(let error) = lookup { throw error }
            guard self.tierClient.mayReplace(lookup) else {
                throw CacheError(
                    .invalidArgument,
                    "the entry is not of type \(Value.self); set or remove it to replace it"
                )
            }
            var old: (entry: TierValue, value: Value)?
            if case .found(let entry) = lookup, entry.freshness == .fresh,
                case .value(let value) = Content<Value>(entry.content)
            {
                old = (entry, value)
                outer?.inherit(entry.metadata.tags, from: self.memory)
            }
            let new = try makeValue(old?.value)
            change.onFailure = .revalidate
            // The old value may be invalidated before the write, so the new one has its tags until that is ruled out.
            var settings = LoaderSettings(options: options)
            settings.inherit(Set(old?.entry.metadata.tags ?? []).subtracting(options.tags))
            let guarded = options.with { $0.tags = settings.allTags }
            guard let version = try await self.replace(lookup, of: key, with: new, options: guarded, by: change) else {
                return nil
            }
            guard let old, guarded.tags != options.tags else { return .some(new) }
            let isInvalid = try await change.step(for: [self.memory.box(key)]) {
                try await self.tierClient.isInvalid(old.entry, besides: options.tags)
            }
            guard !isInvalid else { return nil }
            if let new {
                let seen = old.entry.keyState
                var entry = try self.entry(.value(new), for: key, options: options, after: seen, by: change)
                entry.write.condition = .version(version)
                // The update has taken effect, whatever becomes of this write.
                do { _ = try await change.write([entry]) } catch { self.memory.noteTierFailure(error) }
            }
            return .some(new)
        }
    }

    /// Writes a value in place of what was read, or removes that, if it is still there.
    ///
    /// - Returns: The new version, or `nil` if it was not.
    func replace(
        _ lookup: TierClient.Lookup,
        of key: Key,
        with value: Value?,
        options: CacheOptions,
        by change: TierChange
    ) async throws -> UInt64? {
        if case .unavailable(let error) = lookup { throw error }
        let seen = lookup.keyState ?? .empty
        var entry =
            try value.map { try self.entry(.value($0), for: key, options: options, after: seen, by: change) }
            ?? .init(key: self.memory.box(key), write: self.tierClient.removal(of: self.name(of: key), at: seen))
        entry.write.condition = .version(seen.version)
        return try await change.write([entry]).first ?? nil
    }

    /// Encodes the state of a key that is made now, with the generation and the hold-off that a read has found.
    ///
    /// - Throws: When the value is not valid or too large, or cannot be encoded or encrypted.
    func entry(
        _ content: Content<Value>,
        for key: Key,
        options: CacheOptions,
        after seen: KeyState,
        by change: TierChange
    ) throws -> TierChange.Entry {
        let (key, now, content) = (
            self.memory.box(key), self.memory.now, content.boxed(isOptional: self.memory.isOptional)
        )
        var lifetime = Lifetime(options, isNegative: content.isNegative, now: now)
        let metadata = EntryMetadata(lifetime, now: now, tags: options.tags).holdingOff(
            for: seen.holdOff(at: now),
            freshForAtMost: self.tierClient.loadLease
        )
        if metadata.holdOff > 0 { lifetime = Lifetime(metadata, age: 0, options: options, now: now) }
        guard
            let write = try self.tierClient.write(
                encoded: self.tierClient.encode(self.memory.validated(content)),
                for: key.name,
                metadata: metadata,
                generation: seen.generation,
                if: .always
            )
        else {
            throw CacheError(
                .invalidArgument,
                "the value has more than \(self.tierClient.maximumValue) bytes (maximumSharedValue)"
            )
        }
        let inMemory = lifetime.limited(to: options.memoryTimeToLive, from: now)
        let update = TierUpdate(content: content, lifetime: inMemory, tags: options.tags, generation: change.generation)
        return .init(key: key, write: write, update: update, loadTimeout: options.hardTimeout)
    }

    func beginChange() -> TierChange { TierChange(self.memory, tierClient: self.tierClient) }

    /// Waits until a change reaches the other processes.
    private func awaitStart() async throws {
        let service = self.memory.service
        try await service.awaitBus()
        guard let foreignEntries = self.tierClient.foreignEntries, service.runsTasks else { return }
        await foreignEntries.firstLook.wait(atMost: self.tierClient.tier.timeout, on: service.clock.sleeper)
    }

    /// Makes a caller's change, which the service completes as a removal if it fails.
    private func withRecovery(_ change: () async throws -> Void) async throws {
        try await self.awaitStart()
        do {
            try await self.memory.calls.counting(.change, call: change)
        } catch var error as CacheError where [.tierUnavailable, .tierRefused, .conflict].contains(error.code) {
            error.followsEffect = true
            guard RecordedWork.isRunning else { throw error }
            self.memory.invalidationFailed(error)
        } catch let error as CancellationError where RecordedWork.isRunning {
            self.memory.invalidationFailed(error)
        }
    }

    func remove(_ key: Key) async throws { try await self.remove([key]) }

    func remove(_ keys: some Sequence<Key>) async throws {
        try await self.withRecovery { try await self.beginChange().remove(keys.map { self.memory.box($0) }) }
    }

    func expire(_ key: Key) async throws {
        try await self.withRecovery { try await self.expire(self.memory.box(key), by: self.beginChange()) }
    }

    private func expire(_ key: BoxedKey, by change: TierChange) async throws {
        _ = try await change.step(for: [key], isExpiry: true) {
            try await CacheLimits.pausesBetweenAttempts.untilWritten(on: self.memory.service.clock.sleeper) {
                () -> UInt64? in
                let lookup = await self.tierClient.lookUp(key.name)
                if case .unavailable(let error) = lookup, (error as? CacheError)?.code != .invalidArgument {
                    throw error
                }
                // Without a usable entry another process may be loading the key, or only this one hides the entry.
                guard case .found(let found) = lookup, let metadata = found.metadata.expired(at: found.age),
                    let write = try? self.tierClient.write(
                        encoded: found.encoded,
                        for: key.name,
                        metadata: metadata,
                        generation: found.generation,
                        if: .version(found.keyState.version)
                    )
                else { return try await change.remove([key]).first }
                return try await change.write([.init(key: key, write: write, isExpiry: true)]).first
                    ?? nil
            }
        }
    }

    /// Throws if the tier does not know how keys begin.
    func checkPrefixes() throws(CacheError) {
        if self.tierClient.names != nil { throw HiddenNames.refusal(ofPrefixIn: self.memory.name) }
    }

    func invalidate(_ scope: InvalidationScope) async throws {
        if case .prefix = scope { try self.checkPrefixes() }
        try await self.withRecovery { try await self.beginChange().invalidate([scope]) }
    }
}
