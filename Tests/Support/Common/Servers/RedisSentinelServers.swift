// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// A Redis master with two replicas and three Sentinels for tests, as real processes on the loopback interface.
///
/// The Sentinels regard a master as failed after half a second, and two of them must agree on that.
package final class RedisSentinelServers: Sendable {
    /// The name of the master in the Sentinels.
    package static let name = "main"

    /// The servers.
    ///
    /// The first one is the initial master.
    package let servers: [RedisServer]
    private let sentinels: [TestServer]

    /// Starts all processes and waits until they know each other, which takes about three seconds.
    ///
    /// - Parameter arguments: Additional arguments for the servers.
    /// - Throws: ``LockError`` when a program is missing or a process does not start.
    package init(arguments: [String] = []) async throws {
        let common = ["--repl-diskless-sync-delay", "0"] + arguments
        let master = try await RedisServer(arguments: common)
        let follow = ["--replicaof", "127.0.0.1", "\(master.port)"]
        var servers = [master]
        for _ in 0..<2 { servers.append(try await RedisServer(arguments: common + follow)) }
        self.servers = servers
        try await RedisServer.until("the replicas follow") {
            try master.execute("INFO", "replication").contains("connected_slaves:2")
                && servers.dropFirst().allSatisfy { try $0.execute("INFO", "replication").contains("link_status:up") }
        }
        // A Sentinel that starts before the replicas are connected discovers them only ten seconds later.
        self.sentinels = try (0..<3).map { _ in try Self.launchSentinel(of: master) }
        let ports = self.sentinels.map(\.port)
        try await RedisServer.until("the Sentinels know of each other") {
            try ports.allSatisfy { port in
                let facts = try Self.ask(at: port, "SENTINEL", "MASTER", Self.name)
                return facts.contains("num-slaves\n2\n") && facts.contains("num-other-sentinels\n2\n")
            }
        }
    }

    private static func launchSentinel(of master: RedisServer) throws -> TestServer {
        let sentinel = try TestServer(stopped: "sentinel", log: "sentinel.log") { port, directory in
            let settings = """
                port \(port)
                bind 127.0.0.1
                dir \(directory)
                logfile sentinel.log
                sentinel monitor \(Self.name) 127.0.0.1 \(master.port) 2
                sentinel down-after-milliseconds \(Self.name) 500
                sentinel failover-timeout \(Self.name) 3000
                sentinel parallel-syncs \(Self.name) 2

                """
            try TestServer.write(settings, to: "\(directory)/sentinel.conf")
            return [try RedisServer.program(), "\(directory)/sentinel.conf", "--sentinel"]
        }
        try sentinel.launch()
        return sentinel
    }

    /// The URL `redis+sentinel://…/main`.
    package var url: String {
        "redis+sentinel://\(self.sentinels.map { "127.0.0.1:\($0.port)" }.joined(separator: ","))/\(Self.name)"
    }

    /// Returns the server that most Sentinels regard as the master.
    ///
    /// During a failover this is the old master, until the Sentinels have announced the new one.
    ///
    /// - Throws: ``LockError`` when a Sentinel does not answer.
    package func master() throws -> RedisServer? {
        let facts = try self.sentinels.map { try Self.ask(at: $0.port, "SENTINEL", "MASTER", Self.name) }
        return self.servers.first { server in
            facts.count { $0.contains("\nport\n\(server.port)\n") } > facts.count / 2
        }
    }

    /// Gives the Sentinels the timeouts that they have by default.
    package func useDefaultTimeouts() throws {
        for sentinel in self.sentinels {
            let settings = ["down-after-milliseconds", "30000", "failover-timeout", "180000"]
            _ = try RedisServer.execute(["SENTINEL", "SET", Self.name] + settings, port: sentinel.port)
        }
    }

    /// Asks for a failover with `SENTINEL FAILOVER`, and returns whether it has begun.
    package func failOver() throws -> Bool {
        try Self.ask(at: self.sentinels[0].port, "SENTINEL", "FAILOVER", Self.name) == "OK"
    }

    /// Kills one of the Sentinels.
    package func killSentinel(_ number: Int) { self.sentinels[number].kill() }

    private static func ask(at port: UInt16, _ command: String...) throws -> String {
        try RedisServer.execute(command, port: port)
    }
}
