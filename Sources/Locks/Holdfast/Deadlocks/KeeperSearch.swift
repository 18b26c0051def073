// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Finds the requests deep in a local queue that can be part of a deadlock: those whose locks another request wants.
///
/// It is needed if a cycle passes through such queues in two processes, because no reading then leads to either request.
struct KeeperSearch {
    /// The pauses that keep the load of the store low, however many requests wait.
    private static let pauseBetweenLocks: Duration = .milliseconds(5)
    private static let pauseBetweenSearches = DeadlockPolicy.maximumPause

    let engine: Engine

    /// Searches whenever a lane asks for it, until the task is cancelled.
    func run() async throws {
        while await !self.engine.keeperEvent.wait().contains(.cancelled) {
            for lease in self.unseenLeases where lease.isHeld {
                guard self.engine.state.withLock({ !$0.localQueue.unrepresented.isEmpty }) else { break }
                let waiters = (try? await self.engine.store.status(of: lease.key.resource).waiters) ?? []
                if waiters.contains(where: { !$0.holding.isEmpty }) {
                    self.engine.admitKeepers(of: [lease.key.id.reference])
                }
                try await self.pause(for: Self.pauseBetweenLocks)
            }
            try await self.pause(for: Self.pauseBetweenSearches)
        }
    }

    /// The locks that only requests outside the store keep.
    private var unseenLeases: [LeaseCore] {
        let (leases, kept, watches) = self.engine.state.withLock { ($0.leases, $0.keptGrants, $0.watches) }
        let unseen = Set(kept.keys).subtracting(watches.values.flatMap(\.suspect.holding))
        return leases.values.filter { unseen.contains($0.key.id.reference) }.sorted {
            $0.key.resource < $1.key.resource
        }
    }

    private func pause(for duration: Duration) async throws {
        try await self.engine.clock.sleep(until: self.engine.now.advanced(by: duration).clockInstant, tolerance: nil)
    }
}
