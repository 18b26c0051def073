// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// A holder that others wait for, and that does not wait itself.
package struct Blocker: Sendable, Hashable {
    /// The resource that it holds.
    package let resource: Resource
    /// The holder.
    package let holder: Holder
    /// The number of requests that wait for the resource, or for a lock whose holder waits for it.
    package let blocked: Int
    /// How long the first of these requests has been waiting, if the store knows it.
    package let longestWait: Duration?
    /// Whether the holder waits in a cycle, so that it will not release the resource by itself.
    package let isDeadlocked: Bool
}

/// What one read of all locks shows: totals, deadlocks, and who blocks most others.
package struct LockOverview: Sendable {
    /// The resources that are not free, by name.
    package let resources: [ResourceStatus]
    /// The number of holders.
    package let holders: Int
    /// The number of waiting requests.
    package let waiters: Int
    /// The longest time that a request has been waiting, if the store knows it.
    package let oldestWait: Duration?
    /// The deadlocks.
    package let deadlocks: [Deadlock]
    /// The holders that others wait for and that do not wait themselves, and the members of deadlocks; those with the
    /// most requests behind them first.
    package let blockers: [Blocker]

    /// The same resources, by name.
    package let statuses: [Resource: ResourceStatus]
    /// The indices in ``resources`` of the requests that wait while they keep a grant, by the reference of the grant.
    private let waitsByGrant: [String: [Int]]

    /// Summarizes a read.
    ///
    /// - Parameter resources: The states of resources. If a resource appears twice, the last state is used.
    package init(_ resources: [ResourceStatus]) {
        let statuses = Dictionary(resources.lazy.map { ($0.resource, $0) }) { $1 }.filter { !$0.value.isFree }
        let resources = statuses.values.sorted { $0.resource < $1.resource }
        var waitsByGrant: [String: [Int]] = [:]
        for (index, status) in resources.enumerated() {
            for waiter in status.waiters {
                for reference in waiter.holding { waitsByGrant[reference, default: []].append(index) }
            }
        }
        self.resources = resources
        self.statuses = statuses
        self.waitsByGrant = waitsByGrant
        self.holders = resources.reduce(0) { $0 + $1.holders.count }
        self.waiters = resources.reduce(0) { $0 + $1.waiterCount }
        self.oldestWait = resources.lazy.flatMap(\.waiters).compactMap(\.waitingFor).max()
        // A deadlock needs requests that keep grants while they wait.
        self.deadlocks = waitsByGrant.isEmpty ? [] : WaitForGraph(resources).deadlocks
        self.blockers = Self.blockers(among: resources, waitsByGrant: waitsByGrant, deadlocks: self.deadlocks)
    }

    private static func blockers(
        among resources: [ResourceStatus],
        waitsByGrant: [String: [Int]],
        deadlocks: [Deadlock]
    ) -> [Blocker] {
        let deadlocked = Set(deadlocks.flatMap { $0.cycle.compactMap(\.grant?.reference) })
        // A request that waits for one resource can be the holder of others, whose waiters are behind it too.
        var indexByGrant: [String: Int] = [:]
        if !waitsByGrant.isEmpty {
            for (index, status) in resources.enumerated() {
                for holder in status.holders { if let grant = holder.reference { indexByGrant[grant] = index } }
            }
        }
        var blockers: [Blocker] = []
        for (index, status) in resources.enumerated() where !status.waiters.isEmpty {
            let inTheWay = status.holders.filter { holder in
                guard let grant = holder.reference else { return true }
                return waitsByGrant[grant] == nil || deadlocked.contains(grant)
            }
            guard !inTheWay.isEmpty else { continue }
            var (blocked, longest): (Int, Duration?) = (0, nil)
            var (next, seen): ([Int], Set<Int>) = ([index], [index])
            while let index = next.popLast() {
                blocked += resources[index].waiterCount
                for waiter in resources[index].waiters {
                    longest = [longest, waiter.waitingFor].compactMap(\.self).max()
                    next += waiter.holding.compactMap { indexByGrant[$0] }.filter { seen.insert($0).inserted }
                }
            }
            blockers += inTheWay.map { holder in
                Blocker(
                    resource: status.resource,
                    holder: holder,
                    blocked: blocked,
                    longestWait: longest,
                    isDeadlocked: holder.reference.map(deadlocked.contains) ?? false
                )
            }
        }
        return blockers.sorted { ($1.blocked, $0.resource) < ($0.blocked, $1.resource) }
    }

    /// One of the ``blockers`` for each resource, in their order: a member of a deadlock, or else the oldest holder.
    package var oldestBlockers: [Blocker] {
        func rank(_ blocker: Blocker) -> (Int, Duration) {
            (blocker.isDeadlocked ? 1 : 0, blocker.holder.heldFor ?? .zero)
        }
        var chosen = Dictionary(self.blockers.map { ($0.resource, $0) }) { rank($0) >= rank($1) ? $0 : $1 }
        return self.blockers.compactMap { chosen.removeValue(forKey: $0.resource) }
    }

    /// A resource and those that its holders wait for, directly or through others.
    package func chain(from resource: Resource) -> [ResourceStatus] {
        guard let first = self.statuses[resource] else { return [] }
        var (found, next, seen): ([ResourceStatus], [ResourceStatus], Set<Resource>) = ([], [first], [resource])
        while let status = next.popLast() {
            found.append(status)
            for grant in status.holders.compactMap(\.reference) {
                next += (self.waitsByGrant[grant] ?? []).map { self.resources[$0] }.filter {
                    seen.insert($0.resource).inserted
                }
            }
        }
        return found
    }
}
