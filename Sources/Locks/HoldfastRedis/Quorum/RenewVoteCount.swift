// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The reply of one server to one renewal.
struct RenewVote: Sendable {
    let reply: RenewReply
    /// Whether the server has renewed an exclusive lock.
    let isExclusive: Bool
    /// Whether the server has the lock in update mode although its holder states shared mode, or has a waiting upgrade.
    let blocksMoreThanStated: Bool
}

/// Counts the replies of several servers to renewals.
///
/// The type is a pure value without side effects.
package struct RenewVoteCount: Sendable {
    /// The combined reply for each renewal.
    package let replies: [RenewReply]
    /// Whether missing replies can no longer change the result.
    package let isSettled: Bool
    private let answers: [Result<[RenewReply], LockError>?]

    /// Counts replies.
    ///
    /// - Parameters:
    ///   - answers: The reply of each server; `nil` for those that have not replied.
    ///   - count: The number of renewals in each reply.
    package init(_ answers: [Result<[RenewReply], LockError>?], count: Int) {
        self.answers = answers
        let needed = AcquireVoteCount.majority(of: answers.count)
        let known = answers.compactMap { try? $0?.get() }.filter { $0.count >= count }
        var replies: [RenewReply] = []
        replies.reserveCapacity(count)
        var isSettled = known.count >= needed
        for index in 0..<count {
            var renewed = 0
            var lost = 0
            var isAsked = false
            for answer in known {
                switch answer[index] {
                case .renewed(let revoke):
                    renewed += 1
                    isAsked = isAsked || revoke
                case .lost: lost += 1
                case .unknown: break
                }
            }
            if renewed >= needed {
                replies.append(.renewed(revokeRequested: isAsked))
            } else if lost > answers.count - needed {
                replies.append(.lost(.expired))
            } else {
                replies.append(.unknown)
                isSettled = false
            }
        }
        self.replies = replies
        self.isSettled = isSettled
    }

    /// Returns an error if no majority answered.
    func failure(needed: Int) -> LockError? {
        let answered = self.answers.count { if case .success? = $0 { true } else { false } }
        return answered >= needed
            ? nil : RedisQuorumLockStore.silence(self.answers, answered: answered, needed: needed)
    }
}

extension RenewVoteCount {
    /// Counts votes.
    ///
    /// The holder of a renewal without a mode may rely on an upgrade. So servers count together for it only if they agree
    /// on whether the lock is exclusive.
    init(_ votes: [Result<[RenewVote], LockError>?], for renewals: [Renewal]) {
        let needed = AcquireVoteCount.majority(of: votes.count)
        let known = votes.compactMap { try? $0?.get() }
        func reply(at index: Int, of vote: RenewVote) -> RenewReply {
            guard renewals[index].mode == nil, vote.isExclusive else { return vote.reply }
            return known.count { $0[index].isExclusive } >= needed ? vote.reply : .unknown
        }
        self.init(votes.map { $0?.map { $0.enumerated().map(reply) } }, count: renewals.count)
    }
}
