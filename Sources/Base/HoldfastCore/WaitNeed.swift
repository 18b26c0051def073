// SPDX-License-Identifier: Apache-2.0

/// The conditions under which one waiting request can proceed, expressed as indices of other waiting requests.
struct WaitNeed {
    /// A blocking holder, and the waiting requests that keep its grant.
    private struct Obstacle {
        let holder: Holder
        let holdingWaiters: [Int]
    }

    /// The requests before this one in the queue that it cannot overtake.
    private let before: Range<Int>
    /// Whether the request competes for a free lock instead of keeping its position in the queue.
    private let isBarging: Bool
    /// The holders that are incompatible with the requested mode.
    private let obstacles: [Obstacle]
    /// The number of blocking holders that have to leave.
    private let goings: Int

    /// Derives the conditions from the state of the resource.
    ///
    /// - Parameters:
    ///   - index: The index of the waiter in the resource's queue.
    ///   - status: The state of the resource.
    ///   - first: The index of the resource's first waiter among all waiting requests.
    ///   - holdingWaiters: For each grant, the waiting requests that keep it.
    init(of index: Int, in status: ResourceStatus, first: Int, holdingWaiters: [String: [Int]]) {
        let waiter = status.waiters[index]
        let holders = status.holders.filter { $0.reference == nil || $0.reference != waiter.reference }
        let permits = holders.filter(\.mode.isPermit)
        let inTheWay: [Holder]
        switch waiter.mode {
        case .permit(of: let count):
            // Any permit holder can leave to make room. A lock of another mode on the same name has to be released.
            let others = holders.filter { !$0.mode.isPermit }
            inTheWay = others.isEmpty ? (permits.count < count ? [] : permits) : others
            self.goings = others.isEmpty ? max(0, permits.count - count + 1) : others.count
        case .shared, .update, .exclusive:
            inTheWay = holders.filter { !waiter.mode.isCompatible(with: [$0.mode]) }
            self.goings = inTheWay.count
        }
        self.obstacles = inTheWay.map { holder in
            Obstacle(holder: holder, holdingWaiters: holder.reference.flatMap { holdingWaiters[$0] } ?? [])
        }
        self.isBarging = waiter.fairness == .barging
        // A waiting upgrade is first in the list, and keeps barging requests out too.
        let upgrades = status.waiters[0].isUpgrade ? 1 : 0
        self.before = first..<first + (self.isBarging ? min(upgrades, index) : index)
    }

    /// The requests that keep a grant for which this one waits, each with that grant.
    var keepers: [(node: Int, grant: Holder?)] {
        self.obstacles.flatMap { obstacle in obstacle.holdingWaiters.map { (node: $0, grant: obstacle.holder) } }
    }

    /// Returns the ``keepers``, and without a grant the fair requests before this one in the queue.
    func edges(among needs: [WaitNeed]) -> [(node: Int, grant: Holder?)] {
        self.keepers + self.before.filter { !needs[$0].isBarging }.map { (node: $0, grant: nil) }
    }

    /// Returns the last fair request before this one, which proceeds only after all fair requests before it.
    func predecessor(among needs: [WaitNeed]) -> Int? { self.before.last { !needs[$0].isBarging } }

    /// Removes requests that can proceed until no more can be removed.
    ///
    /// - Parameter needs: The conditions of all waiting requests.
    /// - Returns: For each request, whether it remains.
    static func stuck(among needs: [WaitNeed]) -> [Bool] {
        var stuck = Array(repeating: true, count: needs.count)
        var isChanged = true
        while isChanged {
            isChanged = false
            for index in needs.indices where stuck[index] && needs[index].canGoOn(among: needs, stuck) {
                stuck[index] = false
                isChanged = true
            }
        }
        return stuck
    }

    private func canGoOn(among needs: [WaitNeed], _ stuck: [Bool]) -> Bool {
        if let last = self.predecessor(among: needs), stuck[last] { return false }
        return self.obstacles.count { obstacle in obstacle.holdingWaiters.allSatisfy { !stuck[$0] } } >= self.goings
    }
}

extension Waiter {
    /// Whether the request holds the lock in update mode, and waits to become exclusive.
    package var isUpgrade: Bool { self.holding.contains(self.reference) }
}
