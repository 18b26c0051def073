// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// Merges the states of one resource on several servers.
///
/// The type has no side effects.
package enum StatusMerge {
    /// Merges the states of one resource.
    ///
    /// A holder must hold the lock on a majority. A request waits if it waits on any server and does not hold the lock.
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
        let held = Set(holders.compactMap(\.reference))
        var waiters: [String: Waiter] = [:]
        // A holder is in both lists if it waits to become exclusive, and where its entry in a queue was not removed.
        for waiter in statuses.flatMap(\.waiters)
        where !held.contains(waiter.reference) || waiter.holding.contains(waiter.reference) {
            let known = waiters[waiter.reference]?.waitingFor ?? .zero
            if waiters[waiter.reference] == nil || waiter.waitingFor ?? .zero > known {
                waiters[waiter.reference] = waiter
            }
        }
        let delays = statuses.map { $0.restingFor ?? .zero }.sorted(by: >)
        // While the lock delay lasts on so many servers, there is no majority for a grant.
        let blocking = count - needed
        let delay = blocking < delays.count ? delays[blocking] : .zero
        return ResourceStatus(
            resource: resource,
            holders: holders,
            waiters: waiters.values.sorted {
                ($0.waitingFor ?? .zero, $1.reference) > ($1.waitingFor ?? .zero, $0.reference)
            },
            restingFor: delay > .zero ? delay : nil
        )
    }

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
