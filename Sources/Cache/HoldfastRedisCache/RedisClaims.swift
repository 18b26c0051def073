// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedisClient
import HoldfastSystem
import HoldfastTiers

/// The claims of loads beside their entries: the read of a key takes one, and the write of its value ends it.
///
/// One script serves a batch of keys, and in a cluster one key. `claim.lua` describes the format.
struct RedisClaims: TierClaimStore {
    /// The reply of `read-or-claim.lua`.
    struct Reading {
        /// The server's clock, in µs.
        let time: UInt64
        let generations: RedisReply
        var values: [RedisReply] = []
        /// Whether no value was so large that the entries have to be read again.
        var hasWholeValues = true
        fileprivate var claims: [RedisReply] = []

        /// Returns who has the claims of the keys that were read.
        func replies(for keys: [String]) -> [String: ClaimReply] {
            var replies: [String: ClaimReply] = [:]
            for (key, claim) in zip(keys, self.claims) { replies[key] = RedisClaims.reply(claim, version: nil) }
            return replies
        }
    }

    /// The most bytes of a value that pass through a script, which copies them twice.
    private static let longestValue = 256 << 10

    let tier: RedisCacheTier

    var endOfClaim: ClaimSignal { .messageOfHolder }

    var isClaimedByReads: Bool { true }

    /// Reads entries, and claims the keys that have none; outside a cluster, it reads the generations too.
    ///
    /// - Parameters:
    ///   - keys: The keys; one in a cluster.
    ///   - claimant: Who gets the claims.
    /// - Returns: The reading; `nil` while the slot of the key migrates.
    /// - Throws: `LockError`.
    func read(_ keys: [String], for claimant: Claimant) async throws(LockError) -> Reading? {
        let length = min(Self.longestValue, RedisCacheTier.maximumPayload / max(1, keys.count))
        var reading = try await self.readOrClaim(keys, for: claimant, length: length, insists: false)
        for case .string(let bytes) in reading?.values ?? [] where bytes.count == length {
            reading?.hasWholeValues = false
        }
        return reading
    }

    func claim(_ requests: [ClaimRequest], for claimant: Claimant) async throws -> [ClaimReply] {
        try await self.inScripts(requests, in: claimant.namespace, keyedBy: \.key, failure: ClaimReply.unknown) {
            requests throws(LockError) in
            let keys = requests.map(\.key)
            guard
                let reading = try await self.readOrClaim(
                    keys,
                    for: claimant,
                    length: CacheRecord.longestHead,
                    insists: true
                )
            else { return [.unknown(CacheError(.tierUnavailable, "the slot of the key moves to another node"))] }
            return requests.indices.map { index in
                var version: UInt64?
                if case .string(let head) = reading.values[index], CacheRecord(head)?.version == requests[index].seen {
                    version = requests[index].seen
                }
                return Self.reply(reading.claims[index], version: version) ?? .held(by: nil)
            }
        }
    }

    /// Passes all items to one script, or in a cluster each to its own, and returns the replies in order.
    ///
    /// With `failure`, that makes the reply for an item whose master is down.
    private func inScripts<Item: Sendable, Reply: Sendable>(
        _ items: [Item],
        in namespace: String,
        keyedBy key: @escaping @Sendable (Item) -> String,
        failure: (@Sendable (CacheError) -> Reply)? = nil,
        run: @escaping @Sendable ([Item]) async throws(LockError) -> [Reply]
    ) async throws -> [Reply] {
        guard !items.isEmpty else { return [] }
        let batches = self.tier.isCluster ? items.map { [$0] } : [items]
        let names = self.tier.keys(namespace)
        return try await withCacheErrors(prefix: self.tier.prefix) { () async throws(LockError) in
            try await self.tier.client.atOnce(batches) { batch throws(LockError) in
                do throws(LockError) {
                    return try await self.tier.onMaster(of: key(batch[0]), in: names) { () async throws(LockError) in
                        try await run(batch)
                    }
                } catch {
                    guard let failure, let outage = error.outageOfMaster else { throw error }
                    return [failure(outage)]
                }
            }
            .flatMap(\.self)
        }
    }

    /// Runs `read-or-claim.lua`; `nil` while the slot migrates, because no node runs a script that names a missing key.
    private func readOrClaim(_ keys: [String], for claimant: Claimant, length: Int, insists: Bool)
        async throws(LockError) -> Reading?
    {
        let names = self.tier.keys(claimant.namespace)
        let minimum = self.tier.losses.minimum(in: claimant.namespace)
        let isCluster = self.tier.isCluster
        let generations = insists || isCluster ? [] : [names.generations]
        let destination: RedisClient.Destination =
            isCluster ? .severalKeys(in: RedisSlot(of: names.entry(keys[0]))) : .any
        let answer: RedisClient.Answer
        do throws(LockError) {
            answer = try await self.tier.client.send(to: destination) { encoder, isKnown in
                let count = 2 * keys.count + generations.count
                CacheScripts.readOrClaim.begin(&encoder, keys: count, arguments: 6, isKnown: isKnown)
                for key in keys {
                    encoder.part(names.start, then: key)
                    encoder.part(names.claim(key))
                }
                for key in generations { encoder.part(key) }
                encoder.part(Int64(length - 1))
                encoder.part(claimant.reservation.millisecondsRoundedUp)
                encoder.part(Int64(clamping: minimum))
                encoder.part(claimant.json)
                encoder.part(claimant.lease.millisecondsRoundedUp)
                encoder.part(insists ? 1 : 0)
            }
        } catch {
            guard isCluster, (error.underlying as? RedisErrorLine)?.isMigrating == true else { throw error }
            return nil
        }
        guard let parts = answer.reply.elements, parts.count == 2 + 2 * keys.count, let time = parts[0].version else {
            throw CacheFailure.unreadable
        }
        var reading = Reading(time: time, generations: parts[1])
        for index in stride(from: 2, to: parts.count, by: 2) {
            reading.values.append(parts[index])
            reading.claims.append(parts[index + 1])
        }
        return reading
    }

    private static func reply(_ claim: RedisReply, version: UInt64?) -> ClaimReply? {
        if case .string(let holder) = claim { return .held(by: Claimant.Record.decode(holder)?.id.reference) }
        return claim.version.map { .granted(FencingToken(rawValue: $0), version: version) }
    }

    func renew(_ keys: [String], for claimant: Claimant) async throws {
        let arguments = ["renew", String(claimant.lease.millisecondsRoundedUp), claimant.json]
        _ = try await self.run(arguments, for: keys, in: claimant.namespace)
    }

    func write(_ writes: [TierWrite], in namespace: String) async throws -> [ClaimedWriteReply] {
        try await self.tier.write(writes, in: namespace, endsClaims: true)
    }

    func end(_ keys: [String], for claimant: Claimant, with outcome: ClaimOutcome) async throws -> [String] {
        // The write of an entry has ended its claim.
        guard outcome != .stored else { return [] }
        let ttl = String(ClaimOutcome.timeToLive.millisecondsRoundedUp)
        let arguments = ["end", ttl, claimant.json, outcome.dismissesWaiters ? outcome.rawValue : ""]
        let replies = try await self.run(arguments, for: keys, in: claimant.namespace) { names, key in
            [names.claim(key), outcome.dismissesWaiters ? names.outcome(key) : names.claim(key)]
        }
        return zip(keys, replies).compactMap { key, reply in reply == .integer(1) ? key : nil }
    }

    func claimedKeys() async throws -> [ClaimedKey] {
        let isCluster = self.tier.isCluster
        if !isCluster, await !self.tier.client.hasAllKeys() { return [] }
        var claimed: [ClaimedKey] = []
        var cursor: String?
        repeat {
            let page = try await self.tier.scan(for: CacheKeys.globOfClaims(prefix: self.tier.prefix), after: cursor)
            let found = page.keys.compactMap {
                CacheKeys.claim(in: $0, prefix: self.tier.prefix, isInCluster: isCluster)
            }
            for (namespace, claims) in Dictionary(grouping: found, by: \.namespace) {
                let keys = claims.map(\.key)
                for case (let key, let holder?) in zip(
                    keys,
                    try await self.holders(of: keys, in: namespace, isWaiting: false)
                ) {
                    claimed.append(ClaimedKey(as: Resource(loadOf: key, in: namespace), by: holder))
                }
            }
            cursor = page.next
        } while cursor != nil
        return claimed
    }

    func holders(of keys: [String], in namespace: String, isWaiting: Bool) async throws -> [Holder?] {
        try await self.run([isWaiting ? "await" : "status", "0"], for: keys, in: namespace).map { reply in
            guard let parts = reply.elements, parts.count == 3, case .string(let json) = parts[0] else { return nil }
            var record = Claimant.Record.decode(json)
            record?.token = parts[1].version
            return record?.holder(remaining: parts[2].number.map { .milliseconds($0) })
        }
    }

    func outcomes(of keys: [String], in namespace: String, within time: Duration) async throws -> [ClaimOutcome?] {
        let arguments = ["outcome", String(time.millisecondsRoundedUp)]
        let replies = try await self.run(arguments, for: keys, in: namespace) { [$0.outcome($1), $0.outcome($1)] }
        return replies.map { $0.text.flatMap(ClaimOutcome.init) }
    }

    /// Runs `claims.lua`, with only the keys that it needs, so that it also runs while their slot migrates.
    private func run(
        _ arguments: [String],
        for keys: [String],
        in namespace: String,
        naming pair: @escaping @Sendable (CacheKeys, String) -> [String] = { [$0.claim($1), $0.claim($1)] }
    ) async throws -> [RedisReply] {
        let names = self.tier.keys(namespace)
        return try await self.inScripts(keys, in: namespace, keyedBy: \.self) { keys throws(LockError) in
            let pairs = keys.flatMap { pair(names, $0) }
            let reply = try await self.tier.client.run(CacheScripts.claims, keys: pairs, arguments: arguments)
            guard let replies = reply.elements, replies.count == keys.count else { throw CacheFailure.unreadable }
            return replies
        }
    }
}
