// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
public import HoldfastTiers
import Synchronization

/// Reading and listing entries.
extension RedisCacheTier {
    /// The number of namespaces whose generations are remembered.
    private static let namespaces = 1024

    /// Reads entries and generations; see ``CacheTier/read(_:in:)``.
    ///
    /// On a single server, the generations and then the entries are read on one connection. This takes one round trip,
    /// and no generation is newer than an entry.
    ///
    /// The nodes of a cluster do not order their commands. The tier therefore reads all of them at the same time and
    /// compares the current generation with the one of the last read. If it is the same, it did not change between the
    /// reads. If it differs, or at the first read, the tier reads the entries again, which takes another round trip.
    ///
    /// A load takes another round trip to reserve a key that is about to expire, or that is missing and is not claimed by
    /// the read. The first read of a namespace takes two more to write its generations, as does one read a day and the
    /// first one after their loss.
    ///
    /// - Parameters:
    ///   - keys: The keys.
    ///   - namespace: The namespace.
    /// - Returns: An entry for each key, in order, and generations that are not newer than the entries.
    /// - Throws: `CacheError`.
    public func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try await self.read(keys, in: namespace, for: .unnamed)
    }

    /// Reads entries and generations as ``read(_:in:)`` does, and reserves the keys that a load will write.
    public func read(_ keys: [String], in namespace: String, for purpose: TierReadPurpose) async throws -> TierReading {
        try CacheLimits.check(keys, in: namespace)
        let names = self.keys(namespace)
        let entries = keys.map { names.entry($0) }
        return try await withCacheErrors(prefix: self.prefix) { () async throws(LockError) in
            var found = try await self.fetchOrClaim(keys, names: names, for: purpose)
            var claims = found.claims
            let isCache = purpose != .storage && !purpose.isLasting
            let answered =
                found.outages.isEmpty
                ? entries : entries.indices.filter { found.outages[$0] == nil }.map { entries[$0] }
            var minimum = try await self.minimum(in: namespace, for: purpose, checking: [names.generations] + answered)
            if !found.record.lasts(from: found.time) || found.record.minimum < minimum {
                // The error of a plain command names a missing permission, which that of a script does not.
                for value in found.values { _ = try Self.bytes(value) }
                let ttl = purpose.isLasting ? TierReadPurpose.longestStorage + CacheLimits.markLife : .zero
                let reply = try await self.client.run(
                    CacheScripts.epoch,
                    keys: [names.generations, names.index],
                    arguments: [
                        purpose == .inspection ? "read" : "try", String(minimum), String(ttl.millisecondsRoundedUp),
                    ]
                )
                // The generations must not be newer than the entries.
                let unchecked = found.outages
                if !keys.isEmpty { found = try await self.fetch(keys, names: names, for: purpose) }
                found.outages.merge(unchecked) { $1 }
                claims.merge(found.claims) { $1 }
                found.record = try Self.generationRecord(reply)
            }
            if isCache { self.losses.learn(minimum: found.record.minimum, in: namespace) }
            if purpose == .lastingStorage { self.restores.learn(minimum: found.record.minimum, in: namespace) }
            if isCache || purpose == .lastingStorage { minimum = max(minimum, found.record.minimum) }
            if purpose.reservation != nil { await self.locateClaims() }
            if purpose != .inspection { self.remember(found.record.marks.current, of: names, isCache: isCache) }
            let values = try await self.entries(in: found, at: entries, for: purpose, minimum: minimum)
            var reading = found.record.reading(values, minimum: minimum)
            reading.claims = claims
            reading.outages = found.outages
            return reading
        }
    }

    /// Returns the version below which a master may have lost a change of what is read.
    private func minimum(in namespace: String, for purpose: TierReadPurpose, checking keys: [String])
        async throws(LockError) -> UInt64
    {
        switch purpose {
        // These cannot be loaded again, and are better old than gone.
        case .storage, .records: 0
        case .lastingStorage: try await self.restores.minimum(in: namespace, checking: keys)
        default: try await self.losses.minimum(in: namespace, checking: keys, mayDecide: purpose != .inspection)
        }
    }

    private func remember(_ generation: UInt64, of names: CacheKeys, isCache: Bool) {
        let name = Array(names.generations.utf8)
        self.seen.withLock { seen in
            if seen.count >= Self.namespaces { seen = [:] }
            seen[name] = (generation, isCache || seen[name]?.isCache == true)
        }
    }

    /// What the servers have for a read.
    private struct Found {
        var record: GenerationRecord
        let values: ArraySlice<RedisReply>
        /// The server's clock, in µs.
        let time: UInt64
        /// Who has the claims of the keys without an entry.
        var claims: [String: ClaimReply] = [:]
        /// See ``TierReading/outages``.
        var outages: [Int: CacheError] = [:]
    }

    /// Reads as ``fetch(_:names:for:)`` does, and claims the keys without an entry if the purpose has a claimant.
    private func fetchOrClaim(_ keys: [String], names: CacheKeys, for purpose: TierReadPurpose)
        async throws(LockError) -> Found
    {
        guard let claimant = purpose.claimant, !self.isCluster,
            let reading = try await RedisClaims(tier: self).read(keys, for: claimant)
        else { return try await self.fetch(keys, names: names, for: purpose) }
        var found: Found
        if reading.hasWholeValues {
            let record = try Self.generationRecord(reading.generations)
            found = Found(record: record, values: reading.values[...], time: reading.time)
        } else {
            found = try await self.fetch(keys, names: names, for: purpose)
        }
        found.claims = reading.replies(for: keys)
        return found
    }

    private func fetch(_ keys: [String], names: CacheKeys, for purpose: TierReadPurpose) async throws(LockError)
        -> Found
    {
        let end = CacheRecord.longestHead + (purpose == .versions ? Envelope.generationEnd - 1 : Self.maximumPayload)
        guard case .one(let master) = self.connection.access.servers else {
            return try await self.fetchFromCluster(keys, upTo: end, names: names, for: purpose)
        }
        let commands = [["GET", names.generations]] + keys.map { Self.get(names.entry($0), upTo: end) } + [["TIME"]]
        let replies = try await self.client.read(on: master, commands, isConfirmed: purpose == .confirmation)
        guard replies.count == keys.count + 2 else { throw CacheFailure.unreadable }
        let time = try replies[keys.count + 1].clock()
        return Found(record: try Self.generationRecord(replies[0]), values: replies.dropFirst().dropLast(), time: time)
    }

    /// A command of a read on a cluster.
    private enum Question: Sendable {
        case time
        case generations
        case entry(String)
    }

    /// The reply to a ``Question``, and who has the claim of an entry.
    private struct Answer: Sendable {
        let reply: RedisReply
        var claim: ClaimReply?
        var outage: CacheError?
    }

    private func fetchFromCluster(_ keys: [String], upTo end: Int, names: CacheKeys, for purpose: TierReadPurpose)
        async throws(LockError) -> Found
    {
        let namespace = Array(names.generations.utf8)
        let before = self.seen.withLock { $0[namespace]?.generation }
        // Use one clock for all ages, that of the node with the generations. The clocks of a cluster agree within about
        // a second.
        let questions = [Question.time, .generations] + (before == nil ? [] : keys.map { .entry($0) })
        let answers = try await self.client.atOnce(questions) { question throws(LockError) in
            switch question {
            case .time: Answer(reply: try await self.client.run(["TIME"], on: .slot(names.slot)))
            case .generations: Answer(reply: try await self.readGenerations(at: names.generations))
            case .entry(let key): try await self.answer(for: key, upTo: end, names: names, claimant: purpose.claimant)
            }
        }
        let record = try Self.generationRecord(answers[1].reply)
        var entries = Array(answers.dropFirst(2))
        if before != record.marks.current {
            entries = try await self.client.atOnce(keys) { key throws(LockError) in
                try await self.answer(for: key, upTo: end, names: names, claimant: nil)
            }
        }
        var found = Found(record: record, values: entries.map(\.reply)[...], time: try answers[0].reply.clock())
        for (key, answer) in zip(keys, answers.dropFirst(2)) { found.claims[key] = answer.claim }
        for (index, entry) in entries.enumerated() { found.outages[index] = entry.outage }
        if let outage = found.outages.values.first, !purpose.takesPartialAnswer || found.outages.count == keys.count {
            throw LockError(.storeUnavailable, outage.message, underlying: outage)
        }
        return found
    }

    /// Reads an entry in a cluster, unless its master is down.
    private func answer(for key: String, upTo end: Int, names: CacheKeys, claimant: Claimant?) async throws(LockError)
        -> Answer
    {
        do throws(LockError) {
            return try await self.onMaster(of: key, in: names) { () async throws(LockError) in
                try await self.get(key, upTo: end, names: names, claimant: claimant)
            }
        } catch {
            guard let outage = error.outageOfMaster else { throw error }
            return Answer(reply: .null, outage: outage)
        }
    }

    /// Reads an entry in a cluster, and claims its key if there is a claimant and no entry.
    private func get(_ key: String, upTo end: Int, names: CacheKeys, claimant: Claimant?) async throws(LockError)
        -> Answer
    {
        var reading: RedisClaims.Reading?
        if let claimant { reading = try await RedisClaims(tier: self).read([key], for: claimant) }
        let claim = reading?.replies(for: [key])[key]
        if let reading, reading.hasWholeValues { return Answer(reply: reading.values[0], claim: claim) }
        return Answer(reply: try await self.get(names.entry(key), upTo: end), claim: claim)
    }

    /// Returns a command that reads an entry, limited to the maximum size of an entry.
    static func get(_ key: String, upTo end: Int = maximumPayload + CacheRecord.longestHead) -> [String] {
        ["GETRANGE", key, "0", String(end)]
    }

    private func get(_ key: String, upTo end: Int = maximumPayload + CacheRecord.longestHead) async throws(LockError)
        -> RedisReply
    {
        do throws(LockError) {
            return try await self.client.run(Self.get(key, upTo: end), on: .slot(RedisSlot(of: key)))
        } catch {
            guard (error.underlying as? RedisErrorLine)?.kind == "WRONGTYPE" else { throw error }
            return .null
        }
    }

    /// Reads a key of generations on its node.
    ///
    /// A value of another type counts as damaged, not as missing.
    private func readGenerations(at key: String) async throws(LockError) -> RedisReply {
        do throws(LockError) {
            return try await self.client.run(["GET", key], on: .slot(RedisSlot(of: key)))
        } catch {
            guard (error.underlying as? RedisErrorLine)?.kind == "WRONGTYPE" else { throw error }
            return .error("WRONGTYPE")
        }
    }

    /// Parses the generations of a namespace.
    private static func generationRecord(_ reply: RedisReply) throws(LockError) -> GenerationRecord {
        if case .null = reply { return GenerationRecord() }
        return GenerationRecord.parse(try Self.bytes(reply)) ?? .unreadable
    }

    /// Reads the generations of tags; see ``CacheTier/marks(of:in:)``.
    ///
    /// Runs one script; on a cluster, all generations are in one slot. A generation that is damaged or lost makes all
    /// entries invalid that it may have concerned.
    ///
    /// - Parameters:
    ///   - tags: The tags.
    ///   - namespace: The namespace.
    /// - Returns: The generation of each tag, in order; 0 for a tag that is known never to have been invalidated.
    /// - Throws: `CacheError`.
    public func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try CacheLimits.check(tags: tags, in: namespace)
        guard !tags.isEmpty else { return [] }
        let names = self.keys(namespace)
        let keys = [names.generations, names.index] + tags.flatMap { names.tag($0) }
        let seen = self.seen.withLock { $0[Array(names.generations.utf8)] }
        return try await withCacheErrors(prefix: self.prefix) { () async throws(LockError) in
            let reply = try await self.client.run(CacheScripts.tags, keys: keys, arguments: [seen == nil ? "0" : "1"])
            guard let replies = reply.elements, replies.count == tags.count else { throw CacheFailure.unreadable }
            // The master may have changed since the entries were read.
            let minimum = seen?.isCache == true ? try await self.losses.minimum(in: namespace, checking: [keys[0]]) : 0
            var generations: [UInt64] = []
            for reply in replies { generations.append(max(minimum, GenerationRecord.tag(try Self.bytes(reply)))) }
            return generations
        }
    }

    /// Returns the bytes of a value; empty if there is none or if it has another type.
    private static func bytes(_ reply: RedisReply) throws(LockError) -> [UInt8] {
        switch reply {
        case .string(let bytes): return bytes
        case .null: return []
        case .error(let line):
            let meaning = RedisErrorLine(line)
            guard meaning.kind == "WRONGTYPE" else { throw meaning.error }
            return []
        case .integer, .status, .array: throw CacheFailure.unreadable
        }
    }

    /// Reads the record at a key.
    func record(at key: String) async throws(LockError) -> CacheRecord? {
        CacheRecord(try Self.bytes(try await self.get(key)))
    }

    private func entries(in found: Found, at keys: [String], for purpose: TierReadPurpose, minimum: UInt64)
        async throws(LockError) -> [TierEntry]
    {
        let (replies, time) = (found.values, found.time)
        let replacesBelow = purpose == .inspection ? 0 : minimum
        guard replies.count == keys.count else { throw CacheFailure.unreadable }
        var entries: [TierEntry] = []
        entries.reserveCapacity(keys.count)
        let reservation = purpose.reservation
        var again: [Int] = []
        for (index, reply) in replies.enumerated() {
            let bytes = try Self.bytes(reply)
            let record = CacheRecord(bytes)
            entries.append(record?.entry(at: time, isForLoad: reservation != nil) ?? .absent)
            guard found.outages[index] == nil else { continue }
            // A record below the minimum becomes a tombstone, whose version a write can be based on.
            if let record, record.mayHaveEnded(at: time) || record.version < replacesBelow {
                again.append(index)
            } else if reservation != nil,
                record?.mayExpire(duringLoadAt: time, for: purpose) ?? bytes.isEmpty
            {
                again.append(index)
            }
        }
        guard !again.isEmpty else { return entries }
        let end = Self.maximumPayload + CacheRecord.longestHead
        let arguments = [String(end), String(reservation?.millisecondsRoundedUp ?? 0), String(replacesBelow)]
        let now = try await self.client.atOnce(again) { index throws(LockError) in
            let reply = try await self.client.run(CacheScripts.peek, keys: [keys[index]], arguments: arguments)
            return CacheRecord(try Self.bytes(reply))?.entry(at: time, isForLoad: reservation != nil) ?? .absent
        }
        for (index, entry) in zip(again, now) { entries[index] = entry }
        return entries
    }

    /// Lists keys; see ``CacheTier/keys(in:prefix:after:)``.
    ///
    /// Scans the keys of the server in small steps, on a cluster one master after the other, and reads the head of each
    /// matching entry. Takes two round trips. A page can be empty although more pages follow.
    ///
    /// - Parameters:
    ///   - namespace: The namespace.
    ///   - prefix: The prefix of the keys.
    ///   - cursor: `nil` for the first page, then ``TierKeyPage/next`` of the page before.
    /// - Returns: A page, in no order.
    /// - Throws: `CacheError`.
    public func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try CacheLimits.check([prefix], in: namespace)
        let names = self.keys(namespace)
        let page = try await self.scan(for: names.glob(prefix), after: cursor)
        let keys = page.keys.compactMap(names.key(from:))
        let isEntry = try await withCacheErrors(prefix: self.prefix) { () async throws(LockError) in
            try await self.client.atOnce(keys) { key throws(LockError) in try await self.isEntry(names.entry(key)) }
        }
        return TierKeyPage(keys: zip(keys, isEntry).filter(\.1).map(\.0), next: page.next)
    }

    /// Lists a page of the keys on all masters that match a pattern.
    func scan(for glob: String, after cursor: String?) async throws -> (keys: [[UInt8]], next: String?) {
        // The cursor contains the number of a master and the cursor of its `SCAN`.
        let parts = (cursor ?? "0:0").split(separator: ":", omittingEmptySubsequences: false)
        guard parts.count == 2, let number = Int(parts[0]), number >= 0, let position = UInt64(parts[1]) else {
            throw CacheError(.invalidArgument, "the cursor is not a position in the list of keys of the redis tier")
        }
        return try await withCacheErrors(prefix: self.prefix) { () async throws(LockError) in
            let masters = try await self.masters()
            // The cluster may have fewer masters than before.
            guard number < masters.count else { return ([], nil) }
            let (keys, next) = try await self.client.scan(matching: glob, from: position, on: .master(masters[number]))
            let isLast = next == 0 && number + 1 == masters.count
            return (keys, isLast ? nil : next == 0 ? "\(number + 1):0" : "\(number):\(next)")
        }
    }

    private func isEntry(_ key: String) async throws(LockError) -> Bool {
        do throws(LockError) {
            let command = Self.get(key, upTo: CacheRecord.longestHead - 1)
            let reply = try await self.client.run(command, on: .slot(RedisSlot(of: key)))
            // An entry that may have ended is listed too.
            return CacheRecord(try Self.bytes(reply)).map { $0.kind == .entry || $0.kind == .ending } ?? false
        } catch {
            guard (error.underlying as? RedisErrorLine)?.kind == "WRONGTYPE" else { throw error }
            return false
        }
    }
}
