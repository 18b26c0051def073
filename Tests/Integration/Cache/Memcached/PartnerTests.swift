// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastMemcached
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Programs that use other libraries on the same servers.
@Suite("Memcached shared with others", .timeLimit(.minutes(5)))
struct PartnerTests {
    private static let rounds = 200
    private static let isInstalled = access("/usr/lib/python3/dist-packages/pymemcache/__init__.py", R_OK) == 0

    @Test(.enabled(if: isInstalled, "install the package python3-pymemcache"))
    func `pymemcache finds our values and we find its, and no change of a shared counter is lost`() async throws {
        var servers: [TestServer] = []
        for _ in 0..<3 { servers.append(try await TestServer.memcached()) }
        let hosts = servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        let every = try MemcachedClient(MemcachedConfiguration(url: "memcached://\(hosts)?timeout=20s&ring=pymemcache"))
        let one = try MemcachedClient(MemcachedConfiguration(url: servers[0].url()))
        for number in 0..<Self.rounds { try await every.set("swift-\(number)", value: Array("value \(number)".utf8)) }
        try await one.set("counter", value: Array("0".utf8))
        let directory = #filePath.split(separator: "/").dropLast().reduce(into: "") { $0 += "/\($1)" }
        let ports = servers.map { "\($0.port)" }.joined(separator: ",")
        // Debian's own interpreter, which has Debian's pymemcache.
        let partner = try ChildProcess(
            "/usr/bin/python3",
            arguments: ["\(directory)/Partners/PymemcachePartner.py", ports, "\(Self.rounds)"]
        )
        defer { partner.kill() }
        try await eventually("pymemcache did not begin") { try await one.get("begun") != nil }
        for _ in 0..<Self.rounds {
            while true {
                let item = try #require(try await one.get("counter"))
                let next = (Int(String(decoding: item.value, as: UTF8.self)) ?? 0) + 1
                if try await one.set("counter", value: Array("\(next)".utf8), condition: .unchanged(item.cas)) { break }
            }
        }
        try await eventually("pymemcache did not end") { try await one.get("found") != nil }
        #expect(try await one.get("found")?.value == Array("\(Self.rounds)".utf8))
        #expect(try await one.get("counter")?.value == Array("\(2 * Self.rounds)".utf8))
        for number in 0..<Self.rounds {
            #expect(try await every.get("python-\(number)")?.value == Array("value \(number)".utf8))
        }
    }

    @Test func `a value or a deletion of another program at the key of an entry makes it missing`() async throws {
        let server = try await TestServer.memcached()
        let (tier, other) = (
            try MemcachedTier(url: server.url()), try MemcachedClient(MemcachedConfiguration(url: server.url()))
        )
        let write = TierWrite(key: "x", payload: [1], timeToLive: .seconds(600))
        _ = try await tier.write([write], in: "n")
        try await other.set("hfc:n:x", value: Array("something else".utf8))
        let foreign = try await tier.read(["x"], in: "n").entries[0]
        #expect(foreign.payload == nil && foreign.version > 0)
        var next = write
        next.condition = .version(foreign.version)
        guard case .written = try await tier.write([next], in: "n")[0] else {
            Issue.record("a value of another program was not replaced")
            return
        }
        #expect(try await tier.read(["x"], in: "n").entries[0].payload == [1])
        // A load that began before another program deleted the placeholder is not shared.
        _ = try await tier.read(["y"], in: "n")
        #expect(try await other.delete("hfc:n:y"))
        let late = TierWrite(key: "y", payload: [1], timeToLive: .seconds(600), condition: .version(0))
        guard case .refused = try await tier.write([late], in: "n")[0] else {
            Issue.record("a value was written after a deletion")
            return
        }
    }
}
