// SPDX-License-Identifier: Apache-2.0

import HoldfastTestSupport
import HoldfastTesting

extension RedisServer {
    /// The arguments of a server with the user of ``login``.
    fileprivate static let withUser = ["--user", "shop", "on", ">secret", "~*", "&*", "+@all"]
    fileprivate static let login = "shop:secret@"

    fileprivate func backUp() async throws {
        try self.execute("SAVE")
        try await ChildProcess.shell("mv \(self.directory)/dump.rdb \(self.directory)/backup.rdb")
    }
}

extension [RedisServer] {
    /// Makes a change that is the same with and without Sentinel.
    fileprivate func undergo(_ change: WorldChange) async throws {
        switch change {
        case .restored:
            try await self.down {
                for server in self {
                    try await ChildProcess.shell("mv \(server.directory)/backup.rdb \(server.directory)/dump.rdb")
                }
            }
        case .rights:
            for server in self { try server.execute("ACL", "SETUSER", "shop", "-@all", "resetchannels") }
            // Without its rights, a new connection learns nothing about its server.
            for server in self { try server.execute("CLIENT", "KILL", "USER", "shop") }
            try await Task.sleep(for: .seconds(5))
            for server in self { try server.execute("ACL", "SETUSER", "shop", "+@all", "&*") }
        default:
            for server in self { try server.execute("SCRIPT", "FLUSH") }
        }
    }
}

/// One Redis or a Redlock, with a replica and an endpoint for each primary.
struct RedisWorld: World {
    private struct Pair {
        let primary: RedisServer
        let replica: RedisServer
        let endpoint: FaultProxy
    }

    private let kind: WorldChange
    private var pairs: [Pair] = []
    /// The caches beside a Redlock, which do not change.
    private let caches: RedisServer?

    init(_ kind: WorldChange, primaries: Int) async throws {
        self.kind = kind
        self.caches = primaries > 1 ? try await RedisServer() : nil
        let arguments = ["--repl-diskless-sync-delay", "0"] + RedisServer.withUser
        for _ in 0..<primaries {
            let primary = try await RedisServer(arguments: arguments)
            let replica = try await RedisServer(arguments: arguments + ["--replicaof", "127.0.0.1", "\(primary.port)"])
            try await require("a replica follows") { replica.isLinked }
            self.pairs.append(
                Pair(primary: primary, replica: replica, endpoint: try FaultProxy(to: primary.port, isFramed: false))
            )
        }
    }

    var url: String {
        let hosts = self.pairs.map { "127.0.0.1:\($0.endpoint.port)" }.joined(separator: ",")
        return "redis://\(RedisServer.login)\(hosts)" + (self.pairs.count > 1 ? "?guard=off" : "")
    }

    var cachesURL: String? { self.caches?.url }

    func backUp() async throws { for pair in self.pairs { try await pair.primary.backUp() } }

    func change() async throws {
        guard [.demoted, .leftAlone].contains(self.kind) else {
            return try await self.pairs.map(\.primary).undergo(self.kind)
        }
        for pair in self.pairs {
            if self.kind == .demoted {
                try pair.primary.execute("FAILOVER")
            } else {
                try pair.replica.execute("REPLICAOF", "NO", "ONE")
            }
            try await require("the replica takes over") { pair.replica.isMaster }
            pair.endpoint.leadNewConnections(to: pair.replica.port)
        }
    }
}

/// A master with two replicas and three Sentinels.
struct SentinelWorld: World {
    private let kind: WorldChange
    private let group: RedisSentinelServers

    init(_ kind: WorldChange) async throws {
        self.kind = kind
        self.group = try await RedisSentinelServers(arguments: RedisServer.withUser)
    }

    var url: String { self.group.url.replacing("://", with: "://\(RedisServer.login)") }

    func backUp() async throws { for server in self.group.servers { try await server.backUp() } }

    func change() async throws {
        let old = self.group.servers[0]
        if [.demoted, .leftAlone].contains(self.kind) {
            // The Sentinels make the old master a replica with these commands.
            if self.kind == .leftAlone { try old.execute("ACL", "SETUSER", "default", "-slaveof", "-replicaof") }
            try await require("the Sentinels begin a failover") { try self.group.failOver() }
            try await require("the Sentinels name another master") {
                try self.group.master().map { $0 !== old } ?? false
            }
            if self.kind == .demoted { try await require("the old master follows") { old.isLinked } }
        } else {
            try await self.group.servers.undergo(self.kind)
        }
        try await require("the Sentinels name a master") { try self.group.master()?.isMaster ?? false }
    }
}

/// Three masters with a replica each; the URL names the first two.
struct ClusterWorld: World {
    private let kind: WorldChange
    private let cluster: RedisClusterServers

    init(_ kind: WorldChange) async throws {
        self.kind = kind
        self.cluster = try await RedisClusterServers(nodeTimeout: .seconds(3))
    }

    var url: String { self.cluster.url }

    func backUp() {}

    func change() async throws {
        let leaving = self.cluster.servers[2]
        let id = try leaving.execute("CLUSTER", "MYID")
        guard self.kind != .resharded else {
            let target = self.cluster.servers[0]
            return try await ChildProcess.shell(
                "redis-cli --cluster reshard 127.0.0.1:\(target.port) --cluster-from \(id) --cluster-slots 3000 "
                    + "--cluster-to \(try target.execute("CLUSTER", "MYID")) --cluster-yes"
            )
        }
        guard let successor = self.cluster.replica(of: leaving) else { throw Failure("a master has no replica") }
        if self.kind == .foreignNode {
            try await self.cluster.giveAddressToAnotherCluster(leaving)
            // The service reads the map meanwhile. The nodes do not fail over while the address answers.
            try await Task.sleep(for: .seconds(6))
            // A master can take the first reply of the foreign node for that of its predecessor, and then refuses its vote.
            try successor.execute("CLUSTER", "FAILOVER", "TAKEOVER")
        } else {
            leaving.kill()
        }
        try await require("the replica takes over") { successor.isMaster }
        for server in self.cluster.servers where server !== leaving { try server.execute("CLUSTER", "FORGET", id) }
    }
}
