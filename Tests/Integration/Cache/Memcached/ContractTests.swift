// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastContracts
import HoldfastMemcached
import HoldfastTestSupport
import Testing

@Suite("MemcachedTier keeps the contract", .timeLimit(.minutes(5)))
struct ContractTests {
    /// The server counts whole seconds.
    private static let shortLife: Duration = .seconds(12)

    @Test(arguments: TierContract.cases)
    func `on one server`(_ promise: TierContract.Case) async throws {
        let url = try await SharedServers.memcached.url()
        try await promise.check(TierContract.Subject(shortLife: Self.shortLife) { try MemcachedTier(url: url) })
    }

    @Test(arguments: TierContract.cases)
    func `on three servers`(_ promise: TierContract.Case) async throws {
        let hosts = try await Self.three.value.map { "127.0.0.1:\(try $0.running().port)" }
        let url = "memcached://\(hosts.joined(separator: ","))?timeout=60s"
        try await promise.check(TierContract.Subject(shortLife: Self.shortLife) { try MemcachedTier(url: url) })
    }

    private static let three = SharedResource {
        var servers: [TestServer] = []
        for _ in 0..<3 { servers.append(try await TestServer.memcached(["-m", "128"])) }
        return servers
    }
}
