// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastKeyValue
public import HoldfastTiers
import NIOCore
import Synchronization

/// A generation table as of its last read.
struct CachedGenerations: Sendable {
    var table: GenerationTable
    /// The state of the item that had it.
    let cas: UInt64
    let process: MemcachedProcess
    /// When the server confirmed it last.
    var seenAt: ContinuousClock.Instant

    /// Whether an answer of the server is about the same state.
    func isStill(_ reply: MemcachedReply, of process: MemcachedProcess) -> Bool {
        reply.status == .done && reply.cas == self.cas && process == self.process
    }
}

/// The generation tables of namespaces.
extension MemcachedTier {
    /// How long writes trust the epoch of the last read.
    ///
    /// An entry that is written under an earlier epoch is invalid.
    private static let epochValidity: Duration = .seconds(1)
    /// How often a generation table is read when others change it at the same time.
    private static let tableAttempts = 200

    /// Invalidates entries by a new generation; see ``CacheTier/invalidate(_:in:keepFor:)``.
    ///
    /// Needs one round trip, and two more each time that another client has changed the generations meanwhile.
    /// Concurrent calls share a write.
    ///
    /// - Parameters:
    ///   - scope: The entries.
    ///   - namespace: The namespace.
    ///   - keepFor: How long the generation stays.
    /// - Returns: The new generation.
    /// - Throws: `CacheError`; the generation may have been set then.
    public func invalidate(
        _ scope: InvalidationScope,
        in namespace: String,
        keepFor: Duration
    ) async throws -> UInt64 {
        try CacheLimits.check(scope, in: namespace)
        try await self.checkServerList(for: namespace)
        return try await self.invalidations.add(Invalidation(scope, keepFor: keepFor), in: namespace) { batch in
            try await self.add(batch, in: namespace)
        }
    }

    /// Adds invalidations with one write of the table, and returns their generations.
    func add(_ batch: [Invalidation], in namespace: String) async throws -> [UInt64] {
        let names = self.names(namespace)
        var known = self.cachedGenerations(of: namespace)
        return try await untilSwapped(on: self.clock) { () -> [UInt64]? in
            var cached =
                if let first = known.take() { first } else {
                    try await self.refreshGenerations(namespace, names: names)
                }
            let generations = cached.table.add(batch, now: self.clock.now)
            guard let new = try await self.write(cached, names: names) else { return nil }
            _ = self.adopt(new, for: namespace)
            return generations
        }
    }

    /// Reads the generations of tags; see ``CacheTier/marks(of:in:)``.
    ///
    /// Needs one round trip, and another one if the generations have changed.
    ///
    /// - Parameters:
    ///   - tags: The tags.
    ///   - namespace: The namespace.
    /// - Returns: The generation of each tag, in order.
    /// - Throws: `CacheError`.
    public func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try CacheLimits.check(tags: tags, in: namespace)
        guard !tags.isEmpty else { return [] }
        let table = try await self.currentTable(namespace, names: self.names(namespace))
        return tags.map { table.generation(of: $0) }
    }

    // MARK: - Generation tables

    /// The generation table of a namespace as of its last read.
    func cachedGenerations(of namespace: String) -> CachedGenerations? {
        self.state.withLock { $0.tables[Array(namespace.utf8)] }
    }

    /// Remembers that the server confirmed a generation table.
    func confirm(_ namespace: String) {
        let now = self.clock.now
        self.state.withLock { $0.tables[Array(namespace.utf8)]?.seenAt = now }
    }

    /// Remembers a generation table, unless this process knows an earlier one that it does not cover.
    ///
    /// The process may still have entries and loads from the time of that one.
    ///
    /// - Parameters:
    ///   - cached: The generation table.
    ///   - namespace: The namespace.
    /// - Returns: Whether the generation table can be used.
    private func adopt(_ cached: CachedGenerations, for namespace: String) -> Bool {
        self.state.withLock { state in
            let key = Array(namespace.utf8)
            let isOther = state.tables[key].map { $0.table.epoch != cached.table.epoch } ?? state.hasForgotten
            guard !isOther || cached.table.coversEarlierOnes else { return false }
            if state.tables[key] == nil, state.tables.count >= Self.maximumNamespaces {
                state.tables = [:]
                state.hasForgotten = true
            }
            state.tables[key] = cached
            return true
        }
    }

    /// Returns a generation table that was valid a moment ago.
    func recentTable(_ namespace: String, names: ItemNames) async throws(CacheError) -> GenerationTable {
        if let cached = self.cachedGenerations(of: namespace),
            cached.seenAt.duration(to: self.clock.now) < Self.epochValidity
        {
            return cached.table
        }
        return try await self.currentTable(namespace, names: names)
    }

    /// Returns the generation table as it is on the server.
    private func currentTable(_ namespace: String, names: ItemNames) async throws(CacheError) -> GenerationTable {
        if let cached = self.cachedGenerations(of: namespace) {
            let answer = try await self.ask(.get(MetaGet(names.table, returnsValue: false)), about: names.table)
            if let reply = answer.replies.first, cached.isStill(reply, of: answer.process) {
                self.confirm(namespace)
                return cached.table
            }
        }
        return try await self.refreshGenerations(namespace, names: names).table
    }

    /// Reads the generation table from the server, and makes one if there is none.
    func refreshGenerations(_ namespace: String, names: ItemNames) async throws(CacheError) -> CachedGenerations {
        for _ in 0..<Self.tableAttempts {
            let get = MetaGet(names.table, placeholderLife: MetaSet.Life.longest)
            let answer = try await self.ask(.get(get), about: names.table)
            guard let reply = answer.replies.first, let value = reply.value else { continue }
            var table: GenerationTable
            if let read = self.decoded(reply, from: answer.process) {
                let isUsable = self.adopt(read, for: namespace)
                // The item must not end while entries depend on it.
                if isUsable, (reply.secondsLeft ?? .max) > MetaSet.Life.longest / 2 { return read }
                table = read.table
                if !isUsable { _ = table.invalidate(.all, keepFor: CacheLimits.markLife, now: self.clock.now) }
            } else {
                // Nobody can tell which invalidations a damaged generation table had.
                let isFirst = value.readableBytes == 0 && self.cachedGenerations(of: namespace) == nil
                table = GenerationTable(epoch: answer.process.version(of: reply.cas), isFirst: isFirst)
            }
            let item = CachedGenerations(table: table, cas: reply.cas, process: answer.process, seenAt: self.clock.now)
            if let new = try await self.write(item, names: names), self.adopt(new, for: namespace) { return new }
        }
        throw CacheError(.conflict, "others changed the generations during each attempt to read them")
    }

    /// Reads the generation table in an answer; `nil` if there is none or a damaged one.
    private func decoded(_ reply: MemcachedReply, from process: MemcachedProcess) -> CachedGenerations? {
        let now = self.clock.now
        let left = min(reply.secondsLeft ?? MetaSet.Life.longest, MetaSet.Life.longest)
        guard let value = reply.value,
            let table = GenerationTable(ArraySlice(value.readableBytesView), age: MetaSet.Life.longest - left, now: now)
        else {
            return nil
        }
        return CachedGenerations(table: table, cas: reply.cas, process: process, seenAt: now)
    }

    /// Returns the command that reads a generation table beside entries.
    ///
    /// - Parameters:
    ///   - names: The names of the namespace.
    ///   - cached: The generation table that this process knows; the server then only confirms it, if it can.
    /// - Returns: The command.
    func tableCommand(_ names: ItemNames, cached: CachedGenerations?) -> MetaGet {
        guard let cached else { return MetaGet(names.table, placeholderLife: MetaSet.Life.longest) }
        var command = MetaGet(names.table, returnsValue: cached.process.version.leavesOutKnownValues)
        if command.returnsValue { command.knownCAS = cached.cas }
        return command
    }

    /// Returns the generation table that an answer to ``tableCommand(_:cached:)`` confirms or contains.
    ///
    /// - Parameters:
    ///   - reply: The answer.
    ///   - process: The process that gave it.
    ///   - cached: The generation table that this process knows.
    ///   - namespace: The namespace.
    /// - Returns: The generation table; `nil` if ``refreshGenerations(_:names:)`` must read it.
    func table(
        _ reply: MemcachedReply,
        from process: MemcachedProcess,
        cached: CachedGenerations?,
        in namespace: String
    ) -> CachedGenerations? {
        if let cached, cached.isStill(reply, of: process) {
            self.confirm(namespace)
            return cached
        }
        return self.decoded(reply, from: process).flatMap { self.adopt($0, for: namespace) ? $0 : nil }
    }

    /// Writes a generation table if the item is still the one that was read.
    ///
    /// - Parameters:
    ///   - cached: The new generation table, and the item that was read.
    ///   - names: The names of the namespace.
    /// - Returns: The generation table with its new item; `nil` if it was not written.
    /// - Throws: `CacheError`; the generation table may have been written then.
    private func write(_ cached: CachedGenerations, names: ItemNames) async throws(CacheError) -> CachedGenerations? {
        let now = self.clock.now
        let command = MetaSet(
            names.table,
            value: cached.table.encoded(now: now),
            clientFlags: Self.tableFlags,
            life: .seconds(MetaSet.Life.longest),
            condition: .unchanged(cached.cas)
        )
        let server = self.client.ring.index(of: names.table)
        guard let answer = try await self.send([.set(command)], to: server, only: cached.process),
            let reply = answer.replies.first
        else { return nil }
        if reply.status == .failed { throw self.failure(ofCommand: reply.failure) }
        guard reply.status == .done else { return nil }
        return CachedGenerations(table: cached.table, cas: reply.cas, process: answer.process, seenAt: now)
    }

    /// Identifies the item of a generation table for programs that list items.
    private static let tableFlags: UInt32 = 0xEF << 24

    private func ask(_ command: MemcachedCommand, about name: String) async throws(CacheError) -> MemcachedAnswer {
        let answer = try await self.send([command], to: self.client.ring.index(of: name))
        if let reply = answer.replies.first, reply.status == .failed { throw self.failure(ofCommand: reply.failure) }
        return answer
    }
}
