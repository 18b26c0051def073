// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import Holdfast
import HoldfastAccess
public import HoldfastCore
import HoldfastHTTP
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
public struct RequestLimits: Sendable {
    private let clients: RequestCounter?
    private let keys: RequestCounter?

    /// Creates the limits.
    ///
    /// - Parameters:
    ///   - byClient: The limit of each client; `nil` for none.
    ///   - byKey: The limit of each lock name and each key of a cache; `nil` for none.
    ///   - locks: The service whose store counts the requests.
    public init(byClient: RateLimit? = nil, byKey: RateLimit? = nil, on locks: LockService) {
        self.clients = byClient.map { RequestCounter("hf-http", limit: $0, on: locks) }
        self.keys = byKey.map { RequestCounter("hf-http-key", limit: $0, on: locks) }
    }

    /// Counts a request of a client.
    ///
    /// - Returns: The headers that tell how many requests are left.
    /// - Throws: ``Problem`` with status 429 if there are none.
    func admit(_ caller: Caller) async throws -> HTTPFields {
        // Without tokens, clients differ by their addresses.
        let client = "\(caller.client.name) \(caller.client.name == "local" ? caller.address : "")"
        let refusal = "\(caller.client.name) has sent too many requests"
        return try await self.clients?.admit(client, policy: "client", refusal: refusal) ?? [:]
    }

    /// Counts a request for a lock.
    ///
    /// - Throws: ``Problem`` with status 429, or with 403: who may not take a lock cannot use up its requests.
    func admit(_ lock: Resource, for caller: Caller) async throws {
        try caller.require(.lock, on: lock)
        let refusal = "there are too many requests for '\(lock.name)'"
        _ = try await self.keys?.admit(Credentials.digest(of: [lock.name]), policy: "key", refusal: refusal)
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
        _ = try await self.keys?.admit(
            Credentials.digest(of: [route.path, cache, key]),
            policy: "key",
            refusal: refusal
        )
    }
}

/// Counts the requests of names under one limit.
private final class RequestCounter: Sendable {
    private let limit: RateLimit
    /// Counts in the store, for all servers together; `nil` if the store cannot.
    private let shared: RateLimiter?
    private let local = Mutex(RateLimitTable())
    private let origin = ContinuousClock.now

    init(_ name: Resource, limit: RateLimit, on locks: LockService) {
        self.limit = limit
        self.shared = try? RateLimiter(name, limit: limit, on: locks, duringOutages: .limitLocally(processes: 1))
    }

    /// Counts a request, and returns the headers of the limit or throws ``Problem`` with status 429.
    func admit(_ name: String, policy: String, refusal: @autoclosure () -> String) async throws -> HTTPFields {
        // A lock store that refuses writes must not keep an administrator from revoking a token.
        let decision = (try? await self.shared?.tryAcquire(for: name)) ?? self.takeLocally(for: name)
        let headers = decision.headers(policy: policy, of: self.limit)
        guard !decision.isAllowed else { return headers }
        var problem = Problem(
            429,
            code: "rateLimited",
            detail: "\(refusal()); wait \(decision.pauseSeconds) s. Renewals and releases are not limited"
        )
        problem.headers = headers
        throw problem
    }

    private func takeLocally(for name: String) -> RateLimitDecision {
        let now = Timestamp.zero.advanced(by: self.origin.duration(to: .now))
        return self.local.withLock { $0.take(1, of: Resource(escaping: name), within: self.limit, at: now) }
    }
}
#endif
