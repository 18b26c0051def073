// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// Chooses the slot map that most of the asked nodes report.
///
/// The type is a pure value without side effects. A node that is cut off reports an old map, and the address of a dead
/// node can belong to another cluster. The epochs of different clusters cannot be compared, so only votes count.
package struct SlotMapVote: Sendable {
    private let voters: Int
    private let present: SlotMap?
    private let isOfURL: Bool
    private var maps: [SlotMap] = []
    /// The map of a node that knows no master, which has no vote.
    private var emptyMap: SlotMap?
    private var error: LockError?
    private var missing: Int

    /// Begins a vote.
    ///
    /// - Parameters:
    ///   - voters: How many nodes are asked.
    ///   - present: The map in use.
    ///   - isOfURL: Whether the voters are the nodes of the URL, which can choose another cluster than the present one.
    package init(voters: Int, present: SlotMap?, isOfURL: Bool) {
        self.voters = voters
        self.present = present
        self.isOfURL = isOfURL
        self.missing = voters
    }

    /// The end of a vote.
    package enum Outcome: Sendable {
        case chosen(SlotMap)
        /// Most nodes report another cluster than the present one, so the nodes of the URL have to decide.
        case askURL
        case failed(LockError)
    }

    /// Adds the reply of a node.
    package mutating func add(_ reply: Result<SlotMap, LockError>) {
        self.missing -= 1
        switch reply {
        case .success(let map) where map.masters.isEmpty: self.emptyMap = map
        case .success(let map): self.maps.append(map)
        case .failure(let error):
            // A refusal is more useful to the caller than the outage of another node.
            if self.error == nil || error.code == .storeRefused { self.error = error }
        }
    }

    /// Whether a node has reported a map.
    package var hasVotes: Bool { !self.maps.isEmpty }

    /// Whether half of the nodes have reported a map, so that the others are too few for a failover.
    package var hasQuorum: Bool { 2 * self.maps.count >= self.voters }

    /// Whether the missing replies cannot change the outcome.
    package var isDecided: Bool {
        guard self.missing > 0 else { return true }
        return self.hasQuorum
            && self.maps.contains { 2 * self.maps.count(where: $0.hasOwners) > self.maps.count + self.missing }
    }

    /// The outcome of the replies so far.
    package var outcome: Outcome {
        guard let best = self.maps.max(by: { self.rank(of: $0).lexicographicallyPrecedes(self.rank(of: $1)) }) else {
            return self.emptyMap.map { .chosen($0) }
                ?? .failed(self.error ?? LockError(.storeUnavailable, "no node of the cluster answered"))
        }
        let votes = self.maps.count(where: best.isRelated)
        guard let present = self.present else {
            let isTied = self.maps.contains { !$0.isRelated(to: best) && self.maps.count(where: $0.isRelated) == votes }
            return isTied ? .failed(Self.severalClusters) : .chosen(best)
        }
        if best.isRelated(to: present) { return .chosen(best) }
        guard self.isOfURL else { return .askURL }
        return 2 * votes > self.voters ? .chosen(best) : .failed(Self.severalClusters)
    }

    /// Orders maps: first by the votes for their cluster, then by their own.
    ///
    /// In a tie the present cluster stays. Within it, a changed map wins, because nodes learn of a failover one by one.
    private func rank(of map: SlotMap) -> [Int] {
        [
            self.maps.count(where: map.isRelated), self.present?.isRelated(to: map) == true ? 1 : 0,
            self.maps.count(where: map.hasOwners), map.covered, self.present?.hasOwners(of: map) == true ? 0 : 1,
        ]
    }

    private static let severalClusters = LockError(
        .storeUnavailable,
        "the nodes in the URL do not agree on one cluster; remove the addresses of retired nodes from it, and restart"
    )
}
