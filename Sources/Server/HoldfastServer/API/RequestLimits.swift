// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import Holdfast
import HoldfastAccess
import HoldfastCache
public import HoldfastCore
import HoldfastWeb
import Hummingbird
import Synchronization

/// Limits how many requests each client sends, and how many all clients send for one lock or one key of a cache.
///
/// ```swift
/// let limits = RequestLimits(byKey: try RateLimit(60, per: .seconds(60), burst: 10), on: locks)
/// router.addRoutes(LockAPI(locks: locks, limits: limits).routes(), atPath: "/v1")
/// ```
///
/// The store counts for all servers together. If it cannot, and while it fails, each server counts alone. Renewals,
/// conversions and releases are never limited.
///
/// The limit by key applies to `acquire` and `hold` of a lock, and separately to `explain`, `value` and `remove` of a
/// cache key. Forbidden requests are not counted. Revocations and invalidations are limited by client alone. The store
/// keeps a record for a key only until its permits are free again.
public struct RequestLimits: Sendable {
    private let clients: RequestCounter?
    private let keys: RequestCounter?

    /// Creates the limits.
    ///
    /// - Parameters:
    ///   - byClient: The limit of each client; `nil` for none.
    ///   - byKey: The limit of each lock name and each key of a cache; `nil` for none.
    ///   - locks: The service whose store counts the requests.
    ///   - report: Gets a line for the log when the store begins to refuse a count, for example because it is full, and
    ///     when that ends. An outage is not reported here: the lock service and its health check show it.
    public init(
        byClient: RateLimit? = nil,
        byKey: RateLimit? = nil,
        on locks: LockService,
        report: @escaping @Sendable (String) -> Void = { _ in }
    ) {
        self.clients = byClient.map { RequestCounter("hf-http", by: "client", limit: $0, on: locks, report: report) }
        self.keys = byKey.map { RequestCounter("hf-http-key", by: "key", limit: $0, on: locks, report: report) }
    }

    /// Counts a request of a client.
    ///
    /// - Returns: The headers that tell how many requests are left.
    /// - Throws: ``Problem`` with status 429 if there are none.
    func admit(_ caller: Caller) async throws -> HTTPFields {
        // Without tokens, clients differ by their addresses.
        let client = "\(caller.client.name) \(caller.client.name == "local" ? caller.address : "")"
        let refusal = "\(caller.client.name) has sent too many requests"
        return try await self.clients?.admit(client, refusal: refusal) ?? [:]
    }

    /// Counts a request for a lock.
    ///
    /// - Throws: ``Problem`` with status 429, or with 403: who may not take a lock cannot use up its requests.
    func admit(_ lock: Resource, for caller: Caller) async throws {
        try caller.require(.lock, on: lock)
        let refusal = "there are too many requests for '\(lock.name)'"
        _ = try await self.keys?.admit(Credentials.digest(of: [lock.name]), refusal: refusal)
    }

    /// Counts a request for a key of a cache, whose permission is checked.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - cache: The name of the cache.
    ///   - route: Each route has a count of its own, so that viewers cannot keep an operator from removing the key.
    /// - Throws: ``Problem`` with status 429.
    func admit(_ key: String, in cache: String, to route: CacheRoute) async throws {
        let refusal = "there are too many requests for this key of '\(cache)'"
        let parts = [route.path, cache, UnicodeNormalization.nfc(key)]
        _ = try await self.keys?.admit(Credentials.digest(of: parts), refusal: refusal)
    }
}

/// Counts the requests of names under one limit.
private final class RequestCounter: Sendable {
    /// What is limited: `client` or `key`.
    private let policy: String
    private let limit: RateLimit
    /// Counts in the store, for all servers together; `nil` if the store cannot.
    private let shared: RateLimiter?
    private let local = Mutex(RateLimitTable())
    private let origin = ContinuousClock.now
    private let report: @Sendable (String) -> Void
    /// Whether the store has refused the last count.
    private let isRefused = Atomic(false)

    init(
        _ name: Resource,
        by policy: String,
        limit: RateLimit,
        on locks: LockService,
        report: @escaping @Sendable (String) -> Void
    ) {
        (self.policy, self.limit, self.report) = (policy, limit, report)
        self.shared = try? RateLimiter(name, limit: limit, on: locks, duringOutages: .limitLocally(processes: 1))
    }

    /// Counts a request, and returns the headers of the limit or throws ``Problem`` with status 429.
    func admit(_ name: String, refusal: @autoclosure () -> String) async throws -> HTTPFields {
        let decision = try await self.takeInStore(for: name) ?? self.takeLocally(for: name)
        let headers = decision.headers(policy: self.policy, of: self.limit)
        guard !decision.isAllowed else { return headers }
        var problem = Problem(
            429,
            code: "rateLimited",
            detail: "\(refusal()); wait \(decision.pauseSeconds) s. Renewals and releases are not limited"
        )
        problem.headers = headers
        throw problem
    }

    /// Counts in the store, or returns `nil` if it cannot.
    ///
    /// A store that refuses writes must not keep an administrator from revoking a token.
    private func takeInStore(for name: String) async throws -> RateLimitDecision? {
        do {
            let decision = try await self.shared?.tryAcquire(for: name)
            if self.isRefused.exchange(false, ordering: .relaxed) {
                self.report("the store no longer refuses to count requests by \(self.policy)")
            }
            return decision
        } catch let error as LockError {
            if !self.isRefused.exchange(true, ordering: .relaxed) {
                self.report("this server counts requests by \(self.policy) alone: \(error.message)")
            }
            return nil
        }
    }

    private func takeLocally(for name: String) -> RateLimitDecision {
        let now = Timestamp.zero.advanced(by: self.origin.duration(to: .now))
        return self.local.withLock { $0.take(1, of: Resource(escaping: name), within: self.limit, at: now) }
    }
}
#endif
