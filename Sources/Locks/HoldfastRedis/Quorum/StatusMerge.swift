// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// Merges the states of one resource on several servers.
///
/// The type has no side effects.
package enum StatusMerge {
    /// Merges the states of one resource.
    ///
    /// Only what a majority knows counts, because a single server can have missed a release or the end of a wait.
    ///
    /// - Parameters:
    ///   - resource: The resource.
    ///   - statuses: The states on the servers that replied.
    ///   - count: The number of all servers.
    /// - Returns: The merged state.
    package static func status(
        of resource: Resource,
        _ statuses: [ResourceStatus],
        of count: Int
    ) -> ResourceStatus {
        let needed = AcquireVoteCount.majority(of: count)
        let holders = Self.holders(statuses.map(\.holders), needed: needed)
        let delays = statuses.map { $0.restingFor ?? .zero }.sorted(by: >)
        // While the lock delay lasts on so many servers, there is no majority for a grant.
        let blocking = count - needed
        let delay = blocking < delays.count ? delays[blocking] : .zero
        return ResourceStatus(
            resource: resource,
            holders: holders,
            waiters: Self.waiters(in: statuses, beside: holders, needed: needed),
            restingFor: delay > .zero ? delay : nil
        )
    }

    /// Returns whether the servers that have not replied can change nothing about who holds and waits for some locks.
    ///
    /// - Parameters:
    ///   - replies: For each server that replied, the states of the same resources.
    ///   - count: The number of all servers.
    /// - Returns: Whether each holder, exclusive mode and waiter is known to a majority, or cannot be.
    package static func isDecided(by replies: [[ResourceStatus]], of count: Int) -> Bool {
        let facts = replies.map { statuses in
            statuses.flatMap { status in
                let exclusive = status.holders.filter { $0.mode == .exclusive }
                return status.holders.map { "\(status.resource) is held by \($0.reference ?? "")" }
                    + exclusive.map { "\(status.resource) is exclusive for \($0.reference ?? "")" }
                    + status.waiters.map { "\(status.resource) is awaited by \($0.reference)" }
                    + (status.restingFor == nil ? [] : ["\(status.resource) has a lock delay"])
            }
        }
        return Self.isDecided(facts: facts, of: count)
    }

    /// Returns the same for lists of holders.
    static func isDecided(byHolders lists: [[Holder]], of count: Int) -> Bool {
        Self.isDecided(facts: lists.map { $0.map { $0.reference ?? "" } }, of: count)
    }

    private static func isDecided(facts: [[String]], of count: Int) -> Bool {
        let needed = AcquireVoteCount.majority(of: count)
        let missing = count - facts.count
        return Dictionary(grouping: facts.joined(), by: \.self).values.allSatisfy { copies in
            copies.count >= needed || copies.count + missing < needed
        }
    }

    // MARK: - Waiters

    /// Returns the requests that wait on a majority, the oldest first.
    private static func waiters(in statuses: [ResourceStatus], beside holders: [Holder], needed: Int) -> [Waiter] {
        let held = Set(holders.compactMap(\.reference))
        let grants = Dictionary(grouping: statuses.flatMap(\.holders), by: \.reference)
        // A holder is in both lists if it waits to become exclusive, and where its entry in a queue was not removed.
        let entries = statuses.flatMap(\.waiters).filter { !held.contains($0.reference) || $0.isUpgrade }
        let waiters = Dictionary(grouping: entries, by: \.reference).compactMap { reference, copies -> Waiter? in
            // A server that has already granted what the request waits for knows of it too.
            let granted = grants[reference]?.count { $0.mode == copies[0].mode } ?? 0
            guard copies.count + granted >= needed else { return nil }
            return copies.max { $0.waitingFor ?? .zero < $1.waitingFor ?? .zero }
        }
        let ranks = Self.ranks(of: waiters, in: statuses)
        return waiters.sorted { left, right in
            (ranks[left.reference] ?? .zero, left.mode.strength, right.reference)
                > (ranks[right.reference] ?? .zero, right.mode.strength, left.reference)
        }
    }

    /// Returns by which age to order each waiter.
    ///
    /// A request waits behind an earlier one with a stronger mode, even if only one server has them in that order. It
    /// then counts as no older than that request, so that a deadlock through both of them is seen.
    private static func ranks(of waiters: [Waiter], in statuses: [ResourceStatus]) -> [String: Duration] {
        var ranks: [String: Duration] = [:]
        // An upgrade goes before all other requests.
        let highest = Duration.seconds(Int64.max / 2)
        for waiter in waiters { ranks[waiter.reference] = waiter.isUpgrade ? highest : waiter.waitingFor ?? .zero }
        for mode in [LockMode.update, .shared] {
            for status in statuses {
                var limit = highest
                for waiter in status.waiters where waiter.fairness == .fair {
                    guard let rank = ranks[waiter.reference] else { continue }
                    if waiter.mode == mode { ranks[waiter.reference] = min(rank, limit) }
                    if waiter.mode.strength > mode.strength { limit = min(rank, limit) }
                }
            }
        }
        return ranks
    }

    // MARK: - Holders

    /// Returns the holders that are in a majority of several lists, in the order of their grants.
    package static func holders(_ lists: [[Holder]], needed: Int) -> [Holder] {
        var groups: [String: [Holder]] = [:]
        for holder in lists.joined() { groups[holder.reference ?? "foreign", default: []].append(holder) }
        let merged = groups.values.filter { $0.count >= needed }.map { Self.merge($0, needed: needed) }
        return merged.sorted { ($0.heldFor ?? .zero, $1.reference ?? "") > ($1.heldFor ?? .zero, $0.reference ?? "") }
    }

    private static func merge(_ holders: [Holder], needed: Int) -> Holder {
        var result = holders[0]
        for holder in holders.dropFirst() {
            if holder.heldFor ?? .zero > result.heldFor ?? .zero { result.heldFor = holder.heldFor }
            if holder.mode != .exclusive { result.mode = holder.mode }
        }
        // An upgrade is complete once a majority has it, although a late server may not.
        if holders.count(where: { $0.mode == .exclusive }) >= needed { result.mode = .exclusive }
        // A majority knows the token. A higher one of a late server was never returned to a caller.
        let tokens = holders.compactMap(\.fencingToken).sorted(by: >)
        result.fencingToken = tokens.isEmpty ? nil : tokens[min(needed, tokens.count) - 1]
        result.isAccepting = holders.count(where: \.isAccepting) > holders.count - needed
        // The lease lasts as long as it does on a majority; one without an end never expires.
        let ends = holders.map { $0.remaining ?? .seconds(Int64.max / 2) }.sorted(by: >)
        let end = ends[min(needed, ends.count) - 1]
        result.remaining = end >= .seconds(Int64.max / 2) ? nil : end
        return result
    }
}

extension LockMode {
    /// The order of the modes that a majority grants: shared, update, exclusive.
    fileprivate var strength: Int { self == .exclusive ? 2 : self == .update ? 1 : 0 }
}
