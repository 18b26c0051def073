// SPDX-License-Identifier: Apache-2.0

public import HoldfastCache
import HoldfastCore
import HoldfastMemcachedClient
import NIOCore
import Synchronization

/// A mark table as of its last read.
struct KnownTable: Sendable {
    var table: MarkTable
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

/// Marks.
extension MemcachedTier {
    /// How long writes trust the epoch of the last read.
    ///
    /// An entry that is written under an earlier epoch is invalid.
    private static let trust: Duration = .seconds(1)
    /// How often a mark table is written when others change it at the same time.
    private static let tableAttempts = 200

    /// Invalidates entries by a new mark; see ``CacheTier/invalidate(_:in:keepFor:)``.
    ///
    /// Needs one round trip, and two more each time that another client has changed the marks meanwhile.
    ///
    /// - Parameters:
    ///   - scope: The entries.
    ///   - namespace: The namespace.
    ///   - keepFor: How long the mark stays.
    /// - Returns: The new mark.
    /// - Throws: `CacheError`; the mark may have been set then.
    public func invalidate(
        _ scope: InvalidationScope,
        in namespace: String,
        keepFor: Duration
    ) async throws -> UInt64 {
        try CacheLimits.check(scope, in: namespace)
        let names = self.names(namespace)
        var pauses = RetrySchedule(base: .milliseconds(1), cap: .milliseconds(20))
        var generator = SystemRandomNumberGenerator()
        for attempt in 0..<Self.tableAttempts {
            if attempt > 2 { try await self.clock.sleep(for: pauses.next(using: &generator)) }
            var known: KnownTable
            if attempt == 0, let last = self.known(namespace) {
                known = last
            } else {
                known = try await self.freshTable(namespace, names: names)
            }
            let mark = known.table.invalidate(scope, keepFor: keepFor, now: self.clock.now)
            if let new = try await self.write(known, names: names) {
                _ = self.adopt(new, for: namespace)
                return mark
            }
        }
        throw CacheError(.conflict, "others changed the marks during each attempt to add one")
    }

    /// Reads the marks of tags; see ``CacheTier/marks(of:in:)``.
    ///
    /// Needs one round trip, and another one if the marks have changed.
    ///
    /// - Parameters:
    ///   - tags: The tags.
    ///   - namespace: The namespace.
    /// - Returns: The mark of each tag, in order.
    /// - Throws: `CacheError`.
    public func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try CacheLimits.check(tags: tags, in: namespace)
        guard !tags.isEmpty else { return [] }
        let table = try await self.currentTable(namespace, names: self.names(namespace))
        return tags.map { table.mark(of: $0) }
    }

    // MARK: - Mark tables

    /// The mark table of a namespace as of its last read.
    func known(_ namespace: String) -> KnownTable? { self.state.withLock { $0.tables[Array(namespace.utf8)] } }

    /// Remembers that the server confirmed a mark table.
    func confirm(_ namespace: String) {
        let now = self.clock.now
        self.state.withLock { $0.tables[Array(namespace.utf8)]?.seenAt = now }
    }

    /// Remembers a mark table, unless this process knows an earlier one that it does not cover.
    ///
    /// The process may still have entries and loads from the time of that one.
    ///
    /// - Parameters:
    ///   - known: The mark table.
    ///   - namespace: The namespace.
    /// - Returns: Whether the mark table can be used.
    private func adopt(_ known: KnownTable, for namespace: String) -> Bool {
        self.state.withLock { state in
            let key = Array(namespace.utf8)
            let isOther = state.tables[key].map { $0.table.epoch != known.table.epoch } ?? state.hasForgotten
            guard !isOther || known.table.coversEarlierOnes else { return false }
            if state.tables[key] == nil, state.tables.count >= Self.maximumNamespaces {
                state.tables = [:]
                state.hasForgotten = true
            }
            state.tables[key] = known
            return true
        }
    }

    /// Returns a mark table that was valid a moment ago.
    func recentTable(_ namespace: String, names: ItemNames) async throws(CacheError) -> MarkTable {
        if let known = self.known(namespace), known.seenAt.duration(to: self.clock.now) < Self.trust {
            return known.table
        }
        return try await self.currentTable(namespace, names: names)
    }

    /// Returns the mark table as it is on the server.
    private func currentTable(_ namespace: String, names: ItemNames) async throws(CacheError) -> MarkTable {
        if let known = self.known(namespace) {
            let answer = try await self.ask(.get(MetaGet(names.table, returnsValue: false)), about: names.table)
            if let reply = answer.replies.first, known.isStill(reply, of: answer.process) {
                self.confirm(namespace)
                return known.table
            }
        }
        return try await self.freshTable(namespace, names: names).table
    }

    /// Reads the mark table from the server, and makes one if there is none.
    func freshTable(_ namespace: String, names: ItemNames) async throws(CacheError) -> KnownTable {
        for _ in 0..<Self.tableAttempts {
            let get = MetaGet(names.table, placeholderLife: MetaSet.Life.longest)
            let answer = try await self.ask(.get(get), about: names.table)
            guard let reply = answer.replies.first, let value = reply.value else { continue }
            var table: MarkTable
            if let read = self.decoded(reply, from: answer.process) {
                let isUsable = self.adopt(read, for: namespace)
                // The item must not end while entries depend on it.
                if isUsable, (reply.secondsLeft ?? .max) > MetaSet.Life.longest / 2 { return read }
                table = read.table
                if !isUsable { _ = table.invalidate(.all, keepFor: CacheLimits.markLife, now: self.clock.now) }
            } else {
                // Nobody can tell which invalidations a damaged mark table had.
                let isFirst = value.readableBytes == 0 && self.known(namespace) == nil
                table = MarkTable(epoch: answer.process.version(of: reply.cas), isFirst: isFirst)
            }
            let item = KnownTable(table: table, cas: reply.cas, process: answer.process, seenAt: self.clock.now)
            if let new = try await self.write(item, names: names), self.adopt(new, for: namespace) { return new }
        }
        throw CacheError(.conflict, "others changed the marks during each attempt to read them")
    }

    /// Reads the mark table in an answer; `nil` if there is none or a damaged one.
    private func decoded(_ reply: MemcachedReply, from process: MemcachedProcess) -> KnownTable? {
        let now = self.clock.now
        let left = min(reply.secondsLeft ?? MetaSet.Life.longest, MetaSet.Life.longest)
        guard let value = reply.value,
            let table = MarkTable(ArraySlice(value.readableBytesView), age: MetaSet.Life.longest - left, now: now)
        else {
            return nil
        }
        return KnownTable(table: table, cas: reply.cas, process: process, seenAt: now)
    }

    /// Returns the command that reads a mark table beside entries.
    ///
    /// - Parameters:
    ///   - names: The names of the namespace.
    ///   - known: The mark table that this process knows; the server then only confirms it, if it can.
    /// - Returns: The command.
    func tableCommand(_ names: ItemNames, known: KnownTable?) -> MetaGet {
        guard let known else { return MetaGet(names.table, placeholderLife: MetaSet.Life.longest) }
        var command = MetaGet(names.table, returnsValue: known.process.version.leavesOutKnownValues)
        if command.returnsValue { command.knownCAS = known.cas }
        return command
    }

    /// Returns the mark table that an answer to ``tableCommand(_:known:)`` confirms or contains.
    ///
    /// - Parameters:
    ///   - reply: The answer.
    ///   - process: The process that gave it.
    ///   - known: The mark table that this process knows.
    ///   - namespace: The namespace.
    /// - Returns: The mark table; `nil` if ``freshTable(_:names:)`` must read it.
    func table(
        _ reply: MemcachedReply,
        from process: MemcachedProcess,
        known: KnownTable?,
        in namespace: String
    ) -> KnownTable? {
        if let known, known.isStill(reply, of: process) {
            self.confirm(namespace)
            return known
        }
        return self.decoded(reply, from: process).flatMap { self.adopt($0, for: namespace) ? $0 : nil }
    }

    /// Writes a mark table if the item is still the one that was read.
    ///
    /// - Parameters:
    ///   - known: The new mark table, and the item that was read.
    ///   - names: The names of the namespace.
    /// - Returns: The mark table with its new item; `nil` if it was not written.
    /// - Throws: `CacheError`; the mark table may have been written then.
    private func write(_ known: KnownTable, names: ItemNames) async throws(CacheError) -> KnownTable? {
        let now = self.clock.now
        let command = MetaSet(
            names.table,
            value: known.table.encoded(now: now),
            clientFlags: Self.tableFlags,
            life: .seconds(MetaSet.Life.longest),
            condition: .unchanged(known.cas)
        )
        let server = self.client.ring.index(of: names.table)
        guard let answer = try await self.send([.set(command)], to: server, only: known.process),
            let reply = answer.replies.first
        else { return nil }
        if reply.status == .failed { throw self.failure(ofCommand: reply.failure) }
        guard reply.status == .done else { return nil }
        return KnownTable(table: known.table, cas: reply.cas, process: answer.process, seenAt: now)
    }

    /// Marks the item of a mark table for programs that list items.
    private static let tableFlags: UInt32 = 0xEF << 24

    private func ask(_ command: MemcachedCommand, about name: String) async throws(CacheError) -> MemcachedAnswer {
        let answer = try await self.send([command], to: self.client.ring.index(of: name))
        if let reply = answer.replies.first, reply.status == .failed { throw self.failure(ofCommand: reply.failure) }
        return answer
    }
}
