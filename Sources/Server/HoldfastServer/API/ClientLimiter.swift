// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastHTTP
import HoldfastAccess
import Holdfast
import HoldfastCore
import Hummingbird
import Synchronization

/// Limits how many requests each client sends.
struct ClientLimiter: Sendable {
    private let limit: RateLimit
    /// Counts in the store, for all servers together; `nil` if the store cannot.
    private let shared: RateLimiter?
    private let local = LocalLimiter()

    init(_ limit: RateLimit, on locks: LockService) {
        self.limit = limit
        self.shared = try? RateLimiter("hf-http", limit: limit, on: locks, duringOutages: .limitLocally(processes: 1))
    }

    /// Counts a request.
    ///
    /// - Parameter caller: Who sent it.
    /// - Returns: The headers that tell how many requests are left.
    /// - Throws: ``Problem`` with status 429 if there are none.
    func admit(_ caller: Caller) async throws -> HTTPFields {
        // Without tokens, clients differ by their addresses.
        let client = "\(caller.client.name) \(caller.client.name == "local" ? caller.address : "")"
        let decision: RateLimitDecision
        if let shared {
            decision = try await shared.tryAcquire(for: client)
        } else {
            decision = self.local.take(for: client, within: self.limit)
        }
        let window = Self.seconds(self.limit.interval * self.limit.capacity)
        var headers: HTTPFields = [
            .rateLimitPolicy: "\"client\";q=\(decision.limit);w=\(window)",
            .rateLimit:
                "\"client\";r=\(decision.remaining);t=\(Self.seconds(decision.retryAfter ?? decision.resetAfter))",
        ]
        guard !decision.isAllowed else { return headers }
        let pause = Self.seconds(decision.retryAfter ?? decision.resetAfter)
        headers[.retryAfter] = "\(pause)"
        var problem = Problem(
            429,
            code: "rateLimited",
            detail:
                "\(caller.client.name) has sent too many requests; wait \(pause) s. Renewals and releases are not limited"
        )
        problem.headers = headers
        throw problem
    }

    /// A duration in whole seconds, rounded up.
    private static func seconds(_ duration: Duration) -> Int64 { (duration.nanoseconds + 999_999_999) / 1_000_000_000 }
}

/// Counts requests in this process.
private final class LocalLimiter: Sendable {
    private let table = Mutex(RateLimitTable())
    private let origin = ContinuousClock.now

    func take(for client: String, within limit: RateLimit) -> RateLimitDecision {
        let now = Timestamp.zero.advanced(by: self.origin.duration(to: .now))
        return self.table.withLock { $0.take(1, of: Resource(escaping: client), within: limit, at: now) }
    }
}

extension HTTPField.Name {
    fileprivate static let rateLimitPolicy = Self(valid: "RateLimit-Policy")
    fileprivate static let rateLimit = Self(valid: "RateLimit")
    fileprivate static let retryAfter = Self(valid: "Retry-After")
}
#endif
