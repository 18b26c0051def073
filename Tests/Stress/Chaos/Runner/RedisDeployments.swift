// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting

/// How a Redis keeps its data.
enum RedisPersistence {
    /// The default of Redis, which saves at a shutdown, and otherwise after a minute at the earliest.
    case snapshots
    /// The server keeps every write when it is killed.
    case appendOnlyFile

    fileprivate var arguments: [String] {
        switch self {
        case .snapshots: ["--save", "3600 1 300 100 60 10000"]
        case .appendOnlyFile: ["--appendonly", "yes", "--appendfsync", "no"]
        }
    }

    /// Ends servers so that they keep their data, and starts them again after some time.
    fileprivate func restart(_ servers: [RedisServer], after duration: Duration) async throws {
        // The server closes the connection without a reply.
        for server in servers where self == .snapshots { _ = try? server.execute("SHUTDOWN") }
        try await servers.down { try await Task.sleep(for: duration) }
    }
}

extension RedisServer: Server {
    var isMaster: Bool { (try? self.execute("ROLE"))?.hasPrefix("master") ?? false }

    /// Whether it is a replica that has the data of its master.
    var isLinked: Bool { (try? self.execute("INFO", "replication"))?.contains("link_status:up") ?? false }

    func startAgain() async throws { try await self.start() }

    fileprivate func removeData() {
        for name in ["appendonlydir", "appendonly.aof", "dump.rdb"] {
            TemporaryDirectory.remove("\(self.directory)/\(name)")
        }
    }
}

/// What all deployments of Redis have in common.
protocol RedisServers: Deployment {
    var servers: [RedisServer] { get }
}

extension RedisServers {
    var logs: [String] { self.servers.map { "\($0.directory)/redis.log" } }

    /// Finds keys that stay for more than ten minutes, besides cache entries, marks of the server, and records of schedules.
    func leftovers(of order: Order) throws -> [String] {
        try self.servers.filter(\.isMaster).flatMap { server in
            try server.execute("KEYS", "*").split(separator: "\n").map(String.init).compactMap { key -> String? in
                guard !key.hasPrefix("hfc:"), key.wholeMatch(of: /hf:o:\{\d*\}:(?:token|emptied)|hf:\{.*\}:j/) == nil
                else {
                    return nil
                }
                let seconds = Int(try server.execute("TTL", key)) ?? -1
                if seconds == -1 { return "the key \(key) never expires" }
                return seconds > 600 ? "the key \(key) stays for \(seconds) s" : nil
            }
        }
    }

    fileprivate var cutConnections: ServerFault {
        ServerFault(name: "the servers close all connections") { _, _ in
            for server in self.servers {
                for type in ["normal", "pubsub"] { try server.execute("CLIENT", "KILL", "TYPE", type) }
            }
        }
    }

    fileprivate var fullMemory: ServerFault {
        ServerFault(name: "the masters are full") { duration, _ in
            let masters = self.servers.filter(\.isMaster)
            for server in masters { try server.execute("CONFIG", "SET", "maxmemory", "1") }
            try await Task.sleep(for: duration)
            for server in masters { try server.execute("CONFIG", "SET", "maxmemory", "0") }
        }
    }

    /// The servers become replicas of one that never answers, as during the failover of a managed Redis.
    fileprivate var readOnly: ServerFault {
        ServerFault(name: "the servers are read-only") { duration, _ in
            let silent = try ReservedPort()
            for server in self.servers { try server.execute("REPLICAOF", "127.0.0.1", "\(silent.number)") }
            try await Task.sleep(for: duration)
            for server in self.servers { try server.execute("REPLICAOF", "NO", "ONE") }
            withExtendedLifetime(silent) {}
        }
    }

    /// The masters refuse writes and keep their roles, as those do that are cut off from their replicas.
    fileprivate var tooFewReplicas: ServerFault {
        .state("the masters are read-only") { isOn in
            for server in self.servers {
                try server.execute("CONFIG", "SET", "min-replicas-to-write", isOn ? "9" : "0")
            }
        }
    }

    fileprivate var restartReplica: ServerFault {
        ServerFault(name: "a replica is killed") { duration, choice in
            try await self.servers.filter { !$0.isMaster }.pick(1, by: choice).down {
                try await Task.sleep(for: duration)
            }
        }
    }

    /// A master fails until a replica has taken its place, or is back before that.
    fileprivate func failovers(of master: @escaping (_ choice: Int) throws -> RedisServer?) -> [ServerFault] {
        func fault(
            _ name: String,
            cause: @escaping (_ master: RedisServer, _ replicas: [RedisServer]) async throws -> Void
        ) -> ServerFault {
            ServerFault(name: name, loss: .recentWrites) { _, choice in
                guard let master = try master(choice) else { return }
                try await cause(master, self.servers.filter { !$0.isMaster })
            }
        }
        return [
            fault("a master is paused") { master, replicas in
                try await [master].paused { try await replicas.awaitPromotion() }
            },
            fault("a master is killed") { master, replicas in
                try await [master].down { try await replicas.awaitPromotion() }
            },
            fault("a master is killed, and a replica that is behind takes over") { master, replicas in
                try await replicas.paused {
                    try master.execute("CLIENT", "KILL", "TYPE", "replica")
                    try await Task.sleep(for: .seconds(1))
                    master.kill()
                }
                try await replicas.awaitPromotion()
                try await master.startAgain()
            },
            fault("a master crashes, and is back at once") { master, _ in try await master.restart() },
        ]
    }
}

extension [RedisServer] {
    /// Waits until one of the replicas has been a master for a second.
    fileprivate func awaitPromotion() async throws {
        try await wait(atMost: .seconds(10)) { self.contains(where: \.isMaster) }
        try await Task.sleep(for: .seconds(1))
    }
}

/// One server.
struct RedisDeployment: RedisServers {
    let title = "Redis"
    let servers: [RedisServer]
    private let persistence: RedisPersistence

    init(persistence: RedisPersistence = .appendOnlyFile) async throws {
        self.persistence = persistence
        self.servers = [try await RedisServer(arguments: persistence.arguments)]
    }

    var ports: [UInt16] { self.servers.map(\.port) }

    var faults: [ServerFault] {
        [
            self.fullMemory, self.readOnly,
            ServerFault(name: "the server is paused") { duration, _ in
                try await self.servers.paused { try await Task.sleep(for: duration) }
            },
            ServerFault(name: "the server restarts with its data") { duration, _ in
                try await self.persistence.restart(self.servers, after: duration / 2)
            },
            ServerFault(name: "the server crashes", loss: .everything) { duration, _ in
                try await self.servers.down { try await Task.sleep(for: duration / 2) }
            },
            ServerFault(name: "the server restarts empty", loss: .everything) { _, _ in
                try await self.servers.down { self.servers[0].removeData() }
            },
        ]
    }

    func url(through ports: [UInt16]) -> String? { "redis://\(self.hosts(ports))" }
    func tier(through ports: [UInt16]) -> String? { self.url(through: ports) }
}

/// Three independent servers.
struct MajorityDeployment: RedisServers {
    /// The restart guard, which is at least the longest lease.
    private let restartGuard: Duration
    /// The server of the second URL, which gets no faults.
    private let caches: RedisServer
    private let persistence: RedisPersistence

    let title = "Redis majority of 3"
    let servers: [RedisServer]

    init(restartGuard: Duration, persistence: RedisPersistence = .appendOnlyFile) async throws {
        self.persistence = persistence
        self.restartGuard = restartGuard
        self.caches = try await RedisServer()
        var servers: [RedisServer] = []
        for _ in 0..<3 { servers.append(try await RedisServer(arguments: persistence.arguments)) }
        self.servers = servers
    }

    var ports: [UInt16] { self.servers.map(\.port) }

    var faults: [ServerFault] {
        self.pauses + [
            self.fullMemory, self.readOnly, self.restart, self.rollingRestart, self.crash, self.flush, self.replacement,
        ]
    }

    var pauses: [ServerFault] {
        [1, 2].map { count in
            ServerFault(name: "\(count) of the servers are paused") { duration, choice in
                try await self.servers.pick(count, by: choice).paused { try await Task.sleep(for: duration) }
            }
        }
    }

    var restart: ServerFault {
        ServerFault(name: "a server restarts with its data") { duration, choice in
            try await self.persistence.restart(self.servers.pick(1, by: choice), after: duration)
        }
    }

    private var crash: ServerFault {
        ServerFault(name: "a server crashes", loss: .records) { duration, choice in
            try await self.servers.pick(1, by: choice).down { try await Task.sleep(for: duration) }
        }
    }

    private var flush: ServerFault {
        ServerFault(name: "a server is emptied", loss: .records) { _, choice in
            try self.servers.pick(1, by: choice)[0].execute("FLUSHALL")
            try await Task.sleep(for: self.restartGuard)
        }
    }

    /// Each server is away for less than a lease, so it comes back with holders whose conversions it has missed.
    var rollingRestart: ServerFault {
        ServerFault(name: "the servers restart in turn") { duration, choice in
            for server in self.servers.pick(3, by: choice) {
                try await self.persistence.restart([server], after: duration / 4)
                try await Task.sleep(for: duration / 4)
            }
        }
    }

    var replacement: ServerFault {
        ServerFault(name: "a server restarts empty", loss: .records) { _, choice in
            let failing = self.servers.pick(1, by: choice)
            try await failing.down { failing[0].removeData() }
        }
    }

    func url(through ports: [UInt16]) -> String? {
        "redis://\(self.hosts(ports))?guard=\(self.restartGuard.components.seconds)s"
    }

    func tier(through ports: [UInt16]) -> String? { self.caches.url }

    func settle() async throws -> Set<UInt16> {
        try await require("all servers have a vote") {
            try self.servers.allSatisfy { server in
                let uptime = try server.execute("INFO", "server").firstMatch(of: /uptime_in_seconds:(\d+)/)
                return .seconds(uptime.flatMap { Int($0.1) } ?? 0) > self.restartGuard
            }
        }
        return []
    }
}

/// A master, two replicas and three Sentinels.
struct SentinelDeployment: RedisServers {
    let title = "Redis Sentinel"
    private let group: RedisSentinelServers

    init() async throws { self.group = try await RedisSentinelServers(arguments: RedisPersistence.snapshots.arguments) }

    var servers: [RedisServer] { self.group.servers }
    var faults: [ServerFault] {
        let planned = ServerFault(name: "the Sentinels are asked for a failover", loss: .recentWrites) { _, _ in
            let replicas = self.servers.filter { !$0.isMaster }
            if try self.group.failOver() { try await replicas.awaitPromotion() }
        }
        return self.failovers { _ in try self.group.master() } + [
            planned, self.restartReplica, self.cutConnections, self.fullMemory, self.tooFewReplicas,
        ]
    }

    func url(through ports: [UInt16]) -> String? { self.group.url }
    func tier(through ports: [UInt16]) -> String? { self.group.url }

    /// Gives each server the role that the Sentinels have chosen; they would take ten seconds or more to do that.
    ///
    /// The master must stay the same for a while, because another Sentinel can start a second failover.
    func settle() async throws -> Set<UInt16> {
        var chosen: (port: UInt16, since: ContinuousClock.Instant) = (0, .now)
        try await require("both replicas follow the master") {
            guard let master = try self.group.master() else { return false }
            if master.port != chosen.port { chosen = (master.port, .now) }
            guard chosen.since.duration(to: .now) > .milliseconds(1500) else { return false }
            let replicas = self.servers.filter { $0 !== master }
            if !master.isMaster { try master.execute("REPLICAOF", "NO", "ONE") }
            for replica in replicas { try replica.execute("REPLICAOF", "127.0.0.1", "\(master.port)") }
            return master.isMaster && replicas.allSatisfy(\.isLinked)
        }
        return Set(self.servers.filter(\.isMaster).map(\.port))
    }
}

/// Three masters with a replica each.
struct ClusterDeployment: RedisServers {
    let title = "Redis Cluster"
    private let cluster: RedisClusterServers

    init() async throws {
        self.cluster = try await RedisClusterServers(arguments: RedisPersistence.snapshots.arguments)
    }

    var servers: [RedisServer] { self.cluster.servers }

    var faults: [ServerFault] {
        func key(_ choice: Int) -> String { Order.usualPrefix + Workload.allCases.pick(1, by: choice)[0].rawValue }
        let migration = ServerFault(name: "a slot migrates") { duration, choice in
            let owner = try self.cluster.owner(of: key(choice))
            let target = self.servers.filter { $0.isMaster && $0 !== owner }.pick(1, by: choice)[0]
            try await self.cluster.move(slotOf: key(choice), to: target) { try await Task.sleep(for: duration / 2) }
        }
        return self.failovers { try self.cluster.owner(of: key($0)) } + [
            migration, self.restartReplica, self.cutConnections, self.fullMemory, self.tooFewReplicas,
        ]
    }

    func url(through ports: [UInt16]) -> String? { self.cluster.url }
    func tier(through ports: [UInt16]) -> String? { self.cluster.url }

    func settle() async throws -> Set<UInt16> {
        try await require("each master has a replica") {
            try self.servers.count(where: \.isLinked) == 3
                && self.servers.allSatisfy { try $0.execute("CLUSTER", "INFO").contains("cluster_state:ok") }
        }
        return Set(self.servers.filter(\.isMaster).map(\.port))
    }
}
