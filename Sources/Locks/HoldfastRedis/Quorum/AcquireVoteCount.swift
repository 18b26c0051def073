// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// Counts the votes of several servers on a request.
///
/// The type is a pure value without side effects. A grant counts only if its server has been up for longer than any
/// lease. A server that restarted or was emptied recently may have lost a holder.
package struct AcquireVoteCount: Sendable {
    /// The reply of one server.
    package enum Vote: Sendable {
        /// The server granted the lock; the vote counts if the server has been up long enough.
        case granted(FencingToken, counts: Bool)
        /// The server granted the lock, but its votes do not count for another reason.
        case discounted(LockError)
        /// Other holders or waiters block the request.
        case blocked(AcquireReply.Waiting)
        /// The server is still undoing the previous attempt.
        case undoing
        /// The request has ended on this server: it was released or withdrawn.
        case finished
        /// The server did not reply.
        case silent(LockError)
    }

    /// The result of a vote.
    package enum Outcome: Sendable {
        /// A majority granted the lock; contains the tokens of all servers that granted it.
        case granted([Int: FencingToken])
        /// A majority may grant the lock later.
        case blocked(AcquireReply.Waiting, isSplit: Bool)
        /// The request has ended.
        case finished
        /// No majority can answer.
        case failed(LockError)
    }

    /// Returns how many servers are a majority.
    package static func majority(of count: Int) -> Int { count / 2 + 1 }

    /// Returns the result of a vote.
    ///
    /// - Parameters:
    ///   - votes: The vote of each server; `nil` for those that have not replied.
    ///   - young: The servers that are known to have been up for less than the restart guard. Asked only for a request
    ///     that is blocked.
    /// - Returns: The result; `nil` if missing votes can still change it.
    package static func outcome(of votes: [Vote?], young: @autoclosure () -> Set<Int> = []) -> Outcome? {
        let needed = Self.majority(of: votes.count)
        var given: [Int: FencingToken] = [:]
        var counting = 0
        var missing = 0
        for (node, vote) in votes.enumerated() {
            switch vote {
            case nil: missing += 1
            case .granted(let token, let counts):
                given[node] = token
                if counts { counting += 1 }
            case .blocked, .undoing, .finished, .discounted, .silent: break
            }
        }
        if counting >= needed { return .granted(given) }
        guard counting + missing < needed else { return nil }
        let refusal = Self.refusal(votes, needed: needed)
        guard case .blocked = refusal else { return refusal }
        // Without a majority that counts, requests would block each other with grants that none of them can keep.
        let young = young()
        let able = votes.indices.count { node in
            if case .silent = votes[node] { false } else { !young.contains(node) }
        }
        return young.isEmpty || able >= needed ? refusal : .failed(Self.tooYoung(votes.count, young: young.count))
    }

    /// Returns the servers that may hold the lock for an attempt that won no majority.
    ///
    /// - Parameters:
    ///   - votes: The votes at the time of the decision.
    ///   - unasked: The servers that this attempt did not ask, because they were still undoing the previous one. They
    ///     may have finished meanwhile, and nothing would remove an entry that this attempt made for them.
    /// - Returns: The numbers of the servers.
    package static func mayHold(_ votes: [Vote?], unasked: Set<Int>) -> Set<Int> {
        Set(votes.indices).subtracting(unasked).filter { node in
            switch votes[node] {
            case nil, .granted, .discounted, .silent: true
            case .blocked, .undoing, .finished: false
            }
        }
    }

    private static func refusal(_ votes: [Vote?], needed: Int) -> Outcome? {
        var blocked: [AcquireReply.Waiting] = []
        var grants = 0
        var young = 0
        var undoing = 0
        var missing = 0
        var finished = 0
        var (silence, objection): (LockError?, LockError?)
        for vote in votes {
            switch vote {
            case nil: missing += 1
            case .granted(_, let counts): if counts { grants += 1 } else { young += 1 }
            case .blocked(let waiting): blocked.append(waiting)
            case .undoing: undoing += 1
            case .finished: finished += 1
            case .discounted(let error): objection = objection ?? error
            case .silent(let error): silence = silence ?? error
            }
        }
        if finished >= needed { return .finished }
        let speaking = blocked.count + grants + young + undoing + finished
        guard speaking >= needed else {
            // The missing votes can still make a majority that answers.
            guard speaking + missing < needed else { return nil }
            return .failed(
                Self.unreachable(
                    silent: votes.count - speaking - missing,
                    of: votes.count,
                    needed: needed,
                    silence: silence,
                    objection: objection
                )
            )
        }
        if finished > 0 { return .finished }
        if blocked.isEmpty, undoing > 0 {
            return .blocked(AcquireReply.Waiting(position: 0, checkAfter: .zero, blockers: []), isSplit: true)
        }
        guard !blocked.isEmpty else {
            guard missing == 0 else { return nil }
            return .failed(Self.tooYoung(votes.count, young: young))
        }
        return Self.merge(blocked, needed: needed, free: grants + young)
    }

    private static func unreachable(
        silent: Int,
        of count: Int,
        needed: Int,
        silence: LockError?,
        objection: LockError?
    ) -> LockError {
        let said = [silence, objection].compactMap { $0.map { "; \($0.message)" } }.joined()
        let code = silence?.code == .storeRefused ? LockError.Code.storeRefused : .storeUnavailable
        let what = objection == nil ? "do not answer" : "do not answer or do not count"
        return LockError(code, "\(silent) of \(count) Redis servers \(what), and \(needed) must\(said)")
            .passing(if: silence?.isPassing == true)
    }

    private static func tooYoung(_ count: Int, young: Int) -> LockError {
        LockError(
            .storeUnavailable,
            """
            \(young) of \(count) Redis servers have been up for less than the longest lease, or were emptied \
            in that time, and may have lost locks; wait, or set guard=off if they keep their data (append-only file with fsync always)
            """
        )
    }

    /// Combines the positions in the queues of several servers.
    private static func merge(_ blocked: [AcquireReply.Waiting], needed: Int, free: Int) -> Outcome {
        var counts: [String: Int] = [:]
        var blockers: [String: Holder] = [:]
        for waiting in blocked {
            for holder in waiting.blockers {
                let name = holder.reference ?? "foreign"
                counts[name, default: 0] += 1
                blockers[name] = blockers[name] ?? holder
            }
        }
        let real = blockers.filter { counts[$0.key, default: 0] >= needed }
        // Without a holder, a server refuses for an earlier waiter or a lock delay. A request that has won no server, or
        // that a majority refuses in this way, is in nobody's way and waits for its turn.
        let withoutHolder = blocked.count { $0.blockers.isEmpty }
        let awaitsTurn = withoutHolder >= (free == 0 ? 1 : needed)
        let isLong = blocked.contains { $0.blockers.count >= Limits.maximumBlockers }
        // As many servers must become free as are missing from a majority.
        let waits = blocked.map(\.checkAfter).sorted()
        let wait = waits[min(max(needed - free, 1), waits.count) - 1]
        let shown = (real.isEmpty ? blockers : real).values.sorted { $0.heldFor ?? .zero > $1.heldFor ?? .zero }
        return .blocked(
            AcquireReply.Waiting(
                position: blocked.map(\.position).min() ?? 0,
                checkAfter: wait,
                blockers: shown
            ),
            isSplit: real.isEmpty && !awaitsTurn && !isLong
        )
    }
}
