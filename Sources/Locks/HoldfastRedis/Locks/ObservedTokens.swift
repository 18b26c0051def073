// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The fencing tokens that a store has seen, for a new master that may lack the latest ones.
///
/// The type is a pure value without side effects. A new token must exceed all of them, of any resource. The token of a
/// hand-over was issued for another client, which may have seen fewer tokens. It must exceed only those that the
/// waiting store had seen when its request began to wait, because later ones can be higher.
package struct ObservedTokens: Sendable {
    /// The minimum tokens for a request.
    package struct Minimum: Sendable, Hashable {
        /// The minimum of a new token.
        package let new: Int64
        /// The minimum of a token that was issued before, by a hand-over.
        package let accepted: Int64
    }

    private var highest: Int64 = 0
    /// The highest token that was seen before each request began to wait.
    private var waiting: [RequestID: Int64] = [:]

    /// Creates a state without tokens.
    package init() {}

    /// The number of waiting requests.
    package var count: Int { self.waiting.count }

    /// The minimum of a new token.
    package var minimum: Int64 { self.highest + 1 }

    /// Returns the minimum tokens for a request.
    package func minimum(for id: RequestID) -> Minimum {
        Minimum(new: self.minimum, accepted: (self.waiting[id] ?? self.highest) + 1)
    }

    /// Records a token, unless it is higher than any clock allows.
    package mutating func observe(_ token: FencingToken) {
        if let number = Self.number(token) { self.highest = max(self.highest, number) }
    }

    private static func number(_ token: FencingToken) -> Int64? {
        Int64(exactly: token.rawValue).flatMap { $0 <= ScriptReplies.largest ? $0 : nil }
    }

    /// Records the tokens of holders.
    package mutating func observe(_ holders: [Holder]) {
        if let token = holders.compactMap(\.fencingToken).max() { self.observe(token) }
    }

    /// Records the tokens in the reply to a request.
    ///
    /// - Parameters:
    ///   - reply: The reply.
    ///   - id: The request.
    ///   - minimum: The minimum tokens that were sent with the request.
    package mutating func observe(_ reply: AcquireReply, to id: RequestID, minimum: Minimum) {
        switch reply {
        case .granted(let token):
            self.observe(token)
            self.forget(id)
        case .waiting(let waiting):
            self.observe(waiting.blockers)
            let seen = waiting.blockers.compactMap { $0.fencingToken.flatMap(Self.number) }.max() ?? 0
            // A forgotten request counts as having seen all tokens.
            if self.waiting.count >= Limits.rememberedRequests { self.waiting = [:] }
            self.waiting[id] = max(minimum.accepted - 1, seen)
        case .busy(let blockers): self.observe(blockers)
        case .finished: self.forget(id)
        }
    }

    /// Removes a request that no longer waits.
    package mutating func forget(_ id: RequestID) {
        if !self.waiting.isEmpty { self.waiting[id] = nil }
    }
}
