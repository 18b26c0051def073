// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Which loaders wait for which loads, to detect a cycle.
///
/// Contains only loaders that read caches themselves.
final class LoadGraph: Sendable {
    private struct Edge {
        let load: Load
        /// The number of reads of the loader that wait for the load.
        var count = 0
    }

    /// One for all services, because a loader may read the caches of another one.
    static let shared = LoadGraph()

    /// By the identities of the loader's task and of the load.
    private let edges = Mutex<[ObjectIdentifier: [ObjectIdentifier: Edge]]>([:])

    /// Records that a loader waits for a load, unless that would close a cycle.
    ///
    /// - Returns: Whether it may wait; if not, nothing was recorded.
    func beginWait(of loader: RunningLoader, for load: Load) -> Bool {
        let waiting = ObjectIdentifier(loader.work)
        return self.edges.withLock { edges in
            var seen: Set<ObjectIdentifier> = []
            var left = [load]
            while let next = left.popLast() {
                guard let runner = next.withState({ $0.runner }).map({ ObjectIdentifier($0.work) }) else { continue }
                if runner == waiting { return false }
                if seen.insert(runner).inserted { left += edges[runner, default: [:]].values.map(\.load) }
            }
            edges[waiting, default: [:]][ObjectIdentifier(load), default: Edge(load: load)].count += 1
            return true
        }
    }

    /// Records that a loader waits for a load no more.
    func endWait(of loader: RunningLoader, for load: Load) {
        let waiting = ObjectIdentifier(loader.work)
        let awaited = ObjectIdentifier(load)
        self.edges.withLock { edges in
            edges[waiting]?[awaited]?.count -= 1
            if edges[waiting]?[awaited]?.count == 0 { edges[waiting]?[awaited] = nil }
            if edges[waiting]?.isEmpty == true { edges[waiting] = nil }
        }
    }
}
