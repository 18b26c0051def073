// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Which loads wait for which others, to detect a cycle.
///
/// Contains only loads whose loaders read caches themselves.
final class LoadGraph: Sendable {
    /// One for all services, because a loader may read the caches of another one.
    static let shared = LoadGraph()

    private let edges = Mutex<[LoadID: [LoadID: Int]]>([:])

    /// Records that a load waits for another one, unless that would close a cycle.
    ///
    /// - Parameters:
    ///   - waiting: The load that waits.
    ///   - other: The load that it waits for.
    /// - Returns: Whether it may wait; if not, nothing was recorded.
    func begin(_ waiting: LoadID, for other: LoadID) -> Bool {
        self.edges.withLock { edges in
            var seen: Set<LoadID> = []
            var left = [other]
            while let load = left.popLast() {
                if load == waiting { return false }
                guard seen.insert(load).inserted else { continue }
                left += edges[load, default: [:]].keys
            }
            edges[waiting, default: [:]][other, default: 0] += 1
            return true
        }
    }

    /// Records that a load waits no more.
    func end(_ waiting: LoadID, for other: LoadID) {
        self.edges.withLock { edges in
            guard let count = edges[waiting]?[other] else { return }
            edges[waiting]?[other] = count > 1 ? count - 1 : nil
            if edges[waiting]?.isEmpty ?? false { edges[waiting] = nil }
        }
    }
}
