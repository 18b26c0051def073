// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

/// A circuit breaker for each server of a tier, so that one that is down does not delay or stop the calls of the others.
package final class ShardBreakers: Sendable {
    /// The number of servers beyond which those of a cluster are forgotten, because their addresses keep changing.
    private static let maximumServers = 1024

    /// The name of each server in messages; empty if they are not known in advance.
    private let names: [String]
    private let clock: CacheClock
    private let breakers = Mutex<[String: CircuitBreaker]>([:])

    /// Creates closed breakers.
    ///
    /// - Parameters:
    ///   - names: The name of each server; none if a server without a breaker stands for the whole tier.
    ///   - clock: The clock of the pauses.
    package init(_ names: [String] = [], clock: any LeaseClock) {
        self.names = names
        self.clock = CacheClock(clock)
    }

    /// Calls the server at an index of the list, unless it is known to be down.
    package func call<Reply>(_ index: Int, body: () async throws -> Reply) async throws -> Reply {
        try await self.call(named: self.names[index], body: body)
    }

    /// Calls a server, unless it is known to be down.
    ///
    /// - Throws: The error of the call. If the server is down and another one is not, its cause is a ``ShardOutage``.
    package func call<Reply>(named name: String, body: () async throws -> Reply) async throws -> Reply {
        let start = self.clock.now
        guard self.change(name, by: { $0.admits(at: start) }) else {
            throw self.outage("\(name) is not used for a moment, because it did not respond", cause: nil)
        }
        do {
            let reply = try await body()
            self.change(name) { $0.succeeded(at: self.clock.now) }
            return reply
        } catch {
            let outage = (error as? CacheError).flatMap {
                $0.code == .tierUnavailable && $0.unconfirmed == nil ? $0 : nil
            }
            self.change(name) { _ = $0.record(error, isOutage: outage != nil, at: self.clock.now, since: start) }
            throw outage.map { self.outage("\(name): \($0.message)", cause: $0) } ?? error
        }
    }

    private func change<Result: Sendable>(_ name: String, by change: (inout CircuitBreaker) -> Result) -> Result {
        self.breakers.withLock { breakers in
            if breakers.count > max(Self.maximumServers, self.names.count) { breakers = [:] }
            return change(&breakers[name, default: CircuitBreaker(longestPause: CircuitBreaker.firstPause)])
        }
    }

    /// Returns the error for a server that cannot carry out a call; that of the whole tier if all servers are down.
    package func outage(_ message: String, cause: (any Error)?) -> CacheError {
        let isPartial = self.breakers.withLock { breakers in
            self.names.isEmpty || self.names.contains { breakers[$0]?.phase ?? .closed == .closed }
        }
        return CacheError(.tierUnavailable, message, underlying: isPartial ? ShardOutage(cause: cause) : cause)
    }
}
