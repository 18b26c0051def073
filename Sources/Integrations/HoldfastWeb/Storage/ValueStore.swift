// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import Holdfast
package import HoldfastCache
package import HoldfastCore
import HoldfastRuntime

/// Sessions, responses to idempotency keys and other values in a shared tier, or in its table.
///
/// `HoldfastPersistDriver` of Hummingbird documents the guarantees of each call.
package struct ValueStore: Sendable {
    /// Another call has changed a value since it was read.
    private struct Overtaken: Error {}

    /// The maximum time to live of a value, and the default for values without an expiration time.
    package static let longestLife: Duration = TierReadPurpose.longestStorage

    /// The beginning of hashed names.
    private static let hashPrefix = "holdfast:sha256:"
    /// The maximum number of attempts to change a key that other calls change at the same time.
    ///
    /// One of the calls succeeds in each round of attempts.
    static let maximumAttempts = 100
    /// The pauses between the attempts of ``update(key:expires:by:)``.
    private static let pauses = RetrySchedule(base: .milliseconds(2), cap: .milliseconds(250))
    /// How long a change waits for the store in a request with an idempotency key.
    private static let longestOutage: Duration = .seconds(10)

    /// The namespace of the values in the tier.
    package let name: String
    /// The beginning of the keys of sessions, which `set` does not restore after a removal; by default all keys.
    package var sessionPrefix = ""
    /// The path and domain of the session cookie.
    package var sessionCookieScope = "Path=/"
    var storage: ValueStorage
    private let clock: any LeaseClock

    /// Creates a store on a tier.
    package init(_ tier: any CacheTier, name: String, clock: any LeaseClock) throws(CacheError) {
        try CacheLimits.check([], in: name)
        self.storage = ValueStorage(tier: tier, namespace: name)
        self.name = name
        self.clock = clock
    }

    // MARK: - Values

    /// Stores a value for a key that has none, and returns whether it had none.
    package func create<Object: Codable & Sendable>(key: String, value: Object, expires: Duration?) async throws -> Bool
    {
        var isNew = false
        try await self.change(key) { present, _ in
            isNew = present.value == nil
            return isNew ? try ValueChange(to: value, expires: expires) : nil
        }
        return isNew
    }

    /// Stores a value, and throws `conflict` instead of restoring a session that has ended.
    package func set<Object: Codable & Sendable>(key: String, value: Object, expires: Duration?) async throws {
        try await Self.afterEffect {
            try await self.outlastingOutage { try await self.store(value, for: key, expires: expires) }
        }
    }

    /// Makes a write that usually follows the effect of a handler, as that of a session does, so that its failure invites no retry.
    package static func afterEffect(_ write: () async throws -> Void) async throws {
        do { try await write() } catch var error as CacheError {
            error.followsEffect = true
            throw error
        }
    }

    private func store<Object: Codable & Sendable>(_ value: Object, for key: String, expires: Duration?) async throws {
        var hadValue = false
        try await self.change(key) { present, names in
            // The value existed in an earlier attempt and was removed since. Do not restore a session that has ended.
            if hadValue, present.value == nil { return nil }
            hadValue = present.value != nil
            if !hadValue, expires == nil || key.hasPrefix(self.sessionPrefix) {
                try await self.refuseIfRemoved(key, under: names)
            }
            // Such a call saves the session of a request. That session has expired, and would come back without an end.
            if !hadValue, expires == nil, key.hasPrefix(self.sessionPrefix) {
                throw self.conflict(of: key, saying: "the session has ended; pass expires to begin a new one")
            }
            return try ValueChange(to: value, expires: expires ?? self.remaining(of: present))
        }
    }

    /// Changes the value that a key has now, and does nothing if it has none.
    ///
    /// The closure runs again when another call has changed the value. There is no limit of attempts, because a logout
    /// must not fail for requests that save the session.
    func update<Object: Codable & Sendable>(key: String, expires: Duration, by edit: (inout Object) -> Void)
        async throws
    {
        try await self.outlastingOutage {
            try await Self.pauses.retrying(
                immediate: 2,
                while: { $0 is Overtaken },
                sleep: { try await Task.sleep(for: $0) },
                {
                    let present = self.nameInUse(among: try await self.read([key])[0])
                    guard var object = present.value(as: Object.self) else { return }
                    edit(&object)
                    guard try await present.apply(ValueChange(to: object, expires: expires)) else { throw Overtaken() }
                }
            )
        }
    }

    /// Gives the value that a key has now a new time to live, if it has less than some time left.
    func prolong(key: String, to ttl: Duration, ifLeftIsAtMost threshold: Duration) async throws {
        try await self.change(key) { present, _ in
            guard let value = present.value, present.timeToLive ?? .zero <= threshold else { return nil }
            return ValueChange(payload: Array(value), expires: ttl)
        }
    }

    /// Returns the value of a key and its remaining time to live.
    package func getWithTTL<Object: Codable & Sendable>(key: String, as type: Object.Type) async throws -> (
        object: Object, ttl: Duration?
    )? {
        let present = try await self.read([key])[0].last { $0.value != nil }
        guard let present, let object = present.value(as: type) else { return nil }
        return (object, present.timeToLive)
    }

    /// Removes the value of a key for all processes.
    package func remove(key: String) async throws {
        try await self.outlastingOutage {
            // No limit of attempts, because a logout must not fail for requests that save the session.
            while try await !self.remove(names: self.read([key])[0]) { try Task.checkCancellation() }
        }
    }

    /// - Returns: Whether the names had not changed since they were read.
    private func remove(names: [StoredValue]) async throws -> Bool {
        // A tombstone shows its name, so a plain name gets one only if it is in use.
        let used = names.prefix(1) + names.dropFirst().filter { $0.version > 0 }
        let present = names.last { $0.value != nil }
        let removal = present?.removal ?? ValueChange(payload: nil, ttl: .zero, keptFor: ValueEntry.tombstoneTTL)
        guard names[0].hasTable else {
            try await self.storage.counting { try await $0.removeFromTier(used.map(\.key), keptFor: removal.keptFor) }
            return true
        }
        for name in used where present != nil || !name.isRemoved {
            guard try await name.apply(removal) else { return false }
        }
        return true
    }

    /// Repeats a change for some time in a request with an idempotency key, whose outcome a failure would leave unknown.
    private func outlastingOutage(_ change: () async throws -> Void) async throws {
        guard RecordedWork.isRunning else { return try await change() }
        let end = ContinuousClock.now + Self.longestOutage
        try await Self.afterEffect {
            try await RecordedWork.pauses.retrying(
                while: { ($0 as? CacheError)?.code == .tierUnavailable && .now < end },
                sleep: { try await Task.sleep(for: $0) },
                change
            )
        }
    }

    /// Removes the value of a key, and returns it to one caller.
    package func take<Object: Codable & Sendable>(key: String, as type: Object.Type) async throws -> Object? {
        var taken: Object?
        try await self.change(key) { present, _ in
            taken = present.value(as: type)
            return taken == nil ? nil : present.removal
        }
        return taken
    }

    /// Removes a value unless another one has replaced it, and does not remember the removal.
    package func discard<Object: Codable & Sendable & Equatable>(_ value: Object, for key: String) async throws {
        try await self.change(key) { present, _ in present.value(as: Object.self) == value ? .discard : nil }
    }

    /// Removes all values but the records of idempotency keys, for all processes.
    package func removeAll() async throws {
        try await self.storage.counting { try await $0.removeAll() }
    }

    // MARK: - Entries

    /// Reads the hashed name of each key and then its plain name, which 0.1 has written, of which at most one has a value.
    func read(_ keys: [String]) async throws -> [[StoredValue]] {
        let keys = keys.map(UnicodeNormalization.nfc)
        try CacheLimits.check(keys, in: self.name)
        let groups = keys.map { key in
            // A client that has seen a hashed name must not be able to use it as a key.
            [Self.hashPrefix + Credentials.digest(of: [key])] + (key.hasPrefix(Self.hashPrefix) ? [] : [key])
        }
        for _ in 0..<Self.maximumAttempts {
            let askedAt = self.clock.now
            guard let all = try await self.storage.counting({ try await $0.read(groups.flatMap(\.self)) }) else {
                continue
            }
            return groups.map { group in
                let slots = all.filter { group.contains($0.name) }
                return slots.indices.map { StoredValue(slots, at: $0, in: self.storage, askedAt: askedAt) }
            }
        }
        throw CacheError.contention
    }

    /// Returns the name of a key that has its value, or else the one that gets a new value.
    func nameInUse(among names: [StoredValue]) -> StoredValue {
        names.last { $0.value != nil } ?? names[0]
    }

    /// Changes a key if no other call changes it at the same time, and otherwise tries again.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - makeWrite: Returns the write for the name to change, or `nil` to change nothing. It also gets all names.
    /// - Throws: The error of `makeWrite`, or `CacheError`.
    private func change(_ key: String, makeWrite: (StoredValue, [StoredValue]) async throws -> ValueChange?)
        async throws
    {
        for _ in 0..<Self.maximumAttempts {
            let names = try await self.read([key])[0]
            let present = self.nameInUse(among: names)
            guard let write = try await makeWrite(present, names) else { return }
            if try await present.apply(write) { return }
        }
        throw CacheError.contention
    }

    /// Throws an error if the value of a key was removed.
    private func refuseIfRemoved(_ key: String, under names: [StoredValue]) async throws {
        let invalidated = names.filter(\.isInvalidated).map(\.key)
        guard !invalidated.isEmpty || names.contains(where: \.isRemoved) else { return }
        if !invalidated.isEmpty {
            // The entry could stay for years. Its tombstone rejects writes for a limited time.
            try await self.storage.counting {
                try await $0.removeFromTier(invalidated, keptFor: ValueEntry.tombstoneTTL)
            }
        }
        throw self.conflict(
            of: key,
            saying: "the value was removed, and set does not restore it; call create to use the key again"
        )
    }

    /// Returns the error of a refused `set`, whose response deletes the cookie of a session.
    private func conflict(of key: String, saying message: String) -> CacheError {
        let id = key.hasPrefix(self.sessionPrefix) ? String(key.dropFirst(self.sessionPrefix.count)) : nil
        return CacheError(
            .conflict,
            message,
            underlying: id.map { EndedSession(id: $0, cookieScope: self.sessionCookieScope) }
        )
    }

    /// Returns the remaining time to live of a value, less the time since it was read.
    ///
    /// Without this subtraction, each change would extend the TTL of the value.
    private func remaining(of present: StoredValue) -> Duration? {
        present.timeToLive.map { $0 - present.askedAt.duration(to: self.clock.now) }
    }
}

extension HoldfastService {
    /// Returns a store of values on the connections of this service.
    package func valueStore(_ name: String) throws(CacheError) -> ValueStore {
        guard let tier = self.caches.sharedTier else {
            throw CacheError(
                .invalidArgument,
                "sessions and idempotency keys need a service with a tier; pass cachesURL: or set HOLDFAST_CACHES_STORE, "
                    + "or use file:/DIRECTORY instead of sqlite:"
            )
        }
        var store = try ValueStore(tier, name: name, clock: self.clock)
        store.storage.service = self.caches
        if self.locks.capabilities.name == StoreCapabilities.quorumName, let shards = tier as? ShardedTier,
            shards.shards.count > 2
        {
            store.storage.useQuorum(of: shards, in: self.caches)
        }
        return store
    }
}
#endif
