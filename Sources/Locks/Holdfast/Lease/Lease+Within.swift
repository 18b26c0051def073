// SPDX-License-Identifier: Apache-2.0

// The compiler tells these overloads apart by whether the closure throws.
// swift-format-ignore-file: AmbiguousTrailingClosureOverload

import HoldfastCore

extension Lease {
    /// Runs work as the owner of this lease, and cancels it before the lock can pass to another holder.
    ///
    /// The work runs in the caller's isolation, and the calling task is not cancelled. Scoped locks of the same resource
    /// inside the work re-enter the lock. Without this, they would wait for their own owner. Work that releases or
    /// detaches the lock goes on.
    ///
    /// - Parameter work: The work. Its child tasks inherit the owner.
    /// - Returns: The result of the work.
    /// - Throws: The error of the work, or ``LockError`` with code ``LockError/Code/lost`` when the lock was lost before
    ///   the work ended.
    public func within<Result>(_ work: () async throws -> Result) async throws -> Result {
        try await self.engine.within([self], work: work)
    }

    /// Does the same for work that cannot throw; call ``checkValid()`` afterwards to learn of a loss.
    public func within<Result>(_ work: () async -> Result) async -> Result {
        await self.engine.within([self], work: work)
    }
}

extension MultiLease {
    /// Runs work as the owner of these leases, and cancels it if one of them is lost; see `Lease.within(_:)`.
    ///
    /// - Parameter work: The work. Its child tasks inherit the owner.
    /// - Returns: The result of the work.
    /// - Throws: The error of the work, or ``LockError`` with code ``LockError/Code/lost`` when a lock was lost before
    ///   the work ended.
    public func within<Result>(_ work: () async throws -> Result) async throws -> Result {
        try await self.engine.within(self.leases, work: work)
    }

    /// Does the same for work that cannot throw; call ``checkValid()`` afterwards to learn of a loss.
    public func within<Result>(_ work: () async -> Result) async -> Result {
        await self.engine.within(self.leases, work: work)
    }
}

extension Engine {
    /// Runs work in the caller's isolation as the owner of leases that the caller releases itself.
    fileprivate func within<Result>(_ leases: [Lease], work: () async throws -> Result) async throws -> Result {
        try await lend {
            try await work()
        } to: { lent in
            let failure = await self.runAsOwner(of: leases) { try await lent.run() }
            try self.concludeWork(with: failure, after: self.firstLoss(among: leases))
        }
    }

    /// Does the same for work that cannot throw, and so learns of a loss only by its cancellation.
    fileprivate func within<Result>(_ leases: [Lease], work: () async -> Result) async -> Result {
        do {
            return try await lend {
                await work()
            } to: { lent in
                _ = await self.runAsOwner(of: leases) { try await lent.run() }
            }
        } catch {
            preconditionFailure("neither the work nor its scope throws")
        }
    }
}
