// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastSystem

/// Keeps claims as entries of any tier, in a namespace of their own.
///
/// A claim is an entry whose TTL is the lease. It is taken by a conditional write, whose version is the fencing token, and
/// is empty after its end. An outcome is a second entry, so that the next claim does not hide it from the waiters.
package struct ClaimRecords: TierClaimStore {
    /// The entry of a claim as it was read.
    private struct Entry {
        let key: String
        var version: UInt64 = 0
        var record: Claimant.Record?
    }

    /// The namespace, which no cache can have.
    package static let namespace = "holdfast:locks"
    /// The shortest TTL of an entry, because some servers count whole seconds.
    ///
    /// An ended claim stays this long, so that a renewal that is still in flight cannot bring it back.
    private static let minimumTTL: Duration = .seconds(2)
    /// A write is refused when another one was faster, and also when the server has evicted what was read.
    private static let attempts = 2

    package let tier: any CacheTier
    package let clock: CacheClock

    package init(tier: any CacheTier, clock: CacheClock) {
        self.tier = tier
        self.clock = clock
    }

    package var endOfClaim: ClaimSignal { .none }

    package func claim(_ requests: [ClaimRequest], for claimant: Claimant) async throws -> [ClaimReply] {
        var replies = requests.map { _ in ClaimReply.held(by: nil) }
        // A claim is usually new, which saves the first read.
        var entries = requests.map { Entry(key: $0.key) }
        var open = Array(requests.indices)
        for attempt in 0...Self.attempts where !open.isEmpty {
            if attempt > 0 {
                let found = try await self.read(open.map { requests[$0].key }, in: claimant.namespace)
                for (index, entry) in zip(open, found) {
                    entries[index] = entry
                    replies[index] = .held(by: entry.record?.id.reference)
                }
                open.removeAll { entries[$0].record?.id ?? claimant.id != claimant.id }
            }
            let writes = try open.map { try self.holding(entries[$0], for: claimant) }
            open = zip(open, try await self.send(writes)).compactMap { index, reply in
                guard case .written(let written) = reply else { return index }
                let token = FencingToken(rawValue: entries[index].record?.token ?? written)
                replies[index] = .granted(token, version: self.version(of: requests[index], wasUnused: attempt == 0))
                return nil
            }
        }
        return replies
    }

    /// Nobody has loaded a key since a recent read if its claim had no entry, not even an ended one.
    private func version(of request: ClaimRequest, wasUnused: Bool) -> UInt64? {
        wasUnused && self.clock.now < request.readAt.after(Self.minimumTTL - .seconds(1)) ? request.seen : nil
    }

    package func renew(_ keys: [String], for claimant: Claimant) async throws {
        let own = try await self.read(keys, in: claimant.namespace).filter { $0.record?.id == claimant.id }
        _ = try await self.send(own.map { try self.holding($0, for: claimant) })
    }

    package func end(_ keys: [String], for claimant: Claimant, with outcome: ClaimOutcome) async throws -> [String] {
        var open = keys
        for attempt in 0..<Self.attempts where !open.isEmpty {
            let own = try await self.read(open, in: claimant.namespace).filter { $0.record?.id == claimant.id }
            if attempt == 0 { try? await self.record(outcome, of: own.map(\.key), in: claimant.namespace) }
            let replies = try await self.send(own.map { self.emptying($0, in: claimant.namespace) })
            open = zip(own, replies).compactMap { if case .refused = $1 { $0.key } else { nil } }
        }
        return []
    }

    package func write(_ writes: [TierWrite], in namespace: String) async throws -> [ClaimedWriteReply] {
        try await self.tier.write(withoutTokens: writes, in: namespace)
    }

    /// Lists the claims of all caches for an operator.
    package func claimedKeys() async throws -> [ClaimedKey] {
        var claimed: [ClaimedKey] = []
        var cursor: String?
        repeat {
            let page = try await self.tier.keys(in: Self.namespace, prefix: Resource.loadPrefix, after: cursor)
            for names in page.keys.batches {
                for (name, entry) in zip(names, try await self.read(named: names, for: .inspection)) {
                    guard let holder = Self.record(in: entry)?.holder(remaining: nil) else { continue }
                    claimed.append(ClaimedKey(as: try Resource(name), by: holder))
                }
            }
            cursor = page.next
        } while cursor != nil
        return claimed
    }

    package func holders(of keys: [String], in namespace: String, isWaiting: Bool) async throws -> [Holder?] {
        try await self.read(keys, in: namespace, for: .inspection).map { $0.record?.holder(remaining: nil) }
    }

    // MARK: - Outcomes

    /// Writes an outcome if waiters need it; do so before the claims end.
    package func record(_ outcome: ClaimOutcome, of keys: [String], in namespace: String) async throws {
        guard outcome.dismissesWaiters else { return }
        let writes = keys.map { key in
            TierWrite(
                key: Self.outcomeName(of: key, in: namespace),
                payload: Array(outcome.rawValue.utf8),
                timeToLive: ClaimOutcome.timeToLive,
                condition: .version(0)
            )
        }
        let replacements = zip(writes, try await self.send(writes)).compactMap { write, reply -> TierWrite? in
            guard case .refused(let version) = reply else { return nil }
            var write = write
            write.condition = .version(version)
            return write
        }
        _ = try await self.send(replacements)
    }

    package func outcomes(of keys: [String], in namespace: String, within time: Duration) async throws
        -> [ClaimOutcome?]
    {
        let start = self.clock.now
        let names = keys.map { Self.outcomeName(of: $0, in: namespace) }
        let entries = try await self.tier.read(names, in: Self.namespace, for: .inspection).entries
        let oldest = time + .nanoseconds(self.clock.now - start) + self.tier.timeUncertainty
        return entries.map {
            $0.age <= oldest ? ClaimOutcome(rawValue: String(decoding: $0.payload ?? [], as: UTF8.self)) : nil
        }
    }

    private static func outcomeName(of key: String, in namespace: String) -> String {
        "outcome/" + Resource(loadOf: key, in: namespace).name
    }

    // MARK: - Entries

    private func read(_ keys: [String], in namespace: String, for purpose: TierReadPurpose = .lookup) async throws
        -> [Entry]
    {
        let names = keys.map { Resource(loadOf: $0, in: namespace).name }
        return zip(keys, try await self.read(named: names, for: purpose)).map { key, entry in
            Entry(key: key, version: entry.version, record: Self.record(in: entry))
        }
    }

    private func read(named names: [String], for purpose: TierReadPurpose) async throws -> [TierEntry] {
        try await self.tier.read(names, in: Self.namespace, for: purpose).entries
    }

    private static func record(in entry: TierEntry) -> Claimant.Record? {
        var record = Claimant.Record.decode(entry.payload ?? [])
        // Before the first renewal, the token is the version of the entry.
        if record?.token == nil { record?.token = entry.version }
        return record
    }

    private func holding(_ entry: Entry, for claimant: Claimant) throws -> TierWrite {
        var write = self.emptying(entry, in: claimant.namespace)
        write.payload = try entry.record.map(JSONCacheCodec<Claimant.Record>().encode) ?? Array(claimant.json.utf8)
        write.timeToLive = max(claimant.lease, Self.minimumTTL)
        return write
    }

    private func emptying(_ entry: Entry, in namespace: String) -> TierWrite {
        let name = Resource(loadOf: entry.key, in: namespace).name
        return TierWrite(key: name, payload: [], timeToLive: Self.minimumTTL, condition: .version(entry.version))
    }

    private func send(_ writes: [TierWrite]) async throws -> [TierWriteReply] {
        writes.isEmpty ? [] : try await self.tier.write(writes.map(\.expendable), in: Self.namespace)
    }
}
