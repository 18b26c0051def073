// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastContracts
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

/// Servers by name, and processes that use lists of them.
private final class Servers: Sendable {
    let clock = ManualClock()
    let all: [String: MemoryCacheTier]

    init(_ names: String = "abc") {
        let clock = self.clock
        self.all = Dictionary(uniqueKeysWithValues: names.map { (String($0), MemoryCacheTier(clock: clock)) })
    }

    func tier(_ names: String = "abc", mayBegin: Bool = true) throws -> ShardedTier {
        let shards = names.compactMap { name in self.all[String(name)].map { ShardedTier.Shard(String(name), tier: $0) }
        }
        return try ShardedTier(shards, mayBegin: mayBegin, clock: self.clock)
    }

    /// Starts a process that reads keys, and returns which of them it had to load.
    func loads(_ keys: [String], with names: String = "abc", log: Node.Log = Node.Log()) async throws -> [String] {
        let loaded = Kept<String>()
        let service = try CacheService(tier: try self.tier(names), observer: log, clock: self.clock)
        let cache = try service.sharedCache("test", of: String.self, keyedBy: String.self)
        try await withCacheService(service) { _ in
            for key in keys {
                let value = try await cache.value(for: key) {
                    loaded.add(key)
                    return "value of \(key)"
                }
                #expect(value == "value of \(key)")
            }
        }
        return loaded.all
    }

    /// Returns the first key that a server has.
    func key(on name: String, of names: String = "abc") throws -> String {
        let tier = try self.tier(names)
        return try #require((0..<1000).map { "k\($0)" }.first { tier.shard(of: $0, in: "test") == name })
    }
}

/// A shard that can refuse all calls, and whose data can be replaced.
private final class Replaceable: CacheTier {
    let name = "replaceable"
    let keyspace: String
    /// The data; `nil` to refuse.
    let data: Mutex<MemoryCacheTier?>

    init(_ data: MemoryCacheTier?, keyspace: String = "") {
        self.keyspace = keyspace
        self.data = Mutex(data)
    }

    private func base() throws -> MemoryCacheTier {
        guard let data = self.data.withLock({ $0 }) else { throw CacheError(.tierRefused, "wrong password") }
        return data
    }

    func run() async throws {
        _ = try self.base()
        try await Task.sleep(for: .seconds(3600))
    }

    func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try await self.base().read(keys, in: namespace)
    }

    func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try await self.base().write(writes, in: namespace)
    }

    func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try await self.base().remove(keys, in: namespace, keepFor: keepFor)
    }

    func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
        try await self.base().invalidate(scope, in: namespace, keepFor: keepFor)
    }

    func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try await self.base().marks(of: tags, in: namespace)
    }

    func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try await self.base().keys(in: namespace, prefix: prefix, after: cursor)
    }
}

@Suite("Several servers as one tier", .timeLimit(.minutes(15)))
struct ShardedTierTests {
    private let servers = Servers()

    @Test
    func `a tier that combines others counts time as coarsely as the coarsest of them`() throws {
        let exact = MemoryCacheTier()
        var coarse = ForwardingTier(inner: MemoryCacheTier())
        coarse.timeUncertainty = .seconds(2)
        let sharded = try ShardedTier([ShardedTier.Shard("a", tier: exact), ShardedTier.Shard("b", tier: coarse)])
        #expect(sharded.timeUncertainty == .seconds(2))
    }
    private let keys = (0..<60).map { "k\($0)" }

    @Test("keep the contract of tiers", arguments: TierContract.cases)
    func contract(_ promise: TierContract.Case) async throws {
        let servers = self.servers
        try await promise.check(TierContract.Subject(pass: { servers.clock.advance(by: $0) }) { try servers.tier() })
    }

    @Test("each have a share of the keys, and other processes find all of them")
    func shares() async throws {
        #expect(try await self.servers.loads(self.keys) == self.keys)
        #expect(try await self.servers.loads(self.keys) == [])
        for server in self.servers.all.values { #expect(server.counts.writes > 5) }
    }

    @Test("lose only the keys of a server that is down, and the cache goes on using the others")
    func serverDown() async throws {
        _ = try await self.servers.loads(self.keys)
        self.servers.all["b"]?.fault = .fail
        let tier = try self.servers.tier()
        let (calls, log) = (self.servers.all["b"]?.counts.reads ?? 0, Node.Log())
        let lost = self.keys.filter { tier.shard(of: $0, in: "test") == "b" }
        #expect(!lost.isEmpty && lost.count < self.keys.count)
        #expect(try await self.servers.loads(self.keys, log: log) == lost)
        #expect(!log.all.contains { if case .tierOutage = $0 { true } else { false } })
        // After three failures the server is left alone for a while.
        #expect((self.servers.all["b"]?.counts.reads ?? 0) - calls <= 3)
        // One read of many keys returns what there is.
        let reading = try await tier.read(self.keys, in: "test")
        #expect(reading.entries.count { $0.payload == nil } == lost.count)
        await #expect(throws: CacheError.self) { try await tier.read(lost, in: "test") }
        self.servers.all["b"]?.fault = .none
        self.servers.clock.advance(by: .seconds(60))
        #expect(try await self.servers.loads(self.keys) == [])
    }

    @Test("use no entry whose invalidation was lost with the first server's data")
    func generationsLost() async throws {
        let key = try self.servers.key(on: "c")
        #expect(try await self.servers.loads([key]) == [key])
        _ = try await self.servers.tier().invalidate(.tag("t"), in: "test", keepFor: .seconds(60))
        #expect(try await self.servers.loads([key]) == [])
        self.servers.all["a"]?.forget()
        // An invalidation after the loss does not make older entries valid.
        _ = try await self.servers.tier().invalidate(.tag("other"), in: "test", keepFor: .seconds(60))
        #expect(try await self.servers.loads([key]) == [key])
        #expect(try await self.servers.loads([key]) == [])
    }

    private func tier(of shards: any CacheTier...) throws -> ShardedTier {
        try ShardedTier(zip("abc", shards).map { ShardedTier.Shard(String($0), tier: $1) }, clock: self.servers.clock)
    }

    @Test("use no entry whose invalidation is missing because the first server came back with older data")
    func generationsRolledBack() async throws {
        let (older, newer, second) = (MemoryCacheTier(), MemoryCacheTier(), MemoryCacheTier())
        _ = try await self.tier(of: older, second).read([], in: "test")
        let (first, key) = (Replaceable(newer), try self.servers.key(on: "b", of: "ab"))
        let tier = try self.tier(of: first, second)
        var envelope = Envelope(codec: 1)
        envelope.generation = try await tier.read([], in: "test").marks.current
        envelope.tags = ["t"]
        let write = TierWrite(key: key, payload: envelope.encoded(for: key, in: "test"), timeToLive: .seconds(600))
        _ = try await tier.write([write], in: "test")
        _ = try await tier.invalidate(.tag("t"), in: "test", keepFor: .seconds(600))
        first.data.withLock { $0 = older }
        #expect(try await tier.read([key], in: "test").entries[0].payload == nil)
    }

    @Test("report a server that refuses the client at once, and go on using the others")
    func serverRefuses() async throws {
        let tier = try self.tier(of: Replaceable(MemoryCacheTier()), Replaceable(nil))
        let error = await #expect(throws: CacheError.self) { try await tier.run() }
        #expect(error?.code == .tierRefused)
        let key = try self.servers.key(on: "a", of: "ab")
        _ = try await tier.write([TierWrite(key: key, payload: [1], timeToLive: .seconds(600))], in: "test")
        #expect(try await tier.read(self.keys, in: "test").entries.compactMap(\.payload) == [[1]])
    }

    @Test("ignore no message of a list that has another first server")
    func keyspaces() throws {
        let (one, other) = (Replaceable(nil, keyspace: "0/x"), Replaceable(nil, keyspace: "1/x"))
        #expect(try self.tier(of: one, one).keyspace == "0/x")
        #expect(try self.tier(of: one, other).keyspace == "")
    }

    @Test("begin anew when a server is added, and when it is taken away again")
    func otherList() async throws {
        #expect(try await self.servers.loads(self.keys, with: "ab") == self.keys)
        #expect(try await self.servers.loads(self.keys, with: "abc") == self.keys)
        #expect(try await self.servers.loads(self.keys, with: "abc") == [])
        #expect(try await self.servers.loads(self.keys, with: "ab") == self.keys)
        #expect(try await self.servers.loads(self.keys, with: "ab") == [])
    }

    @Test("few keys move to another server when one is added")
    func movesLittle() throws {
        let (before, after) = (try self.servers.tier("ab"), try self.servers.tier("abc"))
        let keys = (0..<3000).map { "k\($0)" }
        let moved = keys.filter { before.shard(of: $0, in: "n") != after.shard(of: $0, in: "n") }
        #expect(moved.allSatisfy { after.shard(of: $0, in: "n") == "c" })
        #expect((800...1200).contains(moved.count))
    }

    @Test("are not changed by an operator who names other servers")
    func operators() async throws {
        let key = try self.servers.key(on: "c")
        #expect(try await self.servers.loads([key]) == [key])
        let right = try self.servers.tier(mayBegin: false)
        #expect(try await right.read([key], in: "test").entries[0].payload != nil)
        let wrong = try self.servers.tier("ab", mayBegin: false)
        for call in [
            { _ = try await wrong.read([key], in: "test") },
            { _ = try await wrong.remove([key], in: "test", keepFor: .seconds(1)) },
        ] as [() async throws -> Void] {
            let error = await #expect(throws: CacheError.self) { try await call() }
            #expect(error?.message.contains("another list of servers") == true)
        }
        #expect(try await self.servers.loads([key]) == [])
    }

    @Test("need different names and weights in range")
    func refusals() {
        let tier = MemoryCacheTier()
        let lists: [[ShardedTier.Shard]] = [
            [], [ShardedTier.Shard("a", tier: tier), ShardedTier.Shard("a", tier: tier)],
            [ShardedTier.Shard("a", tier: tier, weight: 0)],
        ]
        for shards in lists { #expect(throws: CacheError.self) { try ShardedTier(shards) } }
    }
}
