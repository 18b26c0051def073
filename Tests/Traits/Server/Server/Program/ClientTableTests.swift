// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Each client against each store, which `make conformance` runs.
@Suite("Clients and stores", .serialized)
struct ClientTableTests {
    private static func run(on url: String, named name: String) async throws {
        let directory = try TestDirectory()
        try await directory.serverScript(
            """
            PROGRAMS=$(dirname "$HOLDFAST") python3 -B "$PROJECT/Tests/Traits/Server/Server/Clients/stores.py" "$HOLDFAST_STORE" >row
            """,
            store: url
        )
        print("\(name) | \(directory.text("row"))")
    }

    @Test func sqlite() async throws { try await Self.run(on: "sqlite:./locks.db", named: "SQLite") }

    @Test func redis() async throws { try await Self.run(on: try await SharedServers.redis.value.url, named: "Redis") }

    @Test func majority() async throws {
        let servers = [try await RedisServer(), try await RedisServer(), try await RedisServer()]
        defer { withExtendedLifetime(servers) {} }
        let hosts = servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        try await Self.run(on: "redis://\(hosts)?guard=off", named: "majority")
    }

    @Test func sentinel() async throws {
        let servers = try await RedisSentinelServers()
        defer { withExtendedLifetime(servers) {} }
        try await Self.run(on: servers.url, named: "Sentinel")
    }

    @Test func cluster() async throws {
        let servers = try await RedisClusterServers()
        defer { withExtendedLifetime(servers) {} }
        try await Self.run(on: servers.url, named: "Cluster")
    }

    @Test func postgres() async throws {
        try await Self.run(on: try await TestStore.postgres.url(in: TestDirectory()), named: "PostgreSQL")
    }

    @Test func zooKeeper() async throws {
        try await Self.run(on: try await SharedServers.zooKeeper.value.url + "/clients", named: "ZooKeeper")
    }
}
#endif
