// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Work under locks, which is cancelled when one of them is lost.
extension Engine {
    /// Runs work as the owner of some leases, and returns its error.
    @inline(__always)
    func runAsOwner(of leases: [Lease], work: @escaping @Sendable () async throws -> Void) async -> (any Error)? {
        let guarded = GuardedWork()
        do {
            try await OwnerContext.$current.withValue(.entering(leases, with: guarded)) {
                try await self.supervise(leases, as: guarded, work: work)
            }
            return nil
        } catch {
            return error
        }
    }

    /// Runs work in a child task that is cancelled when a lease is lost.
    ///
    /// The child task starts on this thread, since waking another one takes longer than acquiring a free lock.
    @concurrent
    func supervise(
        _ leases: [Lease],
        as guarded: GuardedWork = GuardedWork(),
        work: @escaping @Sendable () async throws -> Void
    ) async throws {
        for lease in leases { lease.core.watch(guarded) }
        defer { for lease in leases { lease.core.unwatch(guarded) } }
        guard #available(macOS 26.0, *) else {
            async let end: Void = guarded.run(work)
            return try await end
        }
        try await withThrowingDiscardingTaskGroup { $0.addImmediateTask { try await guarded.run(work) } }
    }

    /// Returns a lease that was lost during work that ends now.
    func firstLoss(among leases: [Lease]) -> Lease? {
        // If the machine was suspended or the process stopped, the deadline can have passed without being noticed.
        for lease in leases { self.endIfOver(lease.core) }
        return leases.first { $0.core.loss != nil }
    }

    /// Throws the work's own error, or the loss of its lock if that error is only the cancellation which the loss caused.
    func concludeWork(with failure: (any Error)?, after lost: Lease?) throws {
        if let lost, failure == nil || failure is CancellationError && !Task.isCancelled {
            throw self.lossError(of: lost.core)
        }
        if let failure { throw failure }
    }
}
