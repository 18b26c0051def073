// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The store of a service's caches, which also keeps the rate limits, latches and records that its lock store cannot.
///
/// Nothing is sent to it as a lock store before the first of these is used, so a server that evicts keys, or a database
/// without the tables of locks, disturbs no service that has only caches there.
package final class SecondStore: Sendable {
    /// What not every store can keep.
    enum Feature: String {
        case rateLimits = "rate limits"
        case latches
        case once = "records of `once`"

        func isOffered(by engine: Engine) -> Bool {
            let outlivesProcess = engine.capabilities.sessionLease == nil
            return switch self {
            case .rateLimits: (engine.store as? any RateLimitingStore)?.limitsRates == true
            case .latches: outlivesProcess && engine.capabilities.modes.contains(.permit)
            case .once: outlivesProcess
            }
        }
    }

    package let locks: LockService
    /// Woken by the first use, or by ``stop()``.
    fileprivate let demand = Wakeup()

    /// Makes a service the second store of another one.
    package init(_ locks: LockService, of first: LockService) {
        self.locks = locks
        first.secondStore.withLock { $0 = self }
    }

    /// Runs the service from its first use until ``stop()``; a refusal of the store fails only the calls.
    package func run() async throws {
        let isUsed = await self.demand.wait().contains(.signal)
        guard isUsed else { return self.locks.engine.stop() }
        try await self.locks.runUntilStopped { _ in false }
    }

    /// Makes ``run()`` return.
    package func stop() {
        self.locks.stop()
        self.demand.wake(.stopped)
    }
}

extension LockService {
    /// Returns this service, or that of its second store if only that one has a feature.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/unsupported``.
    func service(offering feature: SecondStore.Feature) throws(LockError) -> LockService {
        if feature.isOffered(by: self.engine) { return self }
        // A store of one machine would let each machine count for itself.
        guard let second = self.secondStore.withLock({ $0 }), feature.isOffered(by: second.locks.engine),
            second.locks.capabilities.scope == .network
        else {
            throw LockError(
                .unsupported,
                "the \(self.capabilities.name) store keeps no \(feature.rawValue); "
                    + "give the HoldfastService one Redis, a Redis Cluster or PostgreSQL as its cachesURL"
            )
        }
        second.demand.wake(.signal)
        return second.locks
    }
}
