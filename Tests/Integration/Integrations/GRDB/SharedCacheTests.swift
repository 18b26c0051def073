// SPDX-License-Identifier: Apache-2.0

import GRDB
import HoldfastGRDB
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Shared caches", .timeLimit(.minutes(15)))
struct SharedCacheTests {
    /// A process with a shared cache of names.
    private struct Node: Sendable {
        let caches: CacheService
        let names: SharedCache<String, String>

        init(tier: MemoryCacheTier, bus: MemoryCacheBus) throws {
            self.caches = try CacheService(tier: tier, bus: bus)
            self.names = try self.caches.sharedCache("names", of: String.self, keyedBy: String.self)
        }

        func names(from database: ObservedDatabase) async throws -> String {
            try await self.names.value(for: "all", from: database) { db in
                try db.fetchAll(Player.all()).map(\.name).joined(separator: " ")
            }
        }
    }

    @Test("a commit invalidates the entries of a shared cache in all processes")
    func commit() async throws {
        let (tier, bus) = (MemoryCacheTier(), MemoryCacheBus())
        let nodes = [try Node(tier: tier, bus: bus), try Node(tier: tier, bus: bus)]
        let stage = try await Stage()
        let database = try await ObservedDatabase(stage.pool, invalidating: nodes.map(\.names))
        try await withCacheService(nodes[0].caches) { _ in
            try await withCacheService(nodes[1].caches) { _ in
                try await eventually { nodes.allSatisfy(\.caches.isListening) }
                for node in nodes { #expect(try await node.names(from: database) == "Ann Bob Cid") }
                #expect(nodes[1].names.statistics().tierHits == 1)
                try await stage.write("UPDATE player SET name = 'Eve' WHERE id = 1")
                for node in nodes {
                    try await eventually { try await node.names(from: database) == "Eve Bob Cid" }
                }
            }
        }
    }

    @Test("after a write with ObservedDatabase, the next read of a shared cache returns the new value")
    func readYourWrites() async throws {
        let node = try Node(tier: MemoryCacheTier(), bus: MemoryCacheBus())
        let stage = try await Stage()
        let database = try await ObservedDatabase(stage.pool, invalidating: [node.names])
        try await withCacheService(node.caches) { _ in
            for name in ["Dan", "Eve", "Fay"] {
                _ = try await node.names(from: database)
                try await database.write { try $0.execute(sql: "UPDATE player SET name = ?", arguments: [name]) }
                #expect(try await node.names(from: database) == "\(name) \(name) \(name)")
            }
        }
    }

    @Test("a write succeeds while the tier is down, and the tier is invalidated after it has recovered")
    func outage() async throws {
        let tier = MemoryCacheTier()
        let node = try Node(tier: tier, bus: MemoryCacheBus())
        let stage = try await Stage()
        let database = try await ObservedDatabase(stage.pool, invalidating: [node.names])
        try await withCacheService(node.caches) { _ in
            #expect(try await node.names(from: database) == "Ann Bob Cid")
            tier.fault = .fail
            try await database.write { try $0.execute(sql: "DELETE FROM player WHERE id > 1") }
            #expect(node.names.cached("all") == nil)
            tier.fault = .none
            try await eventually { try await node.names(from: database) == "Ann" }
        }
    }

    @Test("commits before the cache service runs invalidate entries when it starts", arguments: [1, 2000])
    func early(count: Int) async throws {
        let (tier, bus) = (MemoryCacheTier(), MemoryCacheBus())
        let (first, late) = (try Node(tier: tier, bus: bus), try Node(tier: tier, bus: bus))
        let stage = try await Stage()
        let reader = try await ObservedDatabase(stage.pool, invalidating: [first.names])
        try await withCacheService(first.caches) { _ in
            let old = try await first.names(from: reader)
            #expect(old == "Ann Bob Cid")
        }
        // Another process, whose cache service is not running yet.
        let writer = try DatabaseQueue(path: stage.file)
        _ = try await ObservedDatabase(writer, invalidating: [late.names]) { $0.tablesByRow = ["player"] }
        try await writer.writeWithoutTransaction { db in
            try db.execute(sql: "PRAGMA synchronous = OFF")
            for id in 1...count {
                try db.inTransaction {
                    try Player(id: Int64(id), name: "Eve", teamID: nil).upsert(db)
                    return .commit
                }
            }
        }
        let database = try await ObservedDatabase(stage.pool, invalidating: [late.names])
        try await withCacheService(late.caches) { _ in
            try await eventually { try await late.names(from: database).hasPrefix("Eve") }
        }
    }
}
