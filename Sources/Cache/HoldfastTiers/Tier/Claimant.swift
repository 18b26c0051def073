// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

/// One load operation as the holder of claims.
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
    package struct Owner: Sendable {
        package let id: OwnerID
        fileprivate let json: String

        package init(_ id: OwnerID) {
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

    package init(id: RequestID, owner: Owner, namespace: String, lease: Duration, hardTimeout: Duration) {
        self.reservation = TierReadPurpose.load(timeout: hardTimeout).reservation ?? hardTimeout
        self.id = id
        self.namespace = namespace
        self.lease = lease
        self.json = #"{"id":"\#(id.secret)","owner":\#(owner.json)}"#
    }

    /// The keys that were granted, or requested without a reply.
    package var keys: Set<String> { self.state.withLock { $0.keys } }

    package func mayHold(_ key: String) -> Bool { self.state.withLock { $0.keys.contains(key) } }

    /// Notes keys before they are requested, so that they are released even if the reply is lost.
    package func willRequest(_ keys: [String]) { self.state.withLock { $0.keys.formUnion(keys) } }

    /// Notes the reply for a key; `nil` if a read has found an entry, and has not tried to claim it.
    package func note(_ reply: ClaimReply?, for key: String) {
        self.state.withLock { state in
            state.replies[key] = reply
            switch reply {
            case .granted?, .unknown?: break
            case .held?, nil: state.keys.remove(key)
            }
        }
    }

    /// Forgets who has claimed keys, and returns the lowest key of each holder, who ends its claims together.
    package func takeHolders(of keys: [String]) -> [AwaitedClaim] {
        var lowest: [String?: String] = [:]
        for key in keys.sorted(by: >) {
            if case .held(let holder)? = self.reply(for: key) { lowest[holder] = key }
            self.note(nil, for: key)
        }
        return lowest.map { AwaitedClaim(key: $1, holder: $0) }
    }

    /// Notes that another process has waited for a claim that has ended, and needs a message.
    package func noteWaiter(for key: String) { self.state.withLock { $0.awaited.append(key) } }

    package func takeAwaitedKeys() -> [String] { self.state.withLock { exchange(&$0.awaited, with: []) } }

    /// Returns the last reply for a key.
    package func reply(for key: String) -> ClaimReply? { self.state.withLock { $0.replies[key] } }

    package static func == (one: Claimant, other: Claimant) -> Bool { one === other }

    package func hash(into hasher: inout Hasher) { hasher.combine(self.id) }
}
