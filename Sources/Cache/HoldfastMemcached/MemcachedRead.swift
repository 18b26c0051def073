// SPDX-License-Identifier: Apache-2.0

public import HoldfastCache
import HoldfastCore
import HoldfastMemcachedClient
import NIOCore
import Synchronization

/// Reading entries.
extension MemcachedTier {
    /// How long a placeholder waits for the value that is loaded: as long as a tombstone would.
    private static let placeholderTimeToLive = StoredItem.seconds(CacheLimits.tombstoneLife)

    /// Reads entries and generations; see ``CacheTier/read(_:in:)``.
    ///
    /// Needs one round trip, in which the server of the generations usually only confirms that they are the same as before.
    /// After an invalidation it needs a second one with servers before 1.6.40, and up to two more with several servers.
    ///
    /// - Parameters:
    ///   - keys: The keys. Those on a server that is down have no entry, if other keys do.
    ///   - namespace: The namespace.
    /// - Returns: An entry for each key, in order, and generations that are not newer than the entries.
    /// - Throws: `CacheError` if the server of the generations is down, or all those with the keys.
    public func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try CacheLimits.check(keys, in: namespace)
        let names = self.names(namespace)
        let items = keys.map { names.entry($0) }
        let home = self.client.ring.index(of: names.table)
        var parts: [Int: Part] = [:]
        for (index, name) in items.enumerated() {
            let server = self.client.ring.index(of: name.text)
            parts[server, default: Part(server: server)].add(name, at: index)
        }
        let isOnOneServer = parts.keys.allSatisfy { $0 == home }
        var cached = self.cachedGenerations(of: namespace)
        for _ in 0..<2 where cached != nil || isOnOneServer {
            // The generation table is read before the entries on its server, so that no entry is older than the generations.
            var asked = parts
            asked[home, default: Part(server: home)].table = self.tableCommand(names, cached: cached)
            let results = try await self.ask(Array(asked.values), home: home)
            if let result = results.first(where: { $0.part.server == home }),
                case .success(let answer) = result.answer,
                let reply = answer.replies.first,
                let table = self.table(reply, from: answer.process, cached: cached, in: namespace),
                // Entries of other servers may be older than generations that have just changed.
                isOnOneServer || table.cas == cached?.cas
            {
                return self.reading(results, of: items, table: table.table)
            }
            cached = nil
        }
        let table = try await self.refreshGenerations(namespace, names: names).table
        return self.reading(try await self.ask(Array(parts.values), home: home), of: items, table: table)
    }

    /// The reads on one server.
    private struct Part: Sendable {
        let server: Int
        /// Reads the generation table first.
        var table: MetaGet?
        private var entries: [MemcachedCommand] = []
        private(set) var indices: [Int] = []

        init(server: Int) { self.server = server }

        var commands: [MemcachedCommand] { (self.table.map { [.get($0)] } ?? []) + self.entries }

        mutating func add(_ name: ItemNames.Name, at index: Int) {
            self.entries.append(.get(MetaGet(name.text, placeholderLife: MemcachedTier.placeholderTimeToLive)))
            self.indices.append(index)
        }
    }

    private struct PartResult: Sendable {
        let part: Part
        let answer: Result<MemcachedAnswer, CacheError>
    }

    /// Asks servers at the same time.
    ///
    /// - Parameters:
    ///   - parts: The reads on each server.
    ///   - home: The server of the generation table, which must answer.
    /// - Returns: The answers.
    /// - Throws: `CacheError` if the server of the generation table has failed, or all those with keys.
    private func ask(_ parts: [Part], home: Int) async throws(CacheError) -> [PartResult] {
        let results: [PartResult]
        if let part = parts.first, parts.count == 1 {
            results = [await self.ask(part)]
        } else {
            results = await withTaskGroup(of: PartResult.self) { group in
                for part in parts { group.addTask { await self.ask(part) } }
                return await group.reduce(into: []) { $0.append($1) }
            }
        }
        let hasEntries = results.contains { !$0.part.indices.isEmpty && (try? $0.answer.get()) != nil }
        for result in results where result.part.server == home || !hasEntries { _ = try result.answer.get() }
        return results
    }

    private func ask(_ part: Part) async -> PartResult {
        do throws(CacheError) {
            let answer = try await self.send(part.commands, to: part.server)
            return PartResult(part: part, answer: .success(answer))
        } catch {
            return PartResult(part: part, answer: .failure(error))
        }
    }

    /// Returns the entries that belong to a generation table.
    private func reading(_ results: [PartResult], of items: [ItemNames.Name], table: MarkTable) -> TierReading {
        var entries = [TierEntry](repeating: .absent, count: items.count)
        for result in results {
            guard case .success(let answer) = result.answer else { continue }
            let replies = answer.replies.dropFirst(result.part.table == nil ? 0 : 1)
            for (index, reply) in zip(result.part.indices, replies) {
                entries[index] = self.entry(reply, name: items[index], epoch: table.epoch, process: answer.process)
            }
        }
        return TierReading(entries: entries, marks: table.marks)
    }

    /// Returns an entry as the result of a read, and remembers a read without one for the write that may follow.
    private func entry(
        _ reply: MemcachedReply,
        name: ItemNames.Name,
        epoch: UInt64,
        process: MemcachedProcess
    ) -> TierEntry {
        let item = StoredItem(reply, long: name.long)
        // A server without memory for a placeholder leaves nothing that a write could be based on.
        guard item.exists else { return .absent }
        if item.kind == .entry, item.epoch == epoch, let payload = item.payload {
            self.recentMisses.withLock { $0.forget(name.text) }
            return TierEntry(
                payload: Array(payload.readableBytesView),
                version: process.version(of: item.cas),
                age: item.age
            )
        }
        let version = item.kind == .nothing ? 0 : process.version(of: item.cas)
        let end = self.clock.now.advanced(by: .seconds(Int64(item.tombstoneLeft)))
        let miss = RecentMisses.Miss(process: process, cas: item.cas, version: version, tombstoneEnd: end)
        self.recentMisses.withLock { $0.note(miss, at: name.text) }
        return TierEntry(payload: nil, version: version, age: item.age)
    }
}
