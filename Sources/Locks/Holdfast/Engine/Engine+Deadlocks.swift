// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension Engine {
    /// Checks whether a waiting request has to give up in order to end a deadlock.
    ///
    /// Makes one call to the store, and a second one to confirm a deadlock before it is reported.
    ///
    /// - Parameters:
    ///   - suspect: The request.
    ///   - watch: The schedule of its checks, which is advanced to the next one.
    /// - Returns: The deadlock that the request has to end by giving up, or `nil` to continue waiting.
    func findDeadlock(of suspect: Suspect, watch: inout DeadlockWatch) async -> Deadlock? {
        watch.begin(suspect, of: self)
        // If the store does not answer, the next check can still find the deadlock.
        guard let graph = try? await self.graph(for: suspect) else { return nil }
        let isOld = watch.sees(graph.deadlock(of: suspect.reference, ignoringAges: true), in: self)
        guard let first = Self.deadlock(of: suspect, in: graph, ignoringAges: isOld),
            let again = try? await self.graph(for: suspect),
            first.isConfirmed(by: Self.deadlock(of: suspect, in: again, ignoringAges: isOld))
        else { return nil }
        switch self.configuration.deadlocks {
        case .off: return nil
        case .report:
            if watch.report(first) { self.warn(.deadlock(first)) }
            return nil
        case .detect:
            guard watch.claim(first, in: self) else { return nil }
            self.warn(.deadlock(first))
            return first
        }
    }

    /// Returns the deadlock in which the given request has to give up, if there is one in the graph.
    private static func deadlock(
        of suspect: Suspect,
        in graph: WaitForGraph,
        ignoringAges: Bool
    ) -> Deadlock? {
        guard let found = graph.deadlock(of: suspect.reference, ignoringAges: ignoringAges) else { return nil }
        return found.victim.waiter.reference == suspect.reference ? found : nil
    }

    /// The largest number of steps from one store to another in a check.
    ///
    /// Longer chains do not occur in practice.
    private static let maximumCrossings = 16

    /// Reads the wait-for graph of a request from this store, and from other stores that services of this process use.
    private func graph(for suspect: Suspect) async throws -> WaitForGraph {
        var stores: [ObjectIdentifier: [ResourceStatus]] = [:]
        var asked: [ObjectIdentifier: Set<OwnerID>] = [:]
        var next = [(engine: self, owner: suspect.owner, resource: suspect.resource)]
        var crossings = 0
        while let (engine, owner, resource) = next.popLast(), crossings <= Self.maximumCrossings {
            crossings += 1
            let key = engine.storeIdentity
            guard asked[key, default: []].insert(owner).inserted else { continue }
            let found = try await engine.store.waits(of: owner, for: resource)
            stores[key, default: []] += found
            let owners = found.flatMap { $0.holders.compactMap(\.owner) + $0.waiters.compactMap(\.owner) }
            for owner in Set(owners) {
                for wait in WaitRegistry.shared.waits(of: owner, outside: engine) {
                    next.append((wait.engine, owner, wait.resource))
                }
            }
        }
        return WaitForGraph(stores: Array(stores.values))
    }

    /// The error of the request that ends a deadlock.
    func error(for deadlock: Deadlock, waitingFor resource: Resource) -> LockError {
        LockError(
            .deadlock,
            "deadlock, waiting for '\(resource)' would never end: \(deadlock)",
            blockers: deadlock.cycle[0].grant.map { [$0] } ?? [],
            deadlock: deadlock
        )
    }
}
