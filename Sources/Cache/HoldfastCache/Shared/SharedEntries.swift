// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore

/// The entries of a shared cache, and their changes without the source.
///
/// ``AsyncCache`` describes the calls, and ``TierChange`` has what follows each change.
struct SharedEntries: Sendable {
    let core: CacheCore
    let tierClient: TierClient

    /// Returns `nil` for a local cache.
    init?(of core: CacheCore) {
        guard let tierClient = core.tierClient else { return nil }
        self.core = core
        self.tierClient = tierClient
    }

    func set(_ content: BoxedContent, for key: BoxedKey, options: CacheOptions) async throws {
        self.core.passUpwards(options.tags)
        let encoded = try self.encode(content)
        try await self.withRecovery { try await self.store(encoded, for: key, options: options, purpose: .change) }
    }

    /// Validates and encodes a value that a call is about to store.
    func encode(_ content: BoxedContent) throws -> EncodedContent {
        try self.core.validate(content)
        return EncodedContent(content: content, bytes: try self.tierClient.encode(content))
    }

    /// Stores the state of a key, whatever the tier has.
    ///
    /// - Returns: The new version.
    @discardableResult
    func store(_ content: EncodedContent, for key: BoxedKey, options: CacheOptions, purpose: TierWrite.Purpose)
        async throws
        -> UInt64
    {
        // A tier that has switched to another store refuses the write, because that one does not know the generation.
        for _ in 0..<CacheLimits.maximumSwitchAttempts {
            var change = self.beginChange()
            change.isQueued = purpose == .queuedChange
            let reading = try await change.step(for: [key]) { [tierClient] in try await tierClient.read([key.name]) }
            var seen = KeyState(version: 0, generation: reading.marks.current)
            if self.tierClient.holdOff != nil {
                seen.holdOffEnd = reading.entries.first.flatMap { self.tierClient.holdOffEnd(of: $0, for: key.name) }
            }
            var entry = try self.entry(content, for: key, options: options, after: seen, by: change)
            entry.write.purpose = purpose
            if case let version?? = try await change.write([entry]).first { return version }
        }
        return try await self.beginChange().step(for: [key]) {
            throw CacheError(.tierUnavailable, "the shared tier switched to another store during each attempt")
        }
    }

    func update(
        _ key: BoxedKey,
        of type: Any.Type,
        options: CacheOptions,
        by makeValue: (BoxedContent?) throws -> BoxedContent?
    ) async throws -> BoxedContent? {
        self.core.passUpwards(options.tags)
        try await self.awaitStart()
        let outer = RunningLoader.reading(self.core.dependents)
        return try await CacheLimits.pausesBetweenAttempts.untilWritten(on: self.core.service.clock.sleeper) {
            () -> BoxedContent?? in
            var change = self.beginChange()
            let lookup = self.tierClient.lookup(
                await self.tierClient.lookUp(key.name),
                requiring: self.core.options.tags.union(self.core.memory.tags(of: key))
            )
            if case .unavailable(let error) = lookup { throw error }
            guard self.tierClient.mayReplace(lookup) else {
                throw CacheError(
                    .invalidArgument,
                    "the entry is not of type \(type); set or remove it to replace it"
                )
            }
            var old: TierValue?
            if case .found(let entry) = lookup, entry.freshness == .fresh, entry.content.hasValue {
                old = entry
                outer?.inherit(entry.metadata.tags, from: self.core)
            }
            let new = try makeValue(old?.content).map(self.encode)
            change.onFailure = .revalidate
            var options = options.keeping(tags: old?.metadata.tags ?? [], durations: old?.chosenDurations)
            options.tags = self.core.followed.completing(options.tags)
            let version = try await self.replace(lookup, of: key, with: new, options: options, by: change)
            guard version != nil else { return nil }
            await self.core.awaitMessages()
            return .some(new?.content)
        }
    }

    /// Writes a value in place of what was read, or removes that, if it is still there.
    ///
    /// - Returns: The new version, or `nil` if it was not.
    func replace(
        _ lookup: TierClient.Finding,
        of key: BoxedKey,
        with value: EncodedContent?,
        options: CacheOptions,
        by change: TierChange
    ) async throws -> UInt64? {
        if case .unavailable(let error) = lookup { throw error }
        let seen = lookup.keyState ?? .empty
        var entry =
            try value.map { try self.entry($0, for: key, options: options, after: seen, by: change) }
            ?? .init(key: key, write: self.tierClient.removal(of: key.name, at: seen))
        entry.write.condition = .version(seen.version)
        return try await change.write([entry]).first ?? nil
    }

    /// Returns the entry of a key that is made now, with the generation and the hold-off that a read has found.
    ///
    /// - Throws: When the value is too large, or cannot be encrypted.
    func entry(
        _ content: EncodedContent,
        for key: BoxedKey,
        options: CacheOptions,
        after seen: KeyState,
        by change: TierChange
    ) throws -> TierChange.Entry {
        let now = self.core.now
        var metadata = EntryMetadata(options, isNegative: content.content.isNegative)
        if change.isQueued { metadata = metadata.whileQueued }
        metadata = metadata.holdingOff(for: seen.holdOff(at: now), freshForAtMost: self.tierClient.loadLease)
        var lifetime = Lifetime(metadata, age: 0, options: options, now: now)
        // The absence of a value is not refreshed ahead of its expiry.
        if content.content.isNegative { lifetime.refreshAt = .max }
        guard
            let write = try self.tierClient.write(
                encoded: content.bytes,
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
        let update = TierUpdate(
            content: content.content,
            lifetime: inMemory,
            tags: options.tags,
            generation: change.generation
        )
        var entry = TierChange.Entry(key: key, write: write)
        entry.update = update
        entry.loadTimeout = options.hardTimeout
        return entry
    }

    func beginChange() -> TierChange { TierChange(self.core, tierClient: self.tierClient) }

    /// Waits until a change reaches the other processes.
    private func awaitStart() async throws {
        let service = self.core.service
        try await service.awaitBus()
        guard let foreignEntries = self.tierClient.foreignEntries, service.runsTasks else { return }
        await foreignEntries.firstLook.wait(atMost: self.tierClient.tier.timeout, on: service.clock.sleeper)
    }

    /// Makes a caller's change, which the service completes as a removal if it fails.
    private func withRecovery(_ change: () async throws -> Void) async throws {
        try await self.awaitStart()
        do {
            try await self.core.calls.counting(.change, call: change)
            await self.core.awaitMessages()
        } catch var error as CacheError where [.tierUnavailable, .tierRefused, .conflict].contains(error.code) {
            error.followsEffect = true
            guard RecordedWork.isRunning else { throw error }
            self.core.invalidationFailed(error)
        } catch let error as CancellationError where RecordedWork.isRunning {
            self.core.invalidationFailed(error)
        }
    }

    func remove(_ keys: [BoxedKey]) async throws {
        try await self.withRecovery { try await self.beginChange().remove(keys) }
    }

    func expire(_ key: BoxedKey) async throws {
        try await self.withRecovery { try await self.expire(key, by: self.beginChange()) }
    }

    private func expire(_ key: BoxedKey, by change: TierChange) async throws {
        _ = try await change.step(for: [key], isExpiry: true) {
            try await CacheLimits.pausesBetweenAttempts.untilWritten(on: self.core.service.clock.sleeper) {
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

    func invalidate(_ scope: InvalidationScope) async throws {
        if case .prefix = scope, self.tierClient.names != nil { throw HiddenNames.refusal(ofPrefixIn: self.core.name) }
        try await self.withRecovery { try await self.beginChange().invalidate([scope]) }
    }
}

extension CacheCore {
    /// Waits until the bus has the changes of this cache, which would otherwise die with the process.
    ///
    /// A bus that is down or silent fails no change: its messages are sent later, and receivers check their memory meanwhile.
    func awaitMessages() async {
        guard let tierClient = self.tierClient else { return }
        _ = await tierClient.bus?.awaitRemovals(of: self.name, for: tierClient.tier.timeout)
    }
}

/// A value that has passed the validation, with its bytes in a shared cache.
struct EncodedContent: Sendable {
    let content: BoxedContent
    /// `nil` in a local cache, and if the key has no value.
    var bytes: ArraySlice<UInt8>?
}
