// SPDX-License-Identifier: Apache-2.0

import Holdfast

extension TierClient {
    /// Takes the fresh entries of keys from replicas, and reads all others on the master.
    ///
    /// - Returns: An entry for each key, in order; `nil` if no replica may be read.
    func lookUpOnReplicas(_ names: [String], for purpose: TierReadPurpose, by budget: TimeoutBudget?) async throws
        -> [Finding]?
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
