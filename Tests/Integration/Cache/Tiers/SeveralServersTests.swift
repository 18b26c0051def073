// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastMemcached
import HoldfastNATS
import HoldfastTestSupport
import HoldfastTesting
import Testing
import TierTestSupport

/// Clients begin at a random server of their list, so each test uses several clients.
@Suite("One server of several does not stop a tier or a bus", .timeLimit(.minutes(15)))
struct SeveralServersTests {
    private let name = SharedServers.uniqueName()

    private func url(_ kind: TierKind, of servers: [TestServer]) -> String {
        "\(kind)://\(servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ","))?timeout=60s"
    }

    @Test(arguments: [
        (TierKind.nats, ["--auth", "rotated"]), (.hazelcast, ["--login", "u:p"]), (.hazelcast, ["--starting"]),
    ])
    func `a server that refuses the login is passed over`(_ kind: TierKind, arguments: [String]) async throws {
        let url = self.url(kind, of: [try await kind.shared])
        let refusing = try await kind.start(arguments)
        defer { refusing.kill() }
        let both = url.replacing("://", with: "://127.0.0.1:\(refusing.port),")
        for _ in 0..<12 {
            #expect(try await kind.tier(both).read(["k"], in: self.name).entries == [.absent])
            guard kind == .nats else { continue }
            let bus = try NATSCacheBus(url: both + "&subject=\(self.name)")
            let running = Task { try await bus.run() }
            defer { running.cancel() }
            try await bus.publish([1])
        }
    }

    @Test(arguments: [TierKind.nats, .hazelcast])
    func `a server that is cut off from the data is left after one call`(_ kind: TierKind) async throws {
        let cutOff = kind == .nats ? try await TestServer.nats() : try await kind.start(["--minority"])
        defer { cutOff.kill() }
        let url = self.url(kind, of: [cutOff, try await kind.shared])
        for _ in 0..<12 {
            let tier = try kind.tier(url)
            _ = try? await tier.read(["k"], in: self.name)
            #expect(try await tier.read(["k"], in: self.name).entries == [.absent])
        }
    }

    @Test(arguments: ["marks", "other"])
    func `keys are removed from the other Memcached servers, also in one batch`(_ down: String) async throws {
        var servers: [TestServer] = []
        for _ in 0..<3 { servers.append(try await TierKind.memcached.start()) }
        defer { for server in servers { server.kill() } }
        let url = self.url(.memcached, of: servers) + "&names=a,b,c"
        let tier = try MemcachedTier(url: url)
        let away = (tier.client.ring.index(of: "hfc:test%m") + (down == "marks" ? 0 : 1)) % 3
        let keys = (0..<30).map { "k\($0)" }
        let lost = keys.filter { tier.client.ring.index(of: "hfc:test:\($0)") == away }
        let others = keys.filter { !lost.contains($0) }
        _ = try await tier.write(keys.map { TierWrite(key: $0, payload: [1], timeToLive: .seconds(600)) }, in: "test")
        servers[away].kill()
        await #expect(throws: CacheError.self) { try await tier.remove(keys, in: "test", keepFor: .seconds(600)) }
        for key in others { #expect(try await tier.client.get("hfc:test:\(key)")?.clientFlags == 0xE3 << 24) }
        await #expect(throws: CacheError.self) { try await tier.read(lost, in: "test") }
        try await TierKind.memcached.withCache(at: url) { cache in
            for key in others {
                for key in lost { await #expect(throws: CacheError.self) { try await cache.remove(key) } }
                try await cache.remove(key)
            }
        }
    }

    @Test func `Memcached is down as a whole when all its servers are`() async throws {
        let tier = try MemcachedTier(url: "memcached://\(ClosedPort.addresses.joined(separator: ","))")
        try await eventually {
            let error = await #expect(throws: CacheError.self) {
                try await tier.remove((0..<100).map { "k\($0)" }, in: "n", keepFor: .seconds(1))
            }
            return error?.isTierOutage == true
        }
    }

    @Test(arguments: [
        (TierKind.memcached, "a,b", "b,a"), (.memcached, "localhost", "127.0.0.1"), (.nats, "a,b", "B:4222,a"),
        (.hazelcast, "a,b", "B:5701,a"),
    ])
    func `processes hear each other however they name the servers`(_ kind: TierKind, one: String, other: String) throws
    {
        var message = BusMessage(origin: 1, sequence: 1, namespace: "n", changes: [])
        message.keyspace = try kind.tier("\(kind)://\(one)").keyspace
        #expect(message.concerns(try kind.tier("\(kind)://\(other)").keyspace))
    }
}
