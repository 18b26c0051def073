// SPDX-License-Identifier: Apache-2.0

/// The wait-for graph over any number of resources.
///
/// The type is a pure value without side effects. The nodes are waiting requests. A request waits for each holder that
/// is incompatible with its mode, and for each fair request before it in the queue. A request for a semaphore permit
/// needs only one of several holders to leave. A holder can block others forever only if requests wait while they keep
/// its grant (``Waiter/holding``). Other work of the same owner can still finish and release the grant.
///
/// The graph is reduced step by step: requests that can proceed once others have proceeded are removed. The requests
/// that remain are deadlocked or wait for a deadlock. This is the reduction of a general resource graph (Holt, "Some
/// Deadlock Properties of Computer Systems", ACM Computing Surveys 4(3), 1972).
public struct WaitForGraph: Sendable {
    /// A waiting request.
    public struct Node: Sendable, Hashable {
        /// The resource that it waits for.
        public let resource: Resource
        /// The request.
        public let waiter: Waiter
    }

    /// A waiting request and another one that it waits for.
    public struct Edge: Sendable, Hashable {
        /// The waiting request.
        public let from: Node
        /// The request that it waits for.
        public let to: Node
        /// The blocking grant, which ``to`` keeps; `nil` when ``to`` is before ``from`` in the same queue.
        public let grant: Holder?
    }

    /// The waiting requests, ordered by resource name and position in the queue.
    public let nodes: [Node]
    private let needs: [WaitNeed]
    private let stuck: [Bool]

    /// Creates the graph from the states of resources.
    ///
    /// - Parameter resources: The states, read at the same time. If a resource appears twice, the last state is used.
    package init(_ resources: [ResourceStatus]) { self.init(stores: [resources]) }

    /// Creates the graph from the states of resources in several stores.
    ///
    /// The same name in two stores means two different locks.
    ///
    /// - Parameter stores: The resources of each store.
    package init(stores: [[ResourceStatus]]) {
        var statuses: [ResourceStatus] = []
        for resources in stores {
            var byName: [Resource: ResourceStatus] = [:]
            for resource in resources { byName[resource.resource] = resource }
            statuses += byName.values.sorted { $0.resource < $1.resource }
        }
        var nodes: [Node] = []
        var holdingWaiters: [String: [Int]] = [:]
        var firsts: [Int] = []
        for status in statuses {
            firsts.append(nodes.count)
            for waiter in status.waiters {
                for reference in waiter.holding { holdingWaiters[reference, default: []].append(nodes.count) }
                nodes.append(Node(resource: status.resource, waiter: waiter))
            }
        }
        var needs: [WaitNeed] = []
        for (status, first) in zip(statuses, firsts) {
            for index in status.waiters.indices {
                needs.append(WaitNeed(of: index, in: status, first: first, holdingWaiters: holdingWaiters))
            }
        }
        self.nodes = nodes
        self.stuck = WaitNeed.stuck(among: needs)
        self.needs = needs
    }

    /// All pairs of a waiting request and another one that it waits for.
    package var edges: [Edge] {
        self.nodes.indices.flatMap { index in
            self.needs[index].edges(among: self.needs).map { edge in
                Edge(from: self.nodes[index], to: self.nodes[edge.node], grant: edge.grant)
            }
        }
    }

    /// Returns the deadlock that a request is part of.
    ///
    /// A request that waits for a deadlock without being part of its cycle is not part of the deadlock.
    ///
    /// - Parameter reference: The reference of the request.
    /// - Returns: The deadlock, or `nil`. The result is the same for every request that is part of it.
    public func deadlock(of reference: String) -> Deadlock? { self.deadlock(of: reference, ignoringAges: false) }

    /// Returns the deadlock that a request is part of, with a choice of how the victim is selected.
    ///
    /// - Parameters:
    ///   - reference: The reference of the request.
    ///   - ignoresAges: Whether to select the request that gives up by priority and reference only. All processes
    ///     then select the same request, even if they read different waiting times from several clocks or at different
    ///     times.
    /// - Returns: The deadlock, or `nil`.
    package func deadlock(of reference: String, ignoringAges ignoresAges: Bool) -> Deadlock? {
        for start in self.nodes.indices where self.nodes[start].waiter.reference == reference {
            let members = self.component(of: start)
            if !members.isEmpty { return self.deadlock(among: members, ignoringAges: ignoresAges) }
        }
        return nil
    }

    /// All deadlocks.
    public var deadlocks: [Deadlock] { self.components.compactMap { self.deadlock(among: $0) } }

    /// Returns ``deadlock(of:ignoringAges:)`` of all requests, by their references.
    package func deadlocks(ignoringAges ignoresAges: Bool) -> [String: Deadlock] {
        var found: [String: Deadlock] = [:]
        for members in self.components {
            let deadlock = self.deadlock(among: members, ignoringAges: ignoresAges)
            for member in members { found[self.nodes[member].waiter.reference] = deadlock }
        }
        return found
    }

    // MARK: - Search

    /// Returns enough of the stuck requests that one waits for to reach all of them.
    private func successors(of node: Int) -> [Int] {
        let need = self.needs[node]
        return (need.keepers.map(\.node) + [need.predecessor(among: self.needs)].compactMap(\.self)).filter {
            self.stuck[$0]
        }
    }

    /// The members of each deadlock.
    private var components: [Set<Int>] {
        // Each cycle has a request that keeps a grant, so those who only queue behind a deadlock cost no search.
        let keepers = Set(self.nodes.indices.filter { self.stuck[$0] }.flatMap { self.needs[$0].keepers.map(\.node) })
        var seen: Set<Int> = []
        var found: [Set<Int>] = []
        for start in keepers.sorted() where !seen.contains(start) {
            let members = self.component(of: start)
            seen.formUnion(members)
            if !members.isEmpty { found.append(members) }
        }
        return found
    }

    /// Returns all nodes of the cycles through a node; empty when there is no cycle.
    private func component(of start: Int) -> Set<Int> {
        guard self.stuck[start] else { return [] }
        let forward = self.reach(from: start, next: self.successors)
        guard forward.contains(start) else { return [] }
        var back: [Int: [Int]] = [:]
        for node in forward { for next in self.successors(of: node) { back[next, default: []].append(node) } }
        return forward.intersection(self.reach(from: start) { back[$0] ?? [] })
    }

    /// Returns the nodes that a depth-first search reaches from a node.
    ///
    /// The node itself is included only if it is on a cycle.
    private func reach(from start: Int, next: (Int) -> [Int]) -> Set<Int> {
        var found: Set<Int> = []
        var stack = next(start)
        while let node = stack.popLast() {
            if found.insert(node).inserted { stack += next(node) }
        }
        return found
    }

    private func deadlock(among members: Set<Int>, ignoringAges ignoresAges: Bool = false) -> Deadlock? {
        // Only a request that keeps a grant that another member waits for can resolve the deadlock by giving up.
        let holdingWaiters = members.intersection(members.flatMap { self.needs[$0].keepers.map(\.node) })
        guard let victim = holdingWaiters.min(by: { self.givesUp($0, before: $1, ignoringAges: ignoresAges) }) else {
            return nil
        }
        return Deadlock(cycle: self.cycle(from: victim, within: members))
    }

    /// Returns whether a request gives up rather than another one.
    ///
    /// The order is by priority, then by age with the youngest first, then by reference, so that all processes agree.
    private func givesUp(_ left: Int, before right: Int, ignoringAges ignoresAges: Bool) -> Bool {
        let (left, right) = (self.nodes[left].waiter, self.nodes[right].waiter)
        if ignoresAges { return (left.priority, left.reference) < (right.priority, right.reference) }
        let (leftAge, rightAge) = (left.waitingFor ?? .zero, right.waitingFor ?? .zero)
        return (left.priority, leftAge, left.reference) < (right.priority, rightAge, right.reference)
    }

    /// Returns the shortest path from a node back to itself.
    private func cycle(from start: Int, within members: Set<Int>) -> [Edge] {
        var cameBy: [Int: (node: Int, grant: Holder?)] = [:]
        var queue = [start]
        var index = 0
        while index < queue.count, cameBy[start] == nil {
            let node = queue[index]
            index += 1
            for edge in self.needs[node].edges(among: self.needs)
            where members.contains(edge.node) && cameBy[edge.node] == nil {
                cameBy[edge.node] = (node, edge.grant)
                queue.append(edge.node)
            }
        }
        var way: [Edge] = []
        var node = start
        repeat {
            guard let step = cameBy[node] else { return [] }
            way.append(Edge(from: self.nodes[step.node], to: self.nodes[node], grant: step.grant))
            node = step.node
        } while node != start
        return way.reversed()
    }

    // MARK: - Gathering

    /// Collects the resources that an owner waits for, directly or through other owners.
    ///
    /// - Parameters:
    ///   - owner: The owner to start with.
    ///   - waits: Returns the resources that an owner waits for.
    ///   - status: Returns the state of a resource.
    /// - Returns: The resources, at most ``Limits/maximumWaitGraph``.
    /// - Throws: The errors of the closures.
    package static func reach<Failure: Error>(
        of owner: OwnerID,
        waits: (OwnerID) throws(Failure) -> [Resource],
        status: (Resource) throws(Failure) -> ResourceStatus
    ) throws(Failure) -> [ResourceStatus] {
        var found: [ResourceStatus] = []
        var owners: Set<OwnerID> = [owner]
        var resources: Set<Resource> = []
        var next = [owner]
        while let owner = next.popLast() {
            for resource in try waits(owner) where resources.insert(resource).inserted {
                guard found.count < Limits.maximumWaitGraph else { return found }
                let status = try status(resource)
                found.append(status)
                let inTheWay = status.holders.compactMap(\.owner) + status.waiters.compactMap(\.owner)
                next += inTheWay.filter { owners.insert($0).inserted }
            }
        }
        return found
    }
}
