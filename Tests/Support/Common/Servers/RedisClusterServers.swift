// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// A Redis Cluster with three masters and three replicas for tests, as real processes on the loopback interface.
///
/// A node is regarded as failed after ``nodeTimeout`` without a reply. After half of that time, the other nodes close
/// their connections to it, and messages published meanwhile are lost.
package final class RedisClusterServers: Sendable {
    /// The time without a reply after which a node is regarded as failed.
    package let nodeTimeout: Duration

    /// The servers.
    ///
    /// The first three are the initial masters.
    package let servers: [RedisServer]
    /// The ports of the cluster bus; the default, 10,000 above the client port, can be out of range.
    private let busPorts: [ReservedPort]

    /// Starts the servers and waits until all nodes agree, which takes about five seconds.
    ///
    /// - Parameter nodeTimeout: The time without a reply after which a node is regarded as failed, in whole seconds.
    /// - Throws: ``LockError`` when a program is missing or the cluster does not start.
    package convenience init(nodeTimeout: Duration = .seconds(1)) async throws {
        try await self.init(nodeTimeout: nodeTimeout, arguments: [])
    }

    /// Starts the servers with additional arguments for `redis-server`.
    package init(nodeTimeout: Duration = .seconds(1), arguments: [String]) async throws {
        self.nodeTimeout = nodeTimeout
        self.busPorts = try (0..<6).map { _ in try ReservedPort() }
        var servers: [RedisServer] = []
        for bus in self.busPorts {
            servers.append(
                try await RedisServer(
                    arguments: [
                        "--cluster-port", "\(bus.number)", "--cluster-enabled", "yes",
                        "--cluster-node-timeout", "\(nodeTimeout.components.seconds * 1000)",
                        "--repl-diskless-sync-delay", "0",
                    ] + arguments
                )
            )
        }
        self.servers = servers
        try await self.form()
    }

    /// The URL `redis+cluster://…` with two of the nodes.
    package var url: String {
        "redis+cluster://\(self.servers.prefix(2).map { "127.0.0.1:\($0.port)" }.joined(separator: ","))"
    }

    /// Returns the master of a key's slot, according to the most recent view of a live node.
    ///
    /// - Parameter key: The key.
    /// - Returns: The master, if the slot has one.
    /// - Throws: ``LockError`` when no node answers.
    package func owner(of key: String) throws -> RedisServer? {
        let views = self.views()
        guard let (server, nodes) = views.max(by: { $0.epoch < $1.epoch }).map({ ($0.server, $0.nodes) }) else {
            throw LockError(.storeUnavailable, "no node of the cluster answers")
        }
        guard let slot = Int(try server.execute("CLUSTER", "KEYSLOT", key)) else { return nil }
        return nodes.first { $0.isMaster && $0.slots.contains { $0.contains(slot) } }?.server
    }

    /// Returns a replica of a master.
    ///
    /// - Parameter master: The master.
    /// - Returns: A replica, according to the most recent view of a live node.
    package func replica(of master: RedisServer) -> RedisServer? {
        guard let nodes = self.views().max(by: { $0.epoch < $1.epoch })?.nodes else { return nil }
        let id = nodes.first { $0.server === master }?.id
        return nodes.first { $0.master == id }?.server
    }

    /// Moves a slot to another master step by step, like `redis-cli --cluster reshard`.
    ///
    /// - Parameters:
    ///   - key: A key of the slot.
    ///   - target: The new master.
    ///   - half: Called when both masters have been informed and no key has been moved yet.
    /// - Throws: ``LockError`` when a node refuses a command.
    package func move(slotOf key: String, to target: RedisServer, half: () async throws -> Void = {}) async throws {
        guard let source = try self.owner(of: key), source !== target else {
            throw LockError(.invalidArgument, "the slot is already at the target, or has no master")
        }
        let slot = try source.execute("CLUSTER", "KEYSLOT", key)
        let (from, to) = (try source.execute("CLUSTER", "MYID"), try target.execute("CLUSTER", "MYID"))
        try Self.expect("OK", from: try target.execute("CLUSTER", "SETSLOT", slot, "IMPORTING", from))
        try Self.expect("OK", from: try source.execute("CLUSTER", "SETSLOT", slot, "MIGRATING", to))
        try await half()
        while true {
            let keys = try source.execute("CLUSTER", "GETKEYSINSLOT", slot, "1")
            guard !keys.isEmpty else { break }
            _ = try source.execute("MIGRATE", "127.0.0.1", "\(target.port)", keys, "0", "5000")
        }
        try Self.expect("OK", from: try target.execute("CLUSTER", "SETSLOT", slot, "NODE", to))
        for server in self.servers where server !== target && server.pid != nil {
            // Replicas are informed by their masters.
            _ = try server.execute("CLUSTER", "SETSLOT", slot, "NODE", to)
        }
    }

    /// Kills a node, and starts the only master of another cluster at its address, with a higher epoch.
    package func giveAddressToAnotherCluster(_ node: RedisServer) async throws {
        node.kill()
        try await ChildProcess.shell("rm -f \(node.directory)/nodes.conf \(node.directory)/dump.rdb")
        try await node.start()
        try Self.expect("OK", from: try node.execute("CLUSTER", "SET-CONFIG-EPOCH", "50"))
        try Self.expect("OK", from: try node.execute("CLUSTER", "ADDSLOTSRANGE", "0", "16383"))
    }

    // MARK: - Making

    /// Forms the cluster like `redis-cli --cluster create`: assigns slots, connects the nodes and sets up replicas.
    private func form() async throws {
        let masters = self.servers.prefix(3)
        for (number, server) in masters.enumerated() {
            let (first, last) = (16_384 * number / 3, 16_384 * (number + 1) / 3 - 1)
            try Self.expect("OK", from: try server.execute("CLUSTER", "ADDSLOTSRANGE", "\(first)", "\(last)"))
            try Self.expect("OK", from: try server.execute("CLUSTER", "SET-CONFIG-EPOCH", "\(number + 1)"))
        }
        for server in self.servers {
            for other in self.servers where other !== server {
                let bus = try other.execute("CONFIG", "GET", "cluster-port").split(separator: "\n").last ?? ""
                try Self.expect(
                    "OK",
                    from: try server.execute("CLUSTER", "MEET", "127.0.0.1", "\(other.port)", "\(bus)")
                )
            }
        }
        try await RedisServer.until("the nodes know of each other") {
            try self.servers.allSatisfy {
                let (facts, nodes) = (try $0.execute("CLUSTER", "INFO"), try $0.execute("CLUSTER", "NODES"))
                return facts.contains("cluster_known_nodes:6") && !nodes.contains("handshake")
                    && !nodes.contains("disconnected")
            }
        }
        for (replica, master) in zip(self.servers.dropFirst(3), masters) {
            try Self.expect(
                "OK",
                from: try replica.execute("CLUSTER", "REPLICATE", try master.execute("CLUSTER", "MYID"))
            )
        }
        try await RedisServer.until("the cluster is whole") {
            try self.servers.allSatisfy { try $0.execute("CLUSTER", "INFO").contains("cluster_state:ok") }
                && self.servers.dropFirst(3).allSatisfy {
                    try $0.execute("INFO", "replication").contains("master_link_status:up")
                }
                && self.views().count == 6 && self.views().allSatisfy { $0.nodes.count { $0.master != nil } == 3 }
        }
    }

    private struct Node {
        let id: String
        let server: RedisServer
        let isMaster: Bool
        let master: String?
        let slots: [ClosedRange<Int>]
    }

    /// Returns the view of each live node.
    private func views() -> [(server: RedisServer, epoch: Int, nodes: [Node])] {
        self.servers.compactMap { server in
            guard server.pid != nil, let facts = try? server.execute("CLUSTER", "INFO"),
                let lines = try? server.execute("CLUSTER", "NODES"),
                let epoch = facts.split(whereSeparator: \.isNewline)
                    .first(where: { $0.hasPrefix("cluster_current_epoch:") })
                    .flatMap({ Int($0.split(separator: ":")[1]) })
            else { return nil }
            return (server, epoch, lines.split(separator: "\n").compactMap { self.node($0) })
        }
    }

    /// Parses a line of `CLUSTER NODES`: `ID IP:PORT@BUS[,NAME] FLAGS MASTER PING PONG EPOCH STATE SLOTS…`.
    private func node(_ line: Substring) -> Node? {
        let parts = line.split(separator: " ")
        guard parts.count >= 8, let port = parts[1].split(whereSeparator: { ":@".contains($0) }).dropFirst().first,
            let server = self.servers.first(where: { "\($0.port)" == port })
        else { return nil }
        let flags = parts[2].split(separator: ",")
        return Node(
            id: String(parts[0]),
            server: server,
            isMaster: flags.contains("master") && !flags.contains("fail"),
            master: parts[3] == "-" ? nil : String(parts[3]),
            slots: parts.dropFirst(8).compactMap { range in
                let ends = range.split(separator: "-").compactMap { Int($0) }
                guard let first = ends.first, let last = ends.last, first <= last else { return nil }
                return first...last
            }
        )
    }

    private static func expect(_ wanted: String, from reply: String) throws {
        guard reply == wanted else { throw LockError(.storeRefused, "unexpected reply of the cluster: \(reply)") }
    }
}
