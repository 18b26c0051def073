// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
package import HoldfastTiers

/// Inspection of the data on the servers, for operators.
extension RedisCacheTier: CountingTier {
    /// How many slots to probe, so that one of several nodes is unlikely to have them all.
    private static let probes = 32

    /// The remaining lifetime of a key.
    package enum Remainder: Sendable, Hashable {
        /// The key does not exist, or is a placeholder.
        case nothing
        /// The key never expires, so it belongs to another program.
        case forever
        /// The key expires after this time.
        case ends(Duration)
    }

    /// Returns the remaining lifetime of a key, whether it holds an entry, a tombstone or another value.
    ///
    /// Takes two round trips.
    ///
    /// - Parameters:
    ///   - key: The key of the entry.
    ///   - namespace: The namespace.
    /// - Returns: The remaining lifetime.
    /// - Throws: `CacheError`.
    package func remainder(of key: String, in namespace: String) async throws -> Remainder {
        try CacheLimits.check([key], in: namespace)
        let name = self.keys(namespace).entry(key)
        return try await withCacheErrors(prefix: self.prefix) { () async throws(LockError) in
            if case .placeholder? = try await self.record(at: name)?.kind { return .nothing }
            let reply = try await self.client.run(["PTTL", name], on: .slot(RedisSlot(of: name)))
            guard let milliseconds = reply.number else { throw CacheFailure.unreadable }
            return milliseconds == -2 ? .nothing : milliseconds < 0 ? .forever : .ends(.milliseconds(milliseconds))
        }
    }

    /// Whether a `PythonCacheTier` on the same servers has a cache of this name, judging by the keys of its notes.
    ///
    /// - Parameters:
    ///   - namespace: The name of the cache.
    ///   - deadline: When to stop scanning.
    /// - Returns: Whether such a key was found.
    /// - Throws: `CacheError`.
    package func hasPythonCache(_ namespace: String, until deadline: ContinuousClock.Instant) async throws -> Bool {
        let pattern = "hfp:[mn]*[:_]\(CacheKeys.literal(namespace)):*"
        return try await withCacheErrors(prefix: self.prefix) { () async throws(LockError) in
            for master in try await self.masters() {
                var cursor: UInt64 = 0
                repeat {
                    let page = try await self.client.scan(matching: pattern, from: cursor, on: .master(master))
                    if !page.keys.isEmpty { return true }
                    cursor = page.next
                } while cursor != 0 && ContinuousClock.now < deadline
            }
            return false
        }
    }

    // MARK: - Counting

    /// Counts the keys of a page.
    ///
    /// Scans all keys of the servers in small steps. Keys that change meanwhile may be missing or counted twice. The
    /// Redis user needs the command `STRLEN`, which ``RedisCachePermissions`` does not include.
    ///
    /// - Parameters:
    ///   - namespace: The namespace; `nil` for all.
    ///   - cursor: `nil` for the first page, then ``KeyCountPage/next`` of the page before.
    /// - Returns: A page. It can be empty although more pages follow.
    /// - Throws: `CacheError`.
    package func countKeys(of namespace: String?, after cursor: String?) async throws -> KeyCountPage {
        let (items, next) = try await self.scan(namespace, after: cursor)
        let counted = try await withCacheErrors(prefix: self.prefix) { () async throws(LockError) in
            try await self.client.atOnce(items) { item throws(LockError) in
                try await self.count(item.item, at: item.key)
            }
        }
        var page = KeyCountPage(counts: [:], next: next)
        let names = namespace.map { self.keys($0) }
        for (item, counts) in zip(items, counted) {
            page.counts[Array(CacheKeys.unescaped(item.name).utf8), default: KeyCounts()].add(counts)
            if counts.entries > 0, let key = names?.key(from: Array(item.key.utf8)) {
                page.sizes.append((key, Int(counts.bytes)))
            }
        }
        return page
    }

    /// Deletes the invalid entries among a page of keys, also on a server without free memory.
    package func discard(_ entries: InvalidEntries, after cursor: String?) async throws -> (count: Int, next: String?) {
        let (items, next) = try await self.scan(entries.namespace, after: cursor)
        let spared = entries.spared.map { self.keys(entries.namespace).entry($0) }
        let keys = items.filter { $0.item == .entry && $0.key != spared }.map(\.key)
        let replies = try await withCacheErrors(prefix: self.prefix) { () async throws(LockError) in
            try await self.client.atOnce(keys) { key throws(LockError) in
                try await self.client.run(CacheScripts.discard, keys: [key], arguments: [String(entries.generation)])
            }
        }
        return (replies.count { $0.number == 1 }, next)
    }

    private typealias ScannedKey = (name: String, key: String, item: CacheKeys.Item)

    /// Lists a page of the keys of one cache, or of all.
    private func scan(_ namespace: String?, after cursor: String?) async throws -> ([ScannedKey], next: String?) {
        let parts = (cursor ?? "0:0").split(separator: ":", omittingEmptySubsequences: false)
        guard parts.count == 2, let number = Int(parts[0]), number >= 0, let position = UInt64(parts[1]) else {
            throw CacheError(.invalidArgument, "the cursor is not one of the redis tier")
        }
        // The pattern matches the keys of entries and, with braces, of generations.
        let name = namespace.map { CacheKeys.escaped($0) }
        let inner = name.map { CacheKeys.literal($0) + "*" } ?? ""
        return try await withCacheErrors(prefix: self.prefix) { () async throws(LockError) in
            let masters = try await self.masters()
            guard number < masters.count else { return ([], nil) }
            let glob = CacheKeys.literal(self.prefix) + "*" + inner
            let (found, next) = try await self.client.scan(matching: glob, from: position, on: .master(masters[number]))
            var items: [ScannedKey] = []
            for bytes in found {
                guard let key = String(validating: bytes, as: UTF8.self),
                    let (owner, item) = CacheKeys.item(at: key, prefix: self.prefix),
                    name.map({ $0.utf8.elementsEqual(owner.utf8) }) ?? true
                else { continue }
                items.append((owner, key, item))
            }
            let isLast = next == 0 && number + 1 == masters.count
            return (
                items, isLast ? nil : next == 0 ? "\(number + 1):0" : "\(number):\(next)"
            )
        }
    }

    /// Checks that a single server is not a node of a cluster, where it would list only a part of the keys.
    ///
    /// Takes one round trip. It reads keys of many slots, because a node answers with an error for slots of other
    /// nodes.
    ///
    /// - Throws: `CacheError` with code `tierRefused` if the server is a node of a cluster.
    package func refuseNode() async throws {
        guard case .one(let master) = self.connection.access.servers else { return }
        _ = try await withCacheErrors(prefix: self.prefix) { () async throws(LockError) in
            let commands = (0..<Self.probes).map { ["GETRANGE", "\(self.prefix)probe:\($0)", "0", "0"] }
            return try await self.client.read(on: master.connection, commands)
        }
    }

    /// Returns the address of the master with the generations of a namespace; `nil` if it is not known.
    package func masterOfGenerations(in namespace: String) -> String? {
        self.connection.access.knownMaster(of: self.keys(namespace).generations)?.displayAddress
    }

    func masters() async throws(LockError) -> [RedisMaster] {
        switch self.connection.access.servers {
        case .one(let master): [master]
        case .cluster(let cluster): try await cluster.masters()
        }
    }

    private func count(_ item: CacheKeys.Item, at key: String) async throws(LockError) -> KeyCounts {
        var keyCounts = KeyCounts()
        do throws(LockError) {
            let target = RedisClient.Destination.slot(RedisSlot(of: key))
            switch item {
            case .tag: keyCounts.marks = 1
            case .generations:
                let reply = try await self.client.run(["GET", key], on: target)
                guard case .string(let bytes) = reply else { return keyCounts }
                if let generations = GenerationRecord.parse(bytes)?.marks {
                    keyCounts.marks = Int64(generations.prefixes.count) + (generations.all > 0 ? 1 : 0)
                } else {
                    keyCounts.foreign = 1
                }
            case .entry:
                let head = try await self.client.run(
                    ["GETRANGE", key, "0", String(CacheRecord.longestHead - 1)],
                    on: target
                )
                guard case .string(let bytes) = head, !bytes.isEmpty else { return keyCounts }
                switch CacheRecord(bytes)?.kind {
                case nil: keyCounts.foreign = 1
                case .placeholder?: break
                case .tombstone?: keyCounts.tombstones = 1
                case .entry?, .ending?:
                    keyCounts.entries = 1
                    keyCounts.bytes = try await self.client.run(["STRLEN", key], on: target).number ?? 0
                }
            }
        } catch {
            guard (error.underlying as? RedisErrorLine)?.kind == "WRONGTYPE" else { throw error }
            keyCounts.foreign = 1
        }
        return keyCounts
    }

    // MARK: - Servers

    /// Statistics of a server.
    package struct ServerFigures: Sendable, Hashable {
        /// The address of the server.
        package var address: String
        /// The values of ``RedisCacheTier/serverFields`` that the server reports.
        package var numbers: [String: Int64]
        /// Whether it evicts keys at its limit.
        var evicts = false
    }

    /// The fields of `INFO` that describe the use of a server as a cache.
    ///
    /// They are the memory in use and its limit (0 for none), the numbers of reads that found a key and that did not,
    /// and the numbers of evicted and of expired keys.
    package static let serverFields = [
        "used_memory", "maxmemory", "keyspace_hits", "keyspace_misses", "evicted_keys", "expired_keys",
    ]

    /// Reads the statistics of all masters, which cover all their clients and not only caches.
    ///
    /// Takes one round trip to each master.
    ///
    /// - Returns: The statistics of each master.
    /// - Throws: `CacheError`.
    package func figures() async throws -> [ServerFigures] {
        try await withCacheErrors(prefix: self.prefix) { () async throws(LockError) in
            var figures: [ServerFigures] = []
            for master in try await self.masters() {
                let info = try await self.client.run(["INFO"], on: .master(master)).text ?? ""
                var numbers: [String: Int64] = [:]
                for line in info.split(whereSeparator: \.isNewline) {
                    let parts = line.split(separator: ":", maxSplits: 1)
                    guard parts.count == 2, Self.serverFields.contains(String(parts[0])) else { continue }
                    numbers[String(parts[0])] = Int64(parts[1])
                }
                let policy = Handshake.field("maxmemory_policy", of: info) ?? "noeviction"
                // Behind Sentinel, the address is known only after the command.
                figures.append(
                    ServerFigures(address: master.displayAddress, numbers: numbers, evicts: policy != "noeviction")
                )
            }
            return figures
        }
    }
}

extension CacheKeys {
    /// The kind of value at a key.
    enum Item: Sendable, Hashable {
        case entry, generations, tag
    }

    /// Parses a key of a cache; `nil` for other keys.
    ///
    /// The result contains the namespace in its escaped form.
    static func item(at key: String, prefix: String) -> (name: String, item: Item)? {
        let bytes = Array(key.utf8)
        guard bytes.starts(with: prefix.utf8) else { return nil }
        let rest = bytes[prefix.utf8.count...]
        let isGenerationKey = rest.first == UInt8(ascii: "{")
        guard let end = rest.firstIndex(of: UInt8(ascii: isGenerationKey ? "}" : ":")),
            let name = String(validating: rest[rest.startIndex + (isGenerationKey ? 1 : 0)..<end], as: UTF8.self),
            !name.isEmpty
        else { return nil }
        let item: Item
        if isGenerationKey {
            let tail = rest[(end + 1)...]
            if tail.elementsEqual(":m".utf8) {
                item = .generations
            } else if tail.starts(with: ":t:".utf8) {
                item = .tag
            } else {
                return nil
            }
        } else {
            item = .entry
        }
        return (name, item)
    }

    /// Returns the namespace for the form that it has in keys.
    static func unescaped(_ name: String) -> String {
        let codes: [[UInt8]: Character] = [
            Array("%3A".utf8): ":", Array("%7B".utf8): "{", Array("%7D".utf8): "}", Array("%25".utf8): "%",
        ]
        // Compare bytes: the last letter of a code can form one `Character` with the text after it.
        var (text, rest) = ([UInt8](), Array(name.utf8)[...])
        while let byte = rest.first {
            if let sign = codes[Array(rest.prefix(3))]?.asciiValue {
                text.append(sign)
                rest = rest.dropFirst(3)
            } else {
                text.append(byte)
                rest = rest.dropFirst()
            }
        }
        return String(decoding: text, as: UTF8.self)
    }
}
