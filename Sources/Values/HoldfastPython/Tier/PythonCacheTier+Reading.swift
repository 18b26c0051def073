// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
public import HoldfastTiers

/// Reading, listing and deleting entries.
extension PythonCacheTier {
    /// Reads entries and generations; see `CacheTier/read(_:in:)`.
    ///
    /// Takes one round trip, and another one for values that the partner has changed since the last read. A value that the
    /// partner has written is fresh until it ends on the server. A load takes another one to reserve a key that is missing or
    /// about to expire.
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
        return try await withCacheErrors { () async throws(LockError) in
            let reading = try await self.reading(of: keys, in: namespace, for: purpose)
            guard reading.marks.current == 0, purpose.reservation != nil else { return reading }
            let key = self.keys(namespace).generations
            _ = try await self.client.send(to: .any) { encoder, isKnown in
                PythonTierScripts.begin.begin(&encoder, keys: 1, arguments: 0, isKnown: isKnown)
                encoder.part(key)
            }
            return try await self.reading(of: keys, in: namespace, for: purpose)
        }
    }

    private func reading(of keys: [String], in namespace: String, for purpose: TierReadPurpose)
        async throws(LockError) -> TierReading
    {
        let names = self.keys(namespace)
        let valueKeys = keys.map { names.value($0) }
        // A note is read before its value, so that a change in between makes them differ.
        let replies = try await self.readInOrder(
            [["HGETALL", names.generations], ["TIME"]] + valueKeys.map { ["GET", names.note($0)] }
                + valueKeys.map { ["PTTL", $0] } + valueKeys.map { Self.get($0) },
            isConfirmed: purpose == .confirmation
        )
        guard replies.count == 2 + 3 * keys.count else { throw .unreadableReply }
        let now = Int64(try replies[1].clock())
        let generations = try Self.generations(replies[0])
        var known = keys.indices.map { index in
            let (note, ttl) = (replies[2 + index], replies[2 + keys.count + index])
            let value = replies[2 + 2 * keys.count + index]
            return Self.entry(note: note, ttl: ttl, value: value, now: now)
        }
        let reservation = purpose.reservation
        let unknown = known.indices.filter { index in
            guard let entry = known[index] else { return true }
            guard reservation != nil else { return false }
            let envelope = try? Envelope(entry.head, for: keys[index], in: namespace, limit: 0)
            guard entry.value != nil else { return envelope?.generation != generations.current }
            guard let envelope else { return false }
            return purpose.extendsEntry(
                endingIn: .milliseconds(entry.ttl),
                isFresh: Duration.microseconds(entry.age) < .nanoseconds(envelope.freshFor),
                loadTime: .nanoseconds(envelope.loadTime)
            )
        }
        let found = try await self.client.concurrently(unknown) { index throws(LockError) in
            try await self.compare(valueKeys[index], names: names, reservation: reservation)
        }
        for (index, entry) in zip(unknown, found) { known[index] = entry }
        let entries = zip(keys, known).map { key, entry in
            self.entry(entry ?? .absent, for: key, in: namespace, generation: generations.current)
        }
        return TierReading(entries: entries, marks: generations)
    }

    private static func get(_ valueKey: String) -> [String] { ["GETRANGE", valueKey, "0", String(Self.maximumValue)] }

    /// The entry of a note, a TTL and a value; `nil` if they do not belong together.
    private static func entry(note: RedisReply, ttl: RedisReply, value: RedisReply, now: Int64) -> StoredEntry? {
        guard let ttl = ttl.number, case .string(let value) = value, value.count <= Self.maximumValue else {
            return nil
        }
        let isThere = ttl != -2
        switch note {
        case .null: return isThere ? nil : .absent
        case .string(let note): return StoredNote(note)?.entry(value: isThere ? value : nil, ttl: ttl, now: now)
        default: return nil
        }
    }

    /// Compares a value with its note on the server, and writes a new note if the partner has changed the value.
    private func compare(_ valueKey: String, names: PythonKeys, reservation: Duration?) async throws(LockError)
        -> StoredEntry
    {
        let answer = try await self.client.send(to: .any) { encoder, isKnown in
            PythonTierScripts.read.begin(&encoder, keys: 2, arguments: 1, isKnown: isKnown)
            for key in [valueKey, names.note(valueKey)] { encoder.part(key) }
            encoder.part(reservation?.redisMilliseconds ?? 0)
        }
        guard let parts = answer.reply.elements, parts.count == 5, let version = parts[0].version,
            case .string(let head) = parts[1], let age = parts[2].number, let ttl = parts[3].number
        else { throw .unreadableReply }
        var entry = StoredEntry(version: version, head: head, age: age, ttl: ttl)
        guard parts[4] == .integer(1) else { return entry }
        // If the value changes in between, it is newer than its version, and no conditional write replaces it.
        if case .string(let value) = try await self.client.run(Self.get(valueKey)) { entry.value = value }
        return entry
    }

    /// Makes the entry of a shared cache.
    private func entry(
        _ stored: StoredEntry,
        for key: String,
        in namespace: String,
        generation: UInt64
    ) -> TierEntry {
        guard stored.version > 0 else { return .absent }
        var entry = TierEntry(payload: nil, version: stored.version, age: .microseconds(stored.age))
        let known = try? Envelope(stored.head, for: key, in: namespace, limit: 0)
        guard let value = stored.value else {
            // The head says that the source has no value. No invalidation deletes it and generations can be lost, so it ends with
            // any change of the generations.
            entry.payload = known.flatMap { $0.isNotFound && $0.generation == generation ? stored.head : nil }
            return entry
        }
        let valueKey = self.keys(namespace).value(key)
        guard let opened = self.seal.open(value[...], key: valueKey, limit: Self.maximumValue) else {
            // No envelope: the cache counts it as unreadable.
            entry.payload = []
            return entry
        }
        var envelope = known ?? Envelope(codec: pythonCodecID)
        if known == nil {
            // The partner has written it.
            envelope.generation = generation
            let now = Double(stored.version) / 1_000_000 + Double(stored.age) / 1_000_000
            let remaining = self.partner.expiry.remaining(
                onServer: stored.ttl < 0 ? nil : .milliseconds(stored.ttl),
                since: opened.writtenAt.map { .seconds(min(max(0, now - $0), 1e9)) }
            )
            envelope.freshFor = (entry.age + remaining).nanoseconds
            (envelope.revalidateFor, envelope.keptFor) = (envelope.freshFor, envelope.freshFor)
        }
        envelope.payload = opened.bytes
        entry.payload = envelope.encoded(for: key, in: namespace)
        return entry
    }

    private static func generations(_ reply: RedisReply) throws(LockError) -> TierMarks {
        guard let parts = reply.elements, parts.count.isMultiple(of: 2) else { throw .unreadableReply }
        var generations = TierMarks()
        for index in stride(from: 0, to: parts.count, by: 2) {
            guard let field = parts[index].text, let digits = parts[index + 1].text?.prefix(20),
                let generation = UInt64(digits)
            else { throw .unreadableReply }
            switch field {
            case "current": generations.current = generation
            case "all": generations.all = generation
            default:
                let prefix = String(field.unicodeScalars.dropFirst())
                // Swift's `String` can treat different bytes as equal. In this case, invalidate everything rather than too
                // little.
                if let other = generations.prefixes[prefix] {
                    generations.all = max(generations.all, generation, other)
                }
                generations.prefixes[prefix] = generation
            }
        }
        return generations
    }

    // MARK: - Listing

    /// Lists keys, also those of the partner; see `CacheTier/keys(in:prefix:after:)`.
    ///
    /// - Parameters:
    ///   - namespace: The namespace.
    ///   - prefix: The prefix of the keys.
    ///   - cursor: `nil` for the first page, then `TierKeyPage/next` of the page before.
    /// - Returns: A page, in no order.
    /// - Throws: `CacheError`.
    public func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try CacheLimits.check([prefix], in: namespace)
        guard UInt64(cursor ?? "0") != nil else {
            throw CacheError(.invalidArgument, "the cursor is not a position in the list of keys of the python tier")
        }
        return try await withCacheErrors { () async throws(LockError) in
            try await self.scan(from: cursor.flatMap { UInt64($0) } ?? 0, prefix: prefix, in: namespace)
        }
    }

    private func scan(from cursor: UInt64, prefix: String, in namespace: String) async throws(LockError) -> TierKeyPage
    {
        let names = self.keys(namespace)
        let (found, next) = try await self.client.scan(matching: names.glob(prefix), from: cursor)
        var keys = found.compactMap { names.key(from: String(decoding: $0, as: UTF8.self)) }
        if names.start.isEmpty, !keys.isEmpty {
            // Without a common start, only its note tells a key of the cache from the other keys of the database.
            guard let notes = try await self.client.run(["MGET"] + keys.map(names.note)).elements else {
                throw .unreadableReply
            }
            keys = zip(keys, notes).filter { $1 != .null }.map(\.0)
        }
        return TierKeyPage(keys: keys, next: next == 0 ? nil : String(next))
    }

    /// Deletes invalidated entries, so that the partner does not read them.
    func delete(_ scope: InvalidationScope, in namespace: String) async throws(LockError) {
        let names = self.keys(namespace)
        var prefix = ""
        if case .prefix(let start) = scope { prefix = start }
        var cursor: UInt64? = 0
        while let position = cursor {
            let page = try await self.scan(from: position, prefix: prefix, in: namespace)
            cursor = page.next.flatMap { UInt64($0) }
            var keys = page.keys
            if case .tag(let tag) = scope { keys = try await self.keys(keys, with: tag, in: namespace) }
            guard !keys.isEmpty else { continue }
            let valueKeys = keys.map { names.value($0) }
            _ = try await self.client.sendExpiring(to: .any) { encoder, isKnown, window in
                PythonTierScripts.delete.begin(&encoder, keys: valueKeys.count, arguments: 2, isKnown: isKnown)
                for key in valueKeys { encoder.part(key) }
                window.encode(&encoder)
            }
        }
    }

    /// Those of some keys whose entries have a tag.
    ///
    /// If the server has evicted keys, a value without an envelope may have lost its note, and counts as tagged.
    private func keys(_ keys: [String], with tag: String, in namespace: String) async throws(LockError) -> [String] {
        let names = self.keys(namespace)
        let heads = try await self.client.concurrently(keys) { key throws(LockError) in
            try await self.client.run(["GETRANGE", names.note(names.value(key)), String(StoredNote.headStart), "-1"])
        }
        let hasEvicted = heads.contains(.string([])) ? try await self.hasEvicted() : false
        return zip(keys, heads).filter { key, head in
            guard case .string(let bytes) = head,
                let envelope = try? Envelope(bytes, for: key, in: namespace, limit: 0)
            else { return hasEvicted }
            return envelope.tags.contains { $0.utf8.elementsEqual(tag.utf8) }
        }.map(\.0)
    }

    /// Whether the server has evicted keys, or does not tell.
    private func hasEvicted() async throws(LockError) -> Bool {
        do throws(LockError) {
            return Handshake.field("evicted_keys", of: try await self.client.run(["INFO", "stats"]).text ?? "") != "0"
        } catch {
            guard error.isLastingRefusal else { throw error }
            return true
        }
    }
}
