// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import HoldfastCache
public import HoldfastCore
import HoldfastWeb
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
/// - With a `PostgresCacheTier` or a `FileCacheTier`, a value is in a table that is flushed to disk and never evicted. A key
///   without a row takes another round trip, to the tier. Without that table, as behind a tier that wraps them, values
///   are refused. The driver of a service with a Redlock keeps a value on all servers, and needs a majority.
/// - If Redis may have lost a removal, all values end but the records of ``IdempotencyKey``. Changing or removing a value
///   takes another round trip there.
/// - If several tasks or processes call ``create(key:value:expires:)`` for the same key, only one call succeeds. The
///   others throw `PersistError.duplicate`. The key can be created again when its value has expired or was removed.
/// - ``set(key:value:expires:)`` without `expires` keeps the expiration time of the current value.
/// - ``set(key:value:expires:)`` does not restore a removed value without `expires`, and never a removed session
///   (``sessionPrefix``). Without `expires`, it does not restore an expired session either. `create` can use the key again.
/// - If several tasks or processes call ``take(key:as:)`` for the same key, only one of them gets the value.
///
/// A new value is stored under a hash of its key. A value that Holdfast 0.1 has stored under the plain key stays there
/// until it ends.
///
/// If the tier does not respond, calls throw `CacheError` with code `tierUnavailable`. It is then unknown whether a
/// change took effect.
///
/// The driver does not call `run()` of the tier. `RedisCacheTier` does not need it. For a tier that does, run a
/// `CacheService` that uses the same tier.
///
/// After a removal, `set` throws `conflict` until the value would have expired, for at least 10 minutes and at most 30
/// days. After `removeAll`, it does so for 10 minutes from the first attempt, or with a table until the value would have
/// expired. The response to a refused session deletes its cookie.
///
/// Values are JSON of at most 8 MiB, and keys have at most 1,024 bytes. A value without an expiration time is kept for
/// ten years. Reading a value as another type returns `nil`.
///
/// On Redlock, a running service fills a server that is new or has restarted, and moves the values of Holdfast 0.4 to all
/// servers. Until then, calls can throw `tierUnavailable` while another server is down. They also do for a driver that
/// has never reached the server whose address sorts first.
public struct HoldfastPersistDriver: PersistDriver {
    /// The maximum time to live of a value, and the default for values without an expiration time: ten years.
    public static let longestLife: Duration = ValueStore.longestLife

    var values: ValueStore

    /// The namespace of the values in the tier.
    public var name: String { self.values.name }
    /// The beginning of the keys of sessions, which ``set(key:value:expires:)`` does not restore even with `expires`.
    ///
    /// The default is that of Hummingbird's `SessionMiddleware`. Set it to an empty string if all values are sessions.
    public var sessionPrefix: String {
        get { self.values.sessionPrefix }
        set { self.values.sessionPrefix = newValue }
    }
    /// The path and domain of the session cookie, with which it is deleted, such as `Path=/; Domain=example.com`.
    public var sessionCookieScope: String {
        get { self.values.sessionCookieScope }
        set { self.values.sessionCookieScope = newValue }
    }

    /// Creates a driver.
    ///
    /// - Parameters:
    ///   - tier: The tier that all processes share.
    ///   - name: The namespace that separates the values from those of other drivers and caches. It must be the same in
    ///     all processes and have 1 to `CacheLimits.maximumNamespace` bytes.
    ///   - clock: The clock that measures the duration of calls. Replace it in tests.
    /// - Throws: `CacheError` with code `invalidArgument` if the length of the name is invalid.
    public init(
        _ tier: any CacheTier,
        name: String = "persist",
        clock: any LeaseClock = ContinuousClock()
    ) throws(CacheError) {
        self.init(try ValueStore(tier, name: name, clock: clock))
    }

    fileprivate init(_ values: ValueStore) {
        self.values = values
        self.sessionPrefix = "hbs."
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
        guard try await self.values.create(key: key, value: value, expires: expires) else {
            throw PersistError.duplicate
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
    ///     current one. A new value that is no session then expires after ``longestLife``.
    /// - Throws: `CacheError` with code `conflict` if the value was removed before the call, and it is a session or
    ///   `expires` is `nil`, and for a missing session without `expires`; `CacheError` if the tier fails or a limit is
    ///   exceeded; or `EncodingError`. A session is saved after its handler, so the response to such an error has no `Retry-After`.
    public func set<Object: Codable & Sendable>(key: String, value: Object, expires: Duration?) async throws {
        try await self.values.set(key: key, value: value, expires: expires)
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
        try await self.values.getWithTTL(key: key, as: type)
    }

    /// Removes the value of a key for all processes.
    ///
    /// The call takes two round trips. The tier remembers the removal for ``set(key:value:expires:)`` until the value
    /// would have expired, for at least 10 minutes and at most 30 days.
    ///
    /// - Parameter key: The key.
    /// - Throws: `CacheError` if the tier fails. It is then unknown whether the value was removed.
    public func remove(key: String) async throws {
        try await self.values.remove(key: key)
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
        try await self.values.take(key: key, as: type)
    }

    /// Removes all values for all processes, for example to end all sessions after a leak.
    ///
    /// The records of ``IdempotencyKey`` stay. The call takes three round trips for any number of values, and with a table
    /// two more for each 64.
    ///
    /// The command `holdfast cache invalidate` is no replacement: it does not reach a table, and its effect can end after
    /// 31 days.
    ///
    /// - Throws: `CacheError` if the tier fails. It is then unknown whether the values were removed.
    public func removeAll() async throws {
        try await self.values.removeAll()
    }
}

extension HoldfastService {
    /// Returns a driver for sessions, idempotency keys and other values, on the connections of this service.
    ///
    /// - Parameter name: Separates the values from those of other drivers and caches; the same in all processes.
    /// - Returns: The driver.
    /// - Throws: `CacheError` with code `invalidArgument` if the name is invalid, or the service has no suitable tier.
    public func persistDriver(_ name: String = "persist") throws(CacheError) -> HoldfastPersistDriver {
        HoldfastPersistDriver(try self.valueStore(name))
    }
}
#endif
