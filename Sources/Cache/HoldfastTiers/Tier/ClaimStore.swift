// SPDX-License-Identifier: Apache-2.0

package import Holdfast
package import HoldfastCore

/// Keeps claims: the right of one process to load a key for all, until its lease ends.
///
/// A store may lose a claim at any time, so claims only save loads. The conditional write of the value keeps the cache
/// correct when two processes load. A call has at most ``CacheLimits/maximumBatch`` keys, and answers in their order.
package protocol ClaimStore: Sendable {
    /// Claims the keys that no other claimant has; the call may be repeated.
    func claim(_ requests: [ClaimRequest], for claimant: Claimant) async throws -> [ClaimReply]
    /// Begins the leases of those keys anew that the claimant still has.
    func renew(_ keys: [String], for claimant: Claimant) async throws
    /// Ends the claims that the claimant still has, and returns the keys whose waiters need a message.
    @discardableResult
    func end(_ keys: [String], for claimant: Claimant, with outcome: ClaimOutcome) async throws -> [String]
    /// Writes loaded values, which have the tokens of their claims.
    func write(_ writes: [TierWrite], in namespace: String) async throws -> [ClaimedWriteReply]
    /// Asks for a signal at the end of claims, and returns the time until the first expires; `nil` if one has ended.
    func watch(_ claims: [AwaitedClaim], for claimant: Claimant) async throws -> Duration?
    /// Withdraws what ``watch(_:for:)`` has asked for, and returns the keys whose other waiters need a message.
    func stopWaiting() async -> [String]
    /// Returns the outcomes of the claims that have dismissed their waiters within a time before now.
    func outcomes(of keys: [String], in namespace: String, within time: Duration) async throws -> [ClaimOutcome?]
    /// Wakes an event with the reason `finished` when a claim may have ended.
    func subscribe(_ event: Wakeup) -> SignalSubscription
    /// How waiters learn of the end of a claim at present.
    var endOfClaim: ClaimSignal { get }
    /// Whether a read for a ``TierReadPurpose/claimant`` claims the keys that it does not find.
    var isClaimedByReads: Bool { get }
}

extension ClaimStore {
    package func subscribe(_ event: Wakeup) -> SignalSubscription { SignalSubscription {} }

    package var isClaimedByReads: Bool { false }

    package func stopWaiting() -> [String] { [] }
}

/// A store that keeps its claims in a tier, where operators can look at them.
package protocol TierClaimStore: ClaimStore {
    /// Returns who has claimed keys; with `isWaiting`, the store signals the end of these claims if it can.
    func holders(of keys: [String], in namespace: String, isWaiting: Bool) async throws -> [Holder?]
}

extension TierClaimStore {
    package func watch(_ claims: [AwaitedClaim], for claimant: Claimant) async throws -> Duration? {
        var shortest = claimant.lease
        for batch in claims.batches {
            let holders = try await self.holders(of: batch.map(\.key), in: claimant.namespace, isWaiting: true)
            for (claim, holder) in zip(batch, holders) {
                guard let holder, holder.reference == claim.holder else { return nil }
                shortest = min(shortest, holder.remaining ?? shortest)
            }
        }
        return shortest
    }
}

extension CacheTier {
    /// Writes values whose claims are not beside their entries; the version of an entry refuses a late loader.
    ///
    /// The tokens of such claims cannot be compared with those in the entries: some are counters, and others are times.
    package func write(withoutTokens writes: [TierWrite], in namespace: String) async throws -> [ClaimedWriteReply] {
        var writes = writes
        for index in writes.indices { writes[index].token = 0 }
        return try await self.write(writes, in: namespace).map { ClaimedWriteReply($0) }
    }
}

/// What tells a waiter that a claim has ended.
package enum ClaimSignal: Sendable {
    /// Nothing, so it polls.
    case none
    /// See ``ClaimStore/subscribe(_:)``.
    case signalOfStore
    /// A message on the bus; see ``ClaimedWriteReply/isAwaited``.
    case messageOfHolder
}

/// A tier that keeps claims beside its entries, so that a read can claim the keys that it does not find.
package protocol ClaimingTier: Sendable {
    /// The claims; `nil` until a read has shown that the server can keep them.
    var claims: (any TierClaimStore)? { get }
    /// The claims for those who only look at them.
    var visibleClaims: (any TierClaimStore)? { get }
    /// Lists the claims of all caches for an operator.
    func claimedKeys() async throws -> [ClaimedKey]
}

extension ClaimingTier {
    package var visibleClaims: (any TierClaimStore)? { self.claims }
}

/// How a claim has ended.
package enum ClaimOutcome: String, Sendable, CaseIterable {
    /// The tier has the value.
    case stored
    /// The loader has thrown an error.
    case failed
    /// The loader has returned a value that the tier does not get.
    case unshareable
    /// The load was cancelled or superseded, so one waiter takes over.
    case abandoned

    /// How long waiters have to read an outcome.
    package static let timeToLive: Duration = .seconds(5)

    /// Whether all waiters go on at once, because the next claim would probably end in the same way.
    package var dismissesWaiters: Bool { self == .failed || self == .unshareable }
}

/// A key that a load has read, and wants to claim.
package struct ClaimRequest: Sendable {
    package let key: String
    /// The version that was read; `nil` if the read has failed.
    package let seen: UInt64?
    /// When that read began.
    package let readAt: Int64

    package init(key: String, seen: UInt64?, readAt: Int64) {
        self.key = key
        self.seen = seen
        self.readAt = readAt
    }
}

/// The answer of a ``ClaimStore`` for one key.
package enum ClaimReply: Sendable {
    /// The claimant has the key; with the version for its write if the key is known to have no new entry.
    case granted(FencingToken, version: UInt64?)
    /// Another claimant has the key; with the reference of its `Holder` if that is known.
    case held(by: String?)
    /// The server of this key has failed, perhaps after it has granted the claim.
    case unknown(any Error)
}

/// The claim of another claimant, with the reference of its `Holder` if that is known.
package struct AwaitedClaim: Sendable {
    package let key: String
    let holder: String?
}

/// The result of a write that ends a claim.
package struct ClaimedWriteReply: Sendable {
    /// The reply, or the error of the key's server if others have answered.
    package let write: Result<TierWriteReply, any Error>
    /// Whether another process has waited for the claim, and needs a message.
    package let isAwaited: Bool

    package init(_ write: TierWriteReply, isAwaited: Bool = false) {
        self.write = .success(write)
        self.isAwaited = isAwaited
    }

    package init(failure: any Error) {
        self.write = .failure(failure)
        self.isAwaited = false
    }
}

/// A claim as an operator sees it.
package struct ClaimedKey: Sendable {
    /// The lock that the claim stands for.
    package let resource: Resource
    package let holder: Holder

    package init(as resource: Resource, by holder: Holder) {
        self.resource = resource
        self.holder = holder
    }
}
