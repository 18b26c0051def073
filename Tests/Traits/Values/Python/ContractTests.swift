// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastContracts
import HoldfastCore
import HoldfastPython
import HoldfastRedisCache
import HoldfastTestSupport
import RedisTestSupport
import Testing

/// Among Holdfast processes the plain layout keeps all guarantees of a tier.
@Suite("PythonCacheTier keeps the contract", .withPartners, .timeLimit(.minutes(15)))
struct PythonTierContractTests {
    @Test(arguments: TierContract.cases)
    func keeps(_ promise: TierContract.Case) async throws {
        let url = try await SharedServers.redis.value.url + "?timeout=60s"
        try await promise.check(
            TierContract.Subject(shortLife: .seconds(12)) {
                // The partner must go on reading invalidated entries, because the contract looks at them.
                let tier = try PythonCacheTier(
                    RedisCacheConnection(url: url),
                    partner: PythonPartner(
                        name: "bytes",
                        keys: PythonKeyRule(prefix: "p:"),
                        values: PythonValueRule(.json)
                    ),
                    deletesInvalidated: false
                )
                return EnvelopingTier(tier: tier)
            }
        )
    }

    @Test(arguments: [false, true])
    func `a write or a removal has no effect after its call has ended`(isRemoval: Bool) async throws {
        let server = try await SharedServers.redis.value
        let (detour, prefix) = (try await Detour(to: server.port), SharedServers.uniqueName("late") + ":")
        let partner = PythonPartner(name: "bytes", keys: PythonKeyRule(prefix: prefix), values: PythonValueRule(.json))
        let tier = EnvelopingTier(
            tier: try PythonCacheTier(RedisCacheConnection(url: detour.url + "?timeout=60s"), partner: partner)
        )
        @Sendable func change(_ key: String) async throws {
            guard isRemoval else {
                _ = try await tier.put(CacheEntry.write(key, "late"))
                return
            }
            _ = try await tier.remove([key], in: "n", keepFor: .seconds(600))
        }
        // The server knows the script. A write of the same key just before would make the outcome of the next unknown.
        try await change("other")
        detour.keepRequest(containing: "EVALSHA")
        let call = Task { try await change("k") }
        try await eventually { detour.hasRequest }
        detour.cut()
        try await call.value
        _ = try await tier.put(CacheEntry.write("k", "next"))
        try await detour.deliver()
        #expect(try await tier.get("k").payload == Array("next".utf8))
    }

    @Test(arguments: [false, true])
    func `a set that is sent again does not undo what has happened since its first copy`(isRemoved: Bool) async throws {
        let server = try await SharedServers.redis.value
        let (proxy, prefix) = (try FaultProxy(to: server.port, isFramed: false), SharedServers.uniqueName("again"))
        let partner = PythonPartner(name: "bytes", keys: PythonKeyRule(prefix: prefix), values: PythonValueRule(.json))
        func connect(to port: UInt16) throws -> EnvelopingTier {
            let connection = try RedisCacheConnection(url: "redis://127.0.0.1:\(port)?timeout=60s")
            return EnvelopingTier(tier: try PythonCacheTier(connection, partner: partner))
        }
        let (tier, other) = (try connect(to: proxy.port), try connect(to: server.port))
        _ = try await tier.put(CacheEntry.write("k", "first"))
        proxy.dropReplies()
        let call = Task { try await tier.put(CacheEntry.write("k", "code")) }
        // A copy that has arrived too late is not run, and nothing is lost then.
        let end = ContinuousClock.now + .seconds(5)
        try await eventually { try await other.get("k").payload == Array("code".utf8) || .now > end }
        if isRemoved { _ = try await other.remove(["k"], in: "n", keepFor: .seconds(600)) }
        proxy.refuse()
        proxy.cut()
        proxy.pass()
        #expect((try? await call.value) == nil ? isRemoved : !isRemoved)
        #expect(try await other.get("k").payload == (isRemoved ? nil : Array("code".utf8)))
    }
}

/// Puts the payloads of the contract into envelopes, as shared caches do.
private struct EnvelopingTier: CacheTier {
    let tier: PythonCacheTier

    var name: String { self.tier.name }

    func run() async throws {}

    func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        var reading = try await self.tier.read(keys, in: namespace)
        for (index, key) in keys.enumerated() {
            guard let payload = reading.entries[index].payload else { continue }
            let envelope = try Envelope(payload, for: key, in: namespace, limit: PythonCacheTier.maximumValue)
            reading.entries[index].payload = Array(envelope.payload)
        }
        return reading
    }

    func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try await self.tier.write(
            writes.map { write in
                var (write, envelope) = (write, Envelope(codec: PythonCacheCodec<Int>(PythonValueRule(.json)).id))
                envelope.payload = write.payload[...]
                envelope.generation = .max
                write.payload = envelope.encoded(for: write.key, in: namespace)
                return write
            },
            in: namespace
        )
    }

    func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try await self.tier.remove(keys, in: namespace, keepFor: keepFor)
    }

    func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
        try await self.tier.invalidate(scope, in: namespace, keepFor: keepFor)
    }

    func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try await self.tier.marks(of: tags, in: namespace)
    }

    func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try await self.tier.keys(in: namespace, prefix: prefix, after: cursor)
    }
}
