// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastMemcached
import HoldfastTestSupport
import HoldfastTesting
import Testing
import TierTestSupport

/// A proxy keeps a request, resets the connection of its client, and delivers the request after later calls.
@Suite("A write that arrives after its call has failed", .timeLimit(.minutes(5)))
struct LateWriteTests {
    private let namespace = SharedServers.uniqueName()
    private let long = CacheLimits.tombstoneTTL

    private func write(_ key: String, payload: some Sequence<UInt8>, to tier: any CacheTier) async throws {
        let write = TierWrite(key: key, payload: Array(payload), timeToLive: .seconds(600))
        _ = try await tier.write([write], in: self.namespace)
    }

    @Test(arguments: TierKind.allCases)
    func `does not bring a value back after the tombstone was evicted`(_ kind: TierKind) async throws {
        let server = try await kind.start(kind == .hazelcast ? ["--capacity", "8"] : [])
        let proxy = try FaultProxy(to: server.port, isFramed: false)
        let url = server.url() + (kind == .nats ? "&size=1MB" : "")
        let (slow, other) = (
            try kind.tier(url.replacing(":\(server.port)", with: ":\(proxy.port)")), try kind.tier(url)
        )
        proxy.intercept(requestWith: Array("old value".utf8))
        await #expect(throws: CacheError.self) { try await self.write("k", payload: "old value".utf8, to: slow) }
        _ = try await other.remove(["k"], in: self.namespace, keepFor: self.long)
        if kind == .memcached {
            #expect(try await MemcachedClient(MemcachedConfiguration(url: url)).delete("hfc:\(self.namespace):k"))
        } else {
            for number in 0..<10 {
                try await self.write("\(number)", payload: repeatElement(0, count: 150_000), to: other)
                // Keeps the generations, whose loss would end all entries.
                _ = try await other.invalidate(.tag("t"), in: self.namespace, keepFor: self.long)
            }
            #expect(try await other.read(["k"], in: self.namespace).entries == [.absent])
        }
        try await proxy.deliverIntercepted()
        #expect(try await other.read(["k"], in: self.namespace).entries == [.absent])
        server.kill()
    }

    @Test(arguments: TierKind.allCases)
    func `does not remove a later value`(_ kind: TierKind) async throws {
        let server = try await kind.shared
        let proxy = try FaultProxy(to: server.port, isFramed: false)
        let slow = try kind.tier(server.url().replacing(":\(server.port)", with: ":\(proxy.port)"))
        let other = try kind.tier(server.url())
        try await self.write("k", payload: [1], to: other)
        proxy.intercept(requestWith: Array((kind == .memcached ? "HFM1" : "HFK1").utf8))
        await #expect(throws: CacheError.self) { try await slow.remove(["k"], in: self.namespace, keepFor: self.long) }
        try await self.write("k", payload: [2], to: other)
        try await proxy.deliverIntercepted()
        #expect(try await other.read(["k"], in: self.namespace).entries[0].payload == [2])
    }
}
