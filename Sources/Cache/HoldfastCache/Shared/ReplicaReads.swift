// SPDX-License-Identifier: Apache-2.0

import Holdfast
import Synchronization

/// When keys were last changed, so that no replica is read that may lack the change.
///
/// Keys share a fixed number of slots, so a time can be too late but never too early. Nothing is recorded before the
/// first question, whose time stands for all earlier changes.
package final class RecentChanges: Sendable {
    private struct Times {
        var all = ContinuousClock.now
        var slots = Array(repeating: ContinuousClock.now, count: RecentChanges.slots)
    }

    private static let slots = 1024

    private let times = Mutex<Times?>(nil)

    /// Creates an empty record.
    package init() {}

    /// Records that a key has changed by now.
    package func note(_ key: String) { self.times.withLock { $0?.slots[Self.slot(of: key)] = .now } }

    /// Records that any key may have changed by now.
    package func noteAll() { self.times.withLock { $0?.all = .now } }

    /// Records a message of another process.
    ///
    /// Call it before memory changes: a read either knows of the change, or has its value removed from memory.
    func note(_ change: BusMessage.Change) {
        switch change {
        case .changed(let key, _), .expired(let key, _), .refreshed(let key, _): self.note(key)
        // The generations of tags are read on the master.
        case .invalidated(.tag, _): break
        case .invalidated, .unknown: self.noteAll()
        }
    }

    /// Returns a time after which none of some keys is known to have changed.
    package func last(of keys: [String]) -> ContinuousClock.Instant {
        self.times.withLock { known in
            let times = known ?? Times()
            known = times
            return keys.reduce(times.all) { max($0, times.slots[Self.slot(of: $1)]) }
        }
    }

    private static func slot(of key: String) -> Int { key.hashValue & (Self.slots - 1) }
}

extension TierClient {
    /// Takes the fresh entries of keys from replicas, and reads all others on the master.
    ///
    /// - Returns: An entry for each key, in order; `nil` if no replica may be read.
    func lookUpOnReplicas(_ names: [String], for purpose: TierReadPurpose, by budget: TimeoutBudget?) async throws
        -> [Lookup]?
    {
        // A process that gets no messages does not know what a replica must have.
        guard let tier = self.tier.traits.replicas, self.bus?.isListening != false else { return nil }
        // Read before the time of the last change, because a pending removal may end in between.
        var context = self.beginRead(for: purpose, by: budget)
        context.isFinal = false
        guard
            let read = tier.replicaRead(
                of: names,
                in: self.namespace,
                withChangesUpTo: self.remoteChanges.last(of: names)
            )
        else { return nil }
        let span = self.begin(.tier, of: names)
        let answer = await self.meter.measure(.tierRead, body: read)
        span?.end()
        guard let reading = answer else { return nil }
        var lookups = try await self.lookups(of: names, in: reading, context: context)
        let misses = lookups.indices.filter { index in
            guard case .found(let value) = lookups[index] else { return true }
            // An entry that depends on any tag needs the current generation of the master.
            return value.freshness != .fresh || value.metadata.tags.contains(CacheLimits.anyTag)
        }
        guard !misses.isEmpty else { return lookups }
        for (index, lookup) in zip(misses, await self.lookUp(misses.map { names[$0] }, for: purpose, by: budget)) {
            lookups[index] = lookup
        }
        return lookups
    }
}
