// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
public import HoldfastCache
public import HoldfastCore
import HoldfastHTTP
public import Hummingbird

/// A persist driver that stores sessions, one-time codes and other values of Hummingbird in a shared cache tier.
///
/// ```swift
/// let persist = try holdfast.persistDriver("sessions")
/// try await persist.create(key: id, value: session, expires: .seconds(3600))
/// ```
///
/// Every call reads or writes the tier, never a copy in this process. Therefore no process can read a session after
/// ``remove(key:)`` has returned.
///
/// Guarantees:
///
/// - A value is as durable as the server. With a `PostgresCacheTier` or a `FileCacheTier`, it is in a table that is
///   flushed to disk and never evicted, which doubles the round trips of each call. A tier that wraps them has no table.
///   The driver of a service with a Redlock keeps it on all servers, and needs a majority. The first write to a Redis
///   that evicts keys logs a warning.
/// - If several tasks or processes call ``create(key:value:expires:)`` for the same key, only one call succeeds. The
///   others throw `PersistError.duplicate`. The key can be created again when its value has expired or was removed.
/// - ``set(key:value:expires:)`` without `expires` keeps the expiration time of the current value.
/// - ``set(key:value:expires:)`` does not restore a removed value without `expires`, and never a removed session
///   (``sessionPrefix``). `create` can use the key again.
/// - If several tasks or processes call ``take(key:as:)`` for the same key, only one of them gets the value.
///
/// The tier stores a new value under a hash of its key. A value that an earlier version has stored under the plain key
/// stays there until it ends, so that both versions see its changes and its removal; see ``usesPlainNames``.
///
/// If the tier does not respond, calls throw `CacheError` with code `tierUnavailable`. It is then unknown whether a
/// change took effect.
///
/// The driver does not call `run()` of the tier. `RedisCacheTier` does not need it. For a tier that does, run a
/// `CacheService` that uses the same tier.
///
/// After a removal, `set` throws `conflict` until the value would have expired, for at least 10 minutes and at most 30
/// days. After `removeAll`, it does so for 10 minutes from the first attempt, or with a table until the value would have
/// expired. An expired value is not protected. The response to a refused session deletes its cookie.
///
/// Values are JSON of at most 8 MiB, and keys have at most 1,024 bytes. A value without an expiration time is kept for
/// ten years. Reading a value as another type returns `nil`. A `FallbackTier` is refused.
public struct HoldfastPersistDriver: PersistDriver {
    /// The maximum time to live of a value, and the default for values without an expiration time: ten years.
    public static let longestLife: Duration = TierReadPurpose.longestStorage

    /// The beginning of hashed names.
    private static let hashPrefix = "holdfast:sha256:"
    /// The time for which a hashed name is reserved while the plain name is created.
    private static let reservation: Duration = .seconds(10)
    /// The maximum number of attempts to change a key that other calls change at the same time.
    ///
    /// One of the calls succeeds in each round of attempts.
    static let maximumAttempts = 100
    /// How long a change waits for the store in a request with an idempotency key.
    private static let longestOutage: Duration = .seconds(10)

    /// The namespace of the values in the tier.
    public let name: String
    /// Whether new values are stored under their keys instead of hashes of them.
    ///
    /// Set it while programs with an earlier version of Holdfast use the same values, because they know only plain keys.
    /// Values under both names are read whatever this setting is.
    public var usesPlainNames = false
    /// The beginning of the keys of sessions, which ``set(key:value:expires:)`` does not restore even with `expires`.
    ///
    /// The default is that of Hummingbird's `SessionMiddleware`. Set it to an empty string if all values are sessions.
    public var sessionPrefix = "hbs."
    /// The path and domain of the session cookie, with which it is deleted, such as `Path=/; Domain=example.com`.
    public var sessionCookieScope = "Path=/"
    var storage: ValueStorage
    private let clock: any LeaseClock

    /// Creates a driver.
    ///
    /// - Parameters:
    ///   - tier: The tier that all processes share.
    ///   - name: The namespace that separates the values from those of other drivers and caches. It must be the same in
    ///     all processes and have 1 to `CacheLimits.maximumNamespace` bytes.
    ///   - clock: The clock that measures the duration of calls. Replace it in tests.
    /// - Throws: `CacheError` with code `invalidArgument` if the length of the name is invalid, or if the tier is a
    ///   `FallbackTier`. A `FallbackTier` switches between two stores, so a key could be created once in each.
    public init(
        _ tier: any CacheTier,
        name: String = "persist",
        clock: any LeaseClock = ContinuousClock()
    ) throws(CacheError) {
        try CacheLimits.check([], in: name)
        guard !tier.traits.hasFallback else {
            throw CacheError(
                .invalidArgument,
                "a FallbackTier cannot hold sessions, because a key could be created in both of its tiers; use one of them"
            )
        }
        self.storage = ValueStorage(tier: tier, namespace: name)
        self.name = name
        self.clock = clock
    }

    // MARK: - PersistDriver

    /// Stores a value for a key that has none.
    ///
    /// The call takes two round trips.
    ///
    /// - Parameters:
    ///   - key: The key, with at most `CacheLimits.maximumKey` bytes.
    ///   - value: The value, with at most `CacheLimits.largestValue` bytes as JSON.
    ///   - expires: The time after which the value expires, or `nil` for ``longestLife``.
    /// - Throws: `PersistError.duplicate` if the key has a value, `CacheError` if the tier fails or a limit is
    ///   exceeded, or `EncodingError`.
    public func create<Object: Codable & Sendable>(key: String, value: Object, expires: Duration?) async throws {
        try await self.change(key) { present, _ in
            guard present.value == nil else { throw PersistError.duplicate }
            return try ValueChange(to: value, expires: expires)
        }
    }

    /// Stores a value, and replaces the current value of the key if there is one.
    ///
    /// The call takes two round trips, and two more each time another call changes the key meanwhile.
    ///
    /// - Parameters:
    ///   - key: The key, with at most `CacheLimits.maximumKey` bytes.
    ///   - value: The value, with at most `CacheLimits.largestValue` bytes as JSON.
    ///   - expires: The time after which the value expires. If it is `nil`, the value keeps the expiration time of the
    ///     current one, or expires after ``longestLife`` if the key has no value.
    /// - Throws: `CacheError` with code `conflict` if the value was removed before the call, and it is a session or
    ///   `expires` is `nil`; `CacheError` if the tier fails or a limit is exceeded; or `EncodingError`.
    public func set<Object: Codable & Sendable>(key: String, value: Object, expires: Duration?) async throws {
        try await self.outlastingOutage { try await self.store(value, for: key, expires: expires) }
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
            return try ValueChange(to: value, expires: expires ?? self.remaining(of: present))
        }
    }

    /// Returns the value of a key.
    ///
    /// The call takes one round trip.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - type: The type of the value.
    /// - Returns: The value, or `nil` if there is none or it has another type.
    /// - Throws: `CacheError` if the tier fails.
    public func get<Object: Codable & Sendable>(key: String, as type: Object.Type) async throws -> Object? {
        try await self.getWithTTL(key: key, as: type)?.object
    }

    /// Returns the value of a key and its remaining time to live.
    ///
    /// The call takes one round trip.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - type: The type of the value.
    /// - Returns: The value and its remaining time to live, which is `nil` if the value has no expiration time. The
    ///   result is `nil` if there is no value or it has another type.
    /// - Throws: `CacheError` if the tier fails.
    public func getWithTTL<Object: Codable & Sendable>(
        key: String,
        as type: Object.Type
    ) async throws -> (object: Object, ttl: Duration?)? {
        let present = try await self.read([key])[0].last { $0.value != nil }
        guard let present, let object = present.value(as: type) else { return nil }
        return (object, present.timeToLive)
    }

    /// Removes the value of a key for all processes.
    ///
    /// The call takes two round trips. The tier remembers the removal for ``set(key:value:expires:)`` until the value
    /// would have expired, for at least 10 minutes and at most 30 days.
    ///
    /// - Parameter key: The key.
    /// - Throws: `CacheError` if the tier fails. It is then unknown whether the value was removed.
    public func remove(key: String) async throws {
        try await self.outlastingOutage {
            // No limit of attempts, because a logout must not fail for requests that save the session.
            while try await !self.remove(names: self.read([key])[0]) { try Task.checkCancellation() }
        }
    }

    /// - Returns: Whether the names had not changed since they were read.
    private func remove(names: [StoredValue]) async throws -> Bool {
        // A tombstone shows its name, so a plain name gets one only if it is in use.
        let used = names.prefix(1) + names.dropFirst().filter { self.usesPlainNames || $0.version > 0 }
        let present = names.last { $0.value != nil }
        let removal = present?.removal ?? ValueChange(payload: nil, ttl: .zero, keptFor: ValueEntry.tombstoneTTL)
        guard names[0].hasTable else {
            try await self.storage.counting { try await $0.removeFromTier(used.map(\.key), keptFor: removal.keptFor) }
            return true
        }
        for name in used where present != nil || !name.isRemoved {
            guard try await name.apply(removal) == .won else { return false }
        }
        return true
    }

    /// Repeats a change for some time if an error would let a request with an idempotency key take effect again.
    private func outlastingOutage(_ change: () async throws -> Void) async throws {
        let end = ContinuousClock.now + Self.longestOutage
        try await RecordedWork.pauses.retrying(
            while: { RecordedWork.isRunning && ($0 as? CacheError)?.code == .tierUnavailable && .now < end },
            sleep: { try await Task.sleep(for: $0) },
            change
        )
    }

    // MARK: - Beyond PersistDriver

    /// Removes the value of a key and returns it.
    ///
    /// Use it for codes that are valid for one use: if several tasks or processes take the same key, only one of them
    /// gets the value. The call takes two round trips.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - type: The type of the value.
    /// - Returns: The value, or `nil` if there is none or it has another type. A value of another type is not removed.
    /// - Throws: `CacheError` if the tier fails. The value may then be removed without having been returned to any
    ///   caller.
    public func take<Object: Codable & Sendable>(
        key: String,
        as type: Object.Type = Object.self
    ) async throws -> Object? {
        var taken: Object?
        try await self.change(key) { present, _ in
            taken = present.value(as: type)
            return taken == nil ? nil : present.removal
        }
        return taken
    }

    /// Removes all values for all processes, for example to end all sessions after a leak.
    ///
    /// The call takes one round trip for any number of values, and with a table four more for each 512.
    ///
    /// The command `holdfast cache invalidate` is no replacement: it does not reach a table, and its effect can end after
    /// 31 days.
    ///
    /// - Throws: `CacheError` if the tier fails. It is then unknown whether the values were removed.
    public func removeAll() async throws {
        try await self.storage.counting { try await $0.removeAll() }
    }

    // MARK: - Entries

    /// Reads the hashed name of each key and then its plain name, of which at most one has a value.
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
            let found = groups.map { group in
                let slots = all.filter { group.contains($0.name) }
                return slots.indices.map { StoredValue(slots, at: $0, in: self.storage, askedAt: askedAt) }
            }
            guard let names = found.first(where: { $0[0].isSuperseded }) else { return found }
            // An earlier version has replaced or removed the value, which must not return when the plain name ends.
            let end = ValueChange(payload: [], ttl: .zero, keptFor: .milliseconds(1))
            _ = try await names[0].apply(names.contains(where: \.isRemoved) ? names[0].removal : end)
        }
        throw CacheError.contention
    }

    /// Returns the name of a key that has its value, or else the one that gets a new value.
    func nameInUse(among names: [StoredValue]) -> StoredValue {
        names.last { $0.value != nil } ?? names[self.usesPlainNames ? names.count - 1 : 0]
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
            if present.value == nil, present.key != names[0].key {
                // Excludes processes that create the hashed name. The write of the plain name supersedes this value.
                let reservation = ValueChange(payload: [], ttl: Self.reservation, keptFor: Self.reservation)
                guard try await names[0].apply(reservation) == .won else { continue }
            }
            switch try await present.apply(write) {
            case .won: return
            // Only a replacement can be repeated: a code must not be created twice, and a second one not be taken.
            case .unknown where present.value == nil || write.payload == nil: throw CacheError.unknownOutcome
            case .lost, .unknown: continue
            }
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
        let id = key.hasPrefix(self.sessionPrefix) ? String(key.dropFirst(self.sessionPrefix.count)) : nil
        var error = CacheError(
            .conflict,
            "the value was removed, and set does not restore it; call create to use the key again",
            underlying: id.map { EndedSession(id: $0, cookieScope: self.sessionCookieScope) }
        )
        // A session is saved after its handler has run.
        error.followsEffect = true
        throw error
    }

    /// Returns the remaining time to live of a value, less the time since it was read.
    ///
    /// Without this subtraction, each change would extend the TTL of the value.
    private func remaining(of present: StoredValue) -> Duration? {
        present.timeToLive.map { $0 - present.askedAt.duration(to: self.clock.now) }
    }
}

extension HoldfastService {
    /// Returns a driver for sessions, idempotency keys and other values, on the connections of this service.
    ///
    /// - Parameter name: Separates the values from those of other drivers and caches; the same in all processes.
    /// - Returns: The driver.
    /// - Throws: `CacheError` with code `invalidArgument` if the name is invalid, or the service has no suitable tier.
    public func persistDriver(_ name: String = "persist") throws(CacheError) -> HoldfastPersistDriver {
        guard let tier = self.caches.sharedTier else {
            throw CacheError(
                .invalidArgument,
                "a persist driver needs a service with a tier; use file:/DIRECTORY instead of sqlite:"
            )
        }
        var driver = try HoldfastPersistDriver(tier, name: name, clock: self.clock)
        driver.storage.service = self.caches
        driver.storage.eviction = EvictionCheck(log: self.locks.log)
        if self.locks.capabilities.name == StoreCapabilities.quorumName, let shards = tier as? ShardedTier,
            shards.shards.count > 2
        {
            driver.storage.use(QuorumTable(on: shards, of: self.caches))
        }
        return driver
    }
}
#endif
