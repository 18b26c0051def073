// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastContracts
import HoldfastCore
import HoldfastOperators
import HoldfastRedis
import HoldfastRedisCache
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

@Suite("A cache on a Redis that answers with errors", .fault, .timeLimit(.minutes(5)), .serialized)
struct ServerErrorTests {
    @Test(.row("R14"), arguments: [false, true])
    func `a cache server without free memory forgets old values, and the bus tells the others`(
        usesStream: Bool
    ) async throws {
        let server = try await RedisServer()
        let services = try (0..<2).map { _ in
            let redis = try RedisCacheConnection(url: server.url + "?timeout=20s")
            let bus: any CacheBus = usesStream ? RedisStreamBus(redis) : RedisCacheBus(redis)
            return try CacheService(tier: RedisCacheTier(redis), bus: bus)
        }
        let caches = try services.map { service in
            try service.sharedCache("n", of: String.self, keyedBy: String.self) {
                ($0.options.timeToLive, $0.options.staleIfError) = (.seconds(600), .seconds(600))
            }
        }
        let changes: KeyValuePairs<String, (String) async throws -> Void> = [
            "remove": { try await caches[0].remove($0) }, "expire": { try await caches[0].expire($0) },
            "tag": { try await caches[0].invalidate(tag: $0) },
            "prefix": { try await caches[0].invalidate(prefix: $0) },
            "all": { _ in try await caches[0].invalidateAll() },
        ]
        try await withCacheService(services[0]) { _ in
            try await withCacheService(services[1]) { _ in
                try await eventually { services.allSatisfy(\.isListening) }
                for key in changes.map(\.key) + ["set"] {
                    try await caches[1].set("old", for: key, options: caches[1].options.with { $0.tags = [key] })
                }
                try server.execute("CONFIG", "SET", "maxmemory", "1")
                let error = await #expect(throws: CacheError.self) { try await caches[0].set("new", for: "set") }
                #expect(error?.code == .tierRefused && error?.message.contains("OOM") == true)
                #expect(try await caches[0].get("set") == nil)
                for (key, change) in changes {
                    #expect(try await caches[0].get(key) == "old")
                    try await change(key)
                    #expect(try await caches[0].get(key) == nil, "\(key)")
                    try await eventually("the other process is not told") { caches[1].cached(key) == nil }
                }
                // The server gets no further keys, and memory still saves loads.
                try await caches[0].remove("missing")
                for text in ["1", "2"] { #expect(try await caches[0].value(for: "missing") { text } == "1") }
                #expect(try server.execute("EXISTS", "hfc:n:missing") == "0")
            }
        }
    }

    @Test
    func `an operator who cannot replace a value removes it, and tells the services`() async throws {
        let server = try await RedisServer()
        let redis = try RedisCacheConnection(url: server.url + "?timeout=20s")
        let (tier, bus) = (try RedisCacheTier(redis), MemoryCacheBus())
        let editor = TierEditor(try TierInspector(tier, namespace: "n"), bus: bus)
        let drafts = [TierEditor.Draft(key: "k", value: [0x31])]
        _ = try await editor.write(drafts)
        let log = BusLog(bus)
        try server.execute("CONFIG", "SET", "maxmemory", "1")
        _ = await #expect(throws: CacheError.self) { try await editor.write(drafts) }
        #expect(try await tier.get("k").payload == nil)
        try await log.wait("the message") { !BusLog.messages($0).isEmpty }
    }

    @Test
    func `a stream bus starts on a server without free memory`() async throws {
        let server = try await RedisServer(arguments: ["--maxmemory", "1"])
        let bus = RedisStreamBus(try RedisCacheConnection(url: server.url + "?timeout=20s"))
        let log = BusLog(bus)
        try await running([bus]) { try await log.wait("for messages") { $0.contains(.listening) } }
    }

    @Test
    func `tier, bus and locks start on a server that cannot save, and entries are read`() async throws {
        let server = try await RedisServer()
        let redis = try RedisCacheConnection(url: server.url + "?timeout=20s")
        let (tier, bus) = (try RedisCacheTier(redis), RedisCacheBus(redis))
        _ = try await tier.put(CacheEntry.write("k"))
        // No file can take the place of a directory.
        #expect(mkdir("\(server.directory)/dump.rdb", 0o700) == 0)
        try server.execute("CONFIG", "SET", "save", "3600 1")
        try server.execute("BGSAVE")
        try await eventually { try server.execute("PING").contains("MISCONF") }
        try await tier.run()
        #expect(try await tier.get("k").payload != nil)
        let store = try RedisLockStore(url: server.url + "?timeout=20s")
        let locks = Task { try await store.run() }
        let log = BusLog(bus)
        try await running([bus]) { try await log.wait("for messages") { $0.contains(.listening) } }
        _ = await #expect(throws: LockError.self) { try await store.acquire(Make.request("x", lease: .seconds(60))) }
        locks.cancel()
        try await locks.value
    }

    /// The commands that make a server refuse a new client or its writes, and those that end this.
    private static let refusals: [[[String]]] = [
        [["ACL", "SETUSER", "app", "resetpass", ">other"], ["ACL", "SETUSER", "app", ">secret"]],
        [
            ["REPLICAOF", "127.0.0.1", String(ClosedPort.address.dropFirst("127.0.0.1:".count))],
            ["REPLICAOF", "NO", "ONE"],
        ],
        [["CONFIG", "SET", "min-replicas-to-write", "1"], ["CONFIG", "SET", "min-replicas-to-write", "0"]],
    ]

    @Test(arguments: refusals, [false, true])
    func `tier and bus work again after a refusal`(commands: [[String]], usesStream: Bool) async throws {
        let server = try await RedisServer()
        try server.execute("ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all")
        let redis = try RedisCacheConnection(url: "redis://app:secret@127.0.0.1:\(server.port)?timeout=500ms")
        let tier = try RedisCacheTier(redis)
        let bus: any CacheBus = usesStream ? RedisStreamBus(redis) : RedisCacheBus(redis)
        let log = BusLog(bus)
        try server.execute(commands[0])
        let runner = Task {
            while !Task.isCancelled {
                try? await bus.run()
                try? await Task.sleep(for: .milliseconds(50))
            }
        }
        defer { runner.cancel() }
        // The first refusal is at the start, the second one at a reconnect.
        for round in UInt8(0)..<2 {
            _ = await #expect(throws: CacheError.self) { try await tier.put(CacheEntry.write("k")) }
            try server.execute(commands[1])
            try await eventually("the tier does not work") { (try? await tier.put(CacheEntry.write("k"))) != nil }
            try await tier.run()
            try await eventually("the bus does not work") {
                try? await bus.publish([round])
                return log.events.contains(.message([round]))
            }
            try server.execute(commands[0])
            try server.execute("CLIENT", "KILL", "USER", "app")
        }
    }
}
