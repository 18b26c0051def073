// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The time in which a change of the source may still commit, so that the values of its key must soon be loaded again.
///
/// A writer can die between its commit and the change of the cache, and a commit can arrive after its error. So a
/// write-through first gives the entry of its key a hold-off. Nobody waits for it, and nobody has to end it:
///
/// 1. A value with a hold-off is fresh for ``CacheConfiguration/loadLease`` at most. The next read loads what the source has,
///    and gets the old value only if the loader fails or is late.
/// 2. Whoever replaces an entry passes the rest of its hold-off on. Only the writer drops its own, after its commit.
/// 3. A removal does not read the entry. In a cache with write-through it therefore begins a whole hold-off.
///
/// Memcached knows this as the hold-off time of a delete.
package struct HoldOff: Sendable {
    /// The least that is left of a hold-off that has ended during a load, whose value is then only for those who wait.
    fileprivate static let shortest: Duration = .milliseconds(1)

    /// How many times `loadLease` a commit may arrive after the error or the death of its writer.
    static let leasesOfLateCommit = 2

    let loadLease: Duration
    /// The id of the codec of the cache.
    let codec: UInt8

    /// The length of a whole hold-off.
    var duration: Duration { self.loadLease * 4 }

    /// How often a slow writer begins its hold-off anew.
    ///
    /// Seldom, because that voids the loads in flight. What is left then covers a late commit, and the round trips and
    /// coarse clocks of tiers.
    var renewalInterval: Duration { self.loadLease * 3 / 2 }

    /// Removes keys and begins their hold-off, in one write, so that nothing can happen between the two.
    ///
    /// - Returns: The versions of the tombstones, in order.
    func remove(_ names: [String], on route: any TierRoute) async throws -> [UInt64] {
        let namespace = route.namespace
        var envelope = Envelope.tombstone(codec: self.codec)
        envelope.holdOff = self.duration.nanoseconds
        let writes = names.map { name in
            var write = TierWrite(tombstone: envelope, for: name, in: namespace, if: .always)
            write.tombstoneTTL = CacheLimits.tombstoneTTL
            return write
        }
        return try await route.send(.removal) { try await $0.write(writes, in: namespace) }.map { reply in
            guard case .written(let version) = reply else {
                throw CacheError(.tierRefused, "the tier has refused the write of a removal")
            }
            return version
        }
    }
}

extension HoldOff {
    /// The hold-off of an operator's removal, which knows nothing of the cache.
    package init(lasting duration: Duration) { self.init(loadLease: duration / 4, codec: 0) }
}

extension KeyState {
    /// The hold-off of the next entry of the key; `nil` if the key had none when it was read.
    func holdOff(at now: Int64) -> Duration? {
        self.holdOffEnd.map { max(.nanoseconds($0 - now), HoldOff.shortest) }
    }
}

extension EntryMetadata {
    /// The metadata of the same entry with a hold-off, which ends its freshness, and after a time at the latest.
    ///
    /// The time for which the entry is kept as a stale value counts from then on.
    package func holdingOff(for duration: Duration?, freshForAtMost longest: Duration) -> EntryMetadata {
        guard let duration else { return self }
        let limit = min(duration, longest).nanoseconds
        var metadata = self
        metadata.holdOff = duration.nanoseconds
        metadata.freshFor = min(self.freshFor, limit)
        metadata.revalidateFor = min(self.revalidateFor, limit)
        metadata.keptFor = min(self.keptFor, limit.after(nanoseconds: self.keptFor - self.freshFor))
        return metadata
    }
}

extension CacheCore {
    /// Makes the next read of a key load it, and keeps its value for a loader that fails or is late.
    ///
    /// It is the hold-off of a cache without a tier.
    func endFreshness(of key: BoxedKey) {
        let now = self.now
        self.access(key) { entry, table in
            entry.forgotten = table.loads.supersede(key)
            guard let present = entry.present else { return }
            var lifetime = present.record.lifetime
            lifetime.expire(at: now, from: present.record.storedAt)
            lifetime.revalidateUntil = min(lifetime.revalidateUntil, now)
            entry.edit = lifetime.keptUntil > now ? .setLifetime(lifetime) : .remove(.init(.removed, at: now))
        }
    }
}

extension TierClient {
    /// Returns the end of the hold-off of an entry that was read just now; `nil` if it has none left.
    ///
    /// - Parameters:
    ///   - entry: The entry.
    ///   - name: The name of its key.
    ///   - opened: Its envelope, if that has been decoded.
    /// - Returns: The time.
    func holdOffEnd(of entry: TierEntry, for name: String, opened: Envelope? = nil) -> Int64? {
        guard let payload = entry.payload,
            let envelope = opened ?? (try? Envelope(payload, for: name, in: self.namespace, limit: self.maximumValue)),
            envelope.holdOff > entry.age.nanoseconds
        else { return nil }
        return self.clock.now.after(nanoseconds: envelope.holdOff - entry.age.nanoseconds)
    }
}

extension Envelope {
    /// An entry that stands for a removal.
    static func tombstone(codec: UInt8) -> Envelope {
        var envelope = Envelope(codec: codec)
        envelope.isNotFound = true
        envelope.freshFor = 0
        envelope.revalidateFor = 0
        envelope.keptFor = 0
        return envelope
    }
}

extension TierWrite {
    /// The write of an entry that stands for a removal, which rejects late writes for as long as a tombstone does.
    init(tombstone: Envelope, for key: String, in namespace: String, if condition: Condition) {
        let payload = tombstone.encoded(for: key, in: namespace)
        self.init(key: key, payload: payload, timeToLive: CacheLimits.tombstoneTTL, condition: condition)
        self.purpose = .change
    }
}
