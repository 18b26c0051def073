// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
import Synchronization

/// The repair of servers that differ from the majority about a held lock.
extension RedisQuorumLockStore {
    /// Repairs what one server has said to a renewal, unless a majority has lost the lock.
    ///
    /// An undecided renewal is repaired too. A lock that only a bare majority has granted can then be renewed after
    /// the failure of one of those servers.
    func repair(after vote: RenewVote, to renewal: Renewal, decidedAs reply: RenewReply, on number: Int) {
        if case .lost = reply { return }
        if case .lost = vote.reply { return self.repairGrant(renewal.key.id, on: number) }
        // Without a stated mode, another process may have converted the lock, and its holder may rely on that.
        guard let mode = renewal.mode, mode != .exclusive, vote.isExclusive || vote.blocksMoreThanStated else { return }
        self.repairMode(of: renewal.key, to: mode, on: self.nodes[number])
    }

    /// Asks a server to grant a lock that a majority has granted, and that it has lost or never granted.
    func repairGrant(_ id: RequestID, on number: Int) {
        guard let entry = self.requests.withLock({ $0.repair(id, on: number, at: .now) }) else { return }
        var request = entry.request.barging
        request.contention = .fail
        let node = self.nodes[number]
        node.acquire(request, minimumToken: Int64(clamping: entry.token.rawValue)) { [request] outcome in
            let isTaken = if case .success(.granted) = outcome { true } else { false }
            // The lock was released in the meantime, so the late grant must be withdrawn.
            if !self.requests.withLock({ $0.repaired(id, on: number, isTaken: isTaken) }) {
                node.withdraw(request.key, within: request.lease)
            } else if isTaken {
                self.repairMode(of: request.key, to: .exclusive, on: node)
            }
        }
    }

    /// Repeats the last conversion of a grant on a server that may have missed it, if the grant still has that mode.
    private func repairMode(of grant: GrantKey, to mode: LockMode, on node: QuorumNode) {
        // Taken before the mode is read, so that a conversion that begins later has a higher number.
        let number = self.conversions.next()
        guard let entry = self.requests.withLock({ $0[grant.id] }), entry.wasConverted, !entry.isUpgrading,
            entry.request.mode == mode
        else { return }
        let conversion = node.commands.convert(
            Conversion(grant, to: mode),
            number: number,
            waiting: .none,
            minimumToken: Int64(clamping: entry.token.rawValue)
        )
        node.run(conversion) { outcome in
            if case .success(.outdated(let last)) = outcome { self.conversions.raise(to: last) }
        }
    }
}
