// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

/// A circuit breaker for each server of a tier, so that one that is down does not delay or stop the calls of the others.
package final class ShardBreakers: Sendable {
    private let names: [String]
    private let clock: CacheClock
    private let breakers: Mutex<[CircuitBreaker]>

    /// Creates closed breakers.
    ///
    /// - Parameters:
    ///   - names: The name of each server in messages.
    ///   - clock: The clock of the pauses.
    package init(_ names: [String], clock: any LeaseClock) {
        self.names = names
        self.clock = CacheClock(clock)
        self.breakers = Mutex(names.map { _ in CircuitBreaker(longestPause: CircuitBreaker.firstPause) })
    }

    /// Calls a server, unless it is known to be down.
    ///
    /// - Parameters:
    ///   - index: The index of the server.
    ///   - body: Makes the call.
    /// - Returns: The reply.
    /// - Throws: The error of the call. If the server is down and another one is not, its cause is a ``ShardOutage``.
    package func call<Reply>(_ index: Int, body: () async throws -> Reply) async throws -> Reply {
        let start = self.clock.now
        guard self.breakers.withLock({ $0[index].admits(at: start) }) else {
            throw self.outage("\(self.names[index]) is not used for a moment, because it did not respond", cause: nil)
        }
        do {
            let reply = try await body()
            self.breakers.withLock { $0[index].succeeded(at: self.clock.now) }
            return reply
        } catch {
            let outage = (error as? CacheError).flatMap {
                $0.code == .tierUnavailable && $0.unconfirmed == nil ? $0 : nil
            }
            self.breakers.withLock {
                _ = $0[index].record(error, isOutage: outage != nil, at: self.clock.now, since: start)
            }
            throw outage.map { self.outage("\(self.names[index]): \($0.message)", cause: $0) } ?? error
        }
    }

    /// Returns the error for a server that cannot carry out a call; that of the whole tier if all servers are down.
    package func outage(_ message: String, cause: (any Error)?) -> CacheError {
        let isPartial = self.breakers.withLock { $0.contains { $0.phase == .closed } }
        return CacheError(.tierUnavailable, message, underlying: isPartial ? ShardOutage(cause: cause) : cause)
    }
}
