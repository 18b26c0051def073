// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// A Redis master with two replicas and three Sentinels for tests, as real processes on the loopback interface.
///
/// The Sentinels regard a master as failed after half a second, and two of them must agree on that.
public final class RedisSentinelServers: Sendable {
    /// The name of the master in the Sentinels.
    public static let name = "main"

    /// The servers.
    ///
    /// The first one is the initial master.
    public let servers: [RedisServer]
    private let sentinels: [(child: ChildProcess, port: ReservedPort)]
    private let directory: String

    /// Starts all processes and waits until they know each other, which takes about three seconds.
    ///
    /// - Parameter arguments: Additional arguments for the servers.
    /// - Throws: ``LockError`` when a program is missing or a process does not start.
    public init(arguments: [String] = []) async throws {
        let common = ["--repl-diskless-sync-delay", "0"] + arguments
        let master = try await RedisServer(arguments: common)
        let follow = ["--replicaof", "127.0.0.1", "\(master.port)"]
        var servers = [master]
        for _ in 0..<2 { servers.append(try await RedisServer(arguments: common + follow)) }
        self.servers = servers
        self.directory = try TemporaryDirectory.make(prefix: "holdfast-sentinel-")
        try await RedisServer.until("the replicas follow") {
            try master.execute("INFO", "replication").contains("connected_slaves:2")
                && servers.dropFirst().allSatisfy { try $0.execute("INFO", "replication").contains("link_status:up") }
        }
        // A Sentinel that starts before the replicas are connected discovers them only ten seconds later.
        let program = try RedisServer.program()
        var sentinels: [(child: ChildProcess, port: ReservedPort)] = []
        for number in 0..<3 {
            let port = try ReservedPort()
            let path = "\(self.directory)/sentinel\(number).conf"
            guard let file = fopen(path, "w") else { throw LockError(.storeUnavailable, "cannot write \(path)") }
            fputs(
                """
                port \(port.number)
                bind 127.0.0.1
                dir \(self.directory)
                logfile sentinel\(number).log
                sentinel monitor \(Self.name) 127.0.0.1 \(master.port) 2
                sentinel down-after-milliseconds \(Self.name) 500
                sentinel failover-timeout \(Self.name) 3000
                sentinel parallel-syncs \(Self.name) 2

                """,
                file
            )
            fclose(file)
            sentinels.append((try ChildProcess(program, arguments: [path, "--sentinel"]), port))
        }
        self.sentinels = sentinels
        let ports = sentinels.map(\.port.number)
        try await RedisServer.until("the Sentinels know of each other") {
            try ports.allSatisfy { port in
                let facts = try Self.ask(at: port, "SENTINEL", "MASTER", Self.name)
                return facts.contains("num-slaves\n2\n") && facts.contains("num-other-sentinels\n2\n")
            }
        }
    }

    deinit {
        for sentinel in self.sentinels { sentinel.child.kill() }
        TemporaryDirectory.remove(self.directory)
    }

    /// The URL `redis+sentinel://…/main`.
    public var url: String {
        "redis+sentinel://\(self.sentinels.map { "127.0.0.1:\($0.port.number)" }.joined(separator: ","))/\(Self.name)"
    }

    /// Returns the server that most Sentinels regard as the master.
    ///
    /// During a failover this is the old master, until the Sentinels have announced the new one.
    ///
    /// - Throws: ``LockError`` when a Sentinel does not answer.
    public func master() throws -> RedisServer? {
        let facts = try self.sentinels.map { try Self.ask(at: $0.port.number, "SENTINEL", "MASTER", Self.name) }
        return self.servers.first { server in
            facts.count { $0.contains("\nport\n\(server.port)\n") } > facts.count / 2
        }
    }

    /// Kills one of the Sentinels.
    public func killSentinel(_ number: Int) { self.sentinels[number].child.kill() }

    private static func ask(at port: UInt16, _ command: String...) throws -> String {
        try RedisServer.execute(command, port: port)
    }
}
