// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore

/// Claims each key in the tier, and then takes its lock in ZooKeeper.
///
/// A lock there is several writes on every server, and none is granted while the servers elect a leader. The claim comes
/// with the read of the tier. So only one process asks for the lock, and one process loads a key also while ZooKeeper is
/// overloaded or down. The lock gives the fencing token, and excludes processes without a claim: those of an older
/// version, and all after the tier has lost or refused a claim.
struct PairedClaims: Claims {
    private let inTier: TierClaims
    private let locks: LockClaims

    init(in store: any ClaimStore, and locks: GuardedLocks, context: ClaimContext) {
        self.inTier = TierClaims(in: store, context: context)
        var lockContext = context
        lockContext.budget = TimeoutBudget(within: context.budget)
        self.locks = LockClaims(in: locks, context: lockContext)
    }

    /// A read that finds an entry would forget a claim that is kept during the wait for its lock.
    var claimantOfReads: Claimant? { self.inTier.claimantOfReads.flatMap { $0.keys.isEmpty ? $0 : nil } }

    /// A write has the token of the lock, and so ends no claim.
    var claimantOfWrites: Claimant? { nil }

    func holds(_ key: String) -> Bool { self.inTier.holds(key) || self.locks.holds(key) }

    func hasClaim(on key: String) -> Bool { self.inTier.isGranted(key) }

    func claim(_ requests: [ClaimRequest]) async -> [LoadGuard.Claim] {
        let claims = await self.inTier.claim(requests)
        let open = zip(requests, claims).compactMap { request, claim in claim.isElsewhere ? nil : request }
        var locks = await self.locks.claim(open)[...]
        return claims.map { $0.isElsewhere ? .elsewhere : locks.removeFirst() }
    }

    /// Waits for locks first, because their holders wait for nothing, while the holder of a claim may wait for this one.
    func wait(for keys: [String], or event: Wakeup) async {
        let locked = keys.filter { !self.inTier.isClaimedElsewhere($0) }
        guard locked.isEmpty else {
            self.inTier.forgetHolders(of: keys.filter(self.inTier.isClaimedElsewhere))
            return await self.locks.wait(for: locked, or: event)
        }
        await self.locks.stopWaiting()
        await self.inTier.wait(for: keys, or: event)
    }

    func stopWaiting() async { await self.locks.stopWaiting() }

    func outcomes(of keys: [String], within time: Duration) async throws -> [ClaimOutcome?] {
        try await self.inTier.outcomes(of: keys, within: time)
    }

    /// Releases both at once, so that a slow server does not delay the waiters at the other one.
    func release(_ keys: [String], with outcome: ClaimOutcome) async {
        await withDiscardingTaskGroup { group in
            group.addTask { await self.locks.release(keys, with: outcome) }
            // A tier takes `stored` to mean that the write has ended the claim.
            await self.inTier.release(keys, with: outcome == .stored ? .abandoned : outcome)
        }
    }
}
