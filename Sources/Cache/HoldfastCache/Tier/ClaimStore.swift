// SPDX-License-Identifier: Apache-2.0

package import Holdfast
package import HoldfastCore
import Synchronization

/// Keeps claims in a tier: the right of one process to load a key for all, until its lease ends.
///
/// A tier may lose a claim at any time, so claims only save loads. The conditional write of the value keeps the cache
/// correct when two processes load. A call has at most ``CacheLimits/maximumBatch`` keys, and answers in their order.
package protocol ClaimStore: Sendable {
    /// Claims the keys that no other claimant has; the call may be repeated.
    func claim(_ requests: [ClaimRequest], for claimant: Claimant) async throws -> [ClaimReply]
    /// Begins the leases of those keys anew that the claimant still has.
    func renew(_ keys: [String], for claimant: Claimant) async throws
    /// Ends the claims that the claimant still has, and returns the keys whose waiters need a message.
    @discardableResult
    func end(_ keys: [String], for claimant: Claimant, with outcome: ClaimOutcome) async throws -> [String]
    /// Lists the claims of all caches for an operator; `nil` if this server cannot have any.
    func claimedKeys() async throws -> [ClaimedKey]?
    /// Returns who has claimed keys; with `isWaiting`, the store signals the end of these claims if it can.
    func holders(of keys: [String], in namespace: String, isWaiting: Bool) async throws -> [Holder?]
    /// Returns the outcomes of the claims that have dismissed their waiters within a time before now.
    func outcomes(of keys: [String], in namespace: String, within time: Duration) async throws -> [ClaimOutcome?]
    /// Wakes an event with the reason `finished` when a claim may have ended.
    func subscribe(_ event: Wakeup) -> SignalSubscription
    /// How waiters learn of the end of a claim at present.
    var endOfClaim: ClaimSignal { get }
}

extension ClaimStore {
    package func subscribe(_ event: Wakeup) -> SignalSubscription { SignalSubscription {} }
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
    var claims: (any ClaimStore)? { get }
    /// The claims for those who only look at them.
    var visibleClaims: (any ClaimStore)? { get }
    /// Whether loads use the claims instead of the locks of a store.
    func replacesLocks(of store: StoreCapabilities) -> Bool
    /// Writes loaded values, each of which ends the claim that has its token.
    func writeEndingClaims(_ writes: [TierWrite], in namespace: String) async throws -> [ClaimedWriteReply]
}

extension ClaimingTier {
    package var visibleClaims: (any ClaimStore)? { self.claims }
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
    let readAt: Int64
}

/// The answer of a ``ClaimStore`` for one key.
package enum ClaimReply: Sendable {
    /// The claimant has the key; with the version for its write if the key is known to have no new entry.
    case granted(FencingToken, version: UInt64?)
    /// Another claimant has the key; with the reference of its `Holder` if that is known.
    case held(by: String?)
}

/// The result of a write that ends a claim.
package struct ClaimedWriteReply: Sendable {
    package let write: TierWriteReply
    /// Whether another process has waited for the claim, and needs a message.
    package let isAwaited: Bool

    package init(_ write: TierWriteReply, isAwaited: Bool = false) {
        self.write = write
        self.isAwaited = isAwaited
    }
}

/// A claim as an operator sees it.
package struct ClaimedKey: Sendable {
    /// The lock that the claim stands for.
    let resource: Resource
    let holder: Holder

    package init(as resource: Resource, by holder: Holder) {
        self.resource = resource
        self.holder = holder
    }
}

/// One load operation as the holder of claims in a tier.
package final class Claimant: Sendable, Hashable {
    /// A claimant as it is stored, in JSON.
    package struct Record: Codable, Sendable {
        package let id: RequestID
        let owner: OwnerID
        /// The fencing token, unless the store keeps it beside the record.
        package var token: UInt64?

        /// Decodes a record; `nil` for any other bytes.
        package static func decode(_ bytes: some Sequence<UInt8>) -> Record? {
            let bytes = ArraySlice(bytes)
            return bytes.isEmpty ? nil : try? JSONCacheCodec<Record>().decode(bytes)
        }

        /// Describes the claim as a lock with the rest of its lease.
        package func holder(remaining: Duration?) -> Holder {
            Holder(
                reference: self.id.reference,
                owner: self.owner,
                mode: .exclusive,
                fencingToken: self.token.map(FencingToken.init(rawValue:)),
                heldFor: nil,
                remaining: remaining
            )
        }
    }

    /// The owner of all claimants of a service, which is encoded once.
    struct Owner: Sendable {
        let id: OwnerID
        fileprivate let json: String

        init(_ id: OwnerID) {
            self.id = id
            self.json = String(decoding: (try? JSONCacheCodec<OwnerID>().encode(id)) ?? [], as: UTF8.self)
        }
    }

    private struct State {
        var keys: Set<String> = []
        var replies: [String: ClaimReply] = [:]
        var awaited: [String] = []
    }

    package let id: RequestID
    package let namespace: String
    package let lease: Duration
    /// See ``TierReadPurpose/reservation``.
    package let reservation: Duration
    /// Its ``Record`` without a token, in one line.
    package let json: String
    private let state = Mutex(State())

    init(id: RequestID, owner: Owner, namespace: String, lease: Duration, hardTimeout: Duration) {
        self.reservation = TierReadPurpose.load(timeout: hardTimeout).reservation ?? hardTimeout
        self.id = id
        self.namespace = namespace
        self.lease = lease
        self.json = #"{"id":"\#(id.secret)","owner":\#(owner.json)}"#
    }

    /// The keys that were granted, or requested without a reply.
    var keys: Set<String> { self.state.withLock { $0.keys } }

    /// Notes keys before they are requested, so that they are released even if the reply is lost.
    func willRequest(_ keys: [String]) { self.state.withLock { $0.keys.formUnion(keys) } }

    /// Notes the reply for a key; `nil` if a read has found an entry, and has not tried to claim it.
    func note(_ reply: ClaimReply?, for key: String) {
        self.state.withLock { state in
            state.replies[key] = reply
            if case .granted? = reply { return }
            state.keys.remove(key)
        }
    }

    /// Notes that another process has waited for a claim that has ended, and needs a message.
    func noteWaiter(for key: String) { self.state.withLock { $0.awaited.append(key) } }

    func takeAwaitedKeys() -> [String] { self.state.withLock { exchange(&$0.awaited, with: []) } }

    /// Returns the last reply for a key.
    func reply(for key: String) -> ClaimReply? { self.state.withLock { $0.replies[key] } }

    package static func == (one: Claimant, other: Claimant) -> Bool { one === other }

    package func hash(into hasher: inout Hasher) { hasher.combine(self.id) }
}
