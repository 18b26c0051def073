// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastKeyValue
import HoldfastSystem
public import HoldfastTiers
import NIOCore
import Synchronization

/// Listing and counting entries.
extension MemcachedTier: CountingTier {
    /// The number of keys in one page.
    private static let keysPerPage = 10_000
    /// The number of values that are read at once, each of which can have a megabyte.
    private static let valuesPerCall = 64

    /// Lists keys, for operators; see ``CacheTier/keys(in:prefix:after:)``.
    ///
    /// Each page makes all servers list all their items, including those of other programs.
    ///
    /// - Parameters:
    ///   - namespace: The namespace.
    ///   - prefix: The prefix of the keys.
    ///   - cursor: `nil` for the first page, then the cursor of the page before.
    /// - Returns: A page.
    /// - Throws: `CacheError`.
    public func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try CacheLimits.check([prefix], in: namespace)
        let names = self.names(namespace)
        let page = try await self.page(after: cursor) { name in
            names.key(of: name).map { $0.key?.utf8.starts(with: prefix.utf8) ?? true } ?? false
        }
        var keys: [String] = []
        try await self.read(page.names.map { MetaGet($0, returnsValue: names.key(of: $0)?.key == nil) }) {
            name,
            reply in
            let item = StoredItem(reply)
            if item.kind == .entry, let key = names.key(of: name)?.key ?? item.longKey { keys.append(key) }
        }
        return TierKeyPage(keys: keys.filter { $0.utf8.starts(with: prefix.utf8) }, next: page.next)
    }

    /// Counts a part of the items; it reads the values only of generations.
    package func countKeys(of namespace: String?, after cursor: String?) async throws -> KeyCountPage {
        let names = namespace.map { self.names($0) }
        let page = try await self.page(after: cursor) { name in
            name == names?.table || name.utf8.starts(with: (names?.start ?? self.prefix).utf8)
        }
        var counted = KeyCountPage(counts: [:], next: page.next)
        let reads = page.names.map { name in
            var read = MetaGet(name, returnsValue: ItemNames.namespace(of: name, prefix: self.prefix)?.isTable == true)
            read.returnsSize = true
            return read
        }
        try await self.read(reads) { name, reply in
            guard let size = reply.size, let owner = ItemNames.namespace(of: name, prefix: self.prefix) else { return }
            var one = KeyCounts()
            if let value = reply.value {
                one.marks = Int64(GenerationTable(ArraySlice(value.readableBytesView), age: 0, now: .now)?.count ?? 0)
            } else {
                switch StoredItem(reply).kind {
                case .nothing: return
                case .foreign: one.foreign = 1
                case .tombstone: one.tombstones = 1
                case .entry:
                    (one.entries, one.bytes) = (1, Int64(size))
                    if let found = names?.key(of: name) { counted.sizes.append((found.key ?? name, size)) }
                }
            }
            counted.counts[Array((namespace ?? owner.name).utf8), default: KeyCounts()].add(one)
        }
        return counted
    }

    /// Deletes the invalid entries among a part of the items, which it has to read.
    package func discard(_ entries: InvalidEntries, after cursor: String?) async throws -> (count: Int, next: String?) {
        let names = self.names(entries.namespace)
        let page = try await self.page(after: cursor) { names.key(of: $0) != nil }
        var deletions: [(name: String, command: MemcachedCommand)] = []
        try await self.read(page.names.map { MetaGet($0) }) { name, reply in
            let item = StoredItem(reply)
            guard let envelope = item.payload?.readableBytesView,
                entries.contains(names.key(of: name)?.key ?? item.longKey, envelope: envelope)
            else { return }
            deletions.append((name, .delete(MetaDelete(name, cas: item.cas))))
        }
        var count = 0
        try await self.send(deletions) { _, reply in count += reply.status == .done ? 1 : 0 }
        return (count, page.next)
    }

    /// Lists the names of items on all servers.
    private func page(
        after cursor: String?,
        where isIncluded: @escaping @Sendable (String) -> Bool
    ) async throws(CacheError) -> KeyPage {
        let found = Mutex(try KeyPage(after: cursor, limit: Self.keysPerPage))
        for pool in self.client.pools {
            try await CacheFailure.converted { () async throws(MemcachedError) in
                try await pool.listKeys { text in
                    if let name = PercentEncoding.decode(text), isIncluded(name) { found.withLock { $0.add(name) } }
                }
            }
        }
        return found.withLock { $0 }
    }

    /// Reads items from their servers, and passes on each name with its answer.
    private func read(_ items: [MetaGet], receive: (String, MemcachedReply) -> Void) async throws(CacheError) {
        try await self.send(items.map { ($0.key, .get($0)) }, receive: receive)
    }

    private func send(_ items: [(name: String, command: MemcachedCommand)], receive: (String, MemcachedReply) -> Void)
        async throws(CacheError)
    {
        for (server, items) in Dictionary(grouping: items, by: { self.client.ring.index(of: $0.name) }) {
            for batch in items.chunked(by: Self.valuesPerCall) {
                let answer = try await CacheFailure.converted { () async throws(MemcachedError) in
                    try await self.client.pools[server].send(batch.map(\.command))
                }
                for (item, reply) in zip(batch, answer.replies) { receive(item.name, reply) }
            }
        }
    }
}

/// Collects a part of all keys that is small enough for one page.
///
/// When there are too many keys, only those whose hash is in every second class are kept, then in every fourth, and so
/// on. The next pages have the other classes. The cursor is the class and the number of classes, such as `3:8`.
private struct KeyPage: Sendable {
    private static let mostClasses: UInt64 = 1 << 20

    private let limit: Int
    private var number: UInt64 = 0
    private var classes: UInt64 = 1
    private(set) var names: [String] = []

    init(after cursor: String?, limit: Int) throws(CacheError) {
        self.limit = limit
        guard let cursor else { return }
        let parts = cursor.split(separator: ":", omittingEmptySubsequences: false).map { UInt64($0) }
        guard parts.count == 2, let number = parts[0], let classes = parts[1], number > 0, number < classes,
            classes <= Self.mostClasses
        else {
            throw CacheError(.invalidArgument, "the cursor is not a position in the list of keys of the memcached tier")
        }
        (self.number, self.classes) = (number, classes)
    }

    /// The cursor of the next page; `nil` on the last one.
    var next: String? { self.number + 1 < self.classes ? "\(self.number + 1):\(self.classes)" : nil }

    mutating func add(_ name: String) {
        guard self.has(name) else { return }
        self.names.append(name)
        // Later pages keep the classes of the first one.
        while self.names.count > self.limit, self.number == 0, self.classes < Self.mostClasses {
            self.classes *= 2
            self.names = self.names.filter { self.has($0) }
        }
    }

    private func has(_ name: String) -> Bool {
        PlacementHash.mixed(FNV1a.hash(name.utf8)) % self.classes == self.number
    }
}
