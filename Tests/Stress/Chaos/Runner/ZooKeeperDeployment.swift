// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting

extension ZooKeeperServer: Server {
    func startAgain() async throws { try self.launchAgain() }

    var nodeCount: Int {
        get throws { try self.command("srvr").firstMatch(of: /Node count: (\d+)/).flatMap { Int($0.1) } ?? .max }
    }

    /// The number of requests that the server has received since its start.
    var requestCount: Int {
        get throws { try self.command("srvr").firstMatch(of: /Received: (\d+)/).flatMap { Int($0.1) } ?? 0 }
    }

    /// Gives a stopped server a tick, and otherwise the timing of ZooKeeper's sample configuration.
    fileprivate func configureTick(milliseconds: Int) throws {
        let path = "\(self.directory)/zoo.cfg"
        let others = try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n").filter {
            $0.prefixMatch(of: /tickTime|initLimit|syncLimit|m(in|ax)SessionTimeout/) == nil
        }
        let lines = others + ["tickTime=\(milliseconds)", "initLimit=10", "syncLimit=5", ""]
        try lines.joined(separator: "\n").write(toFile: path, atomically: false, encoding: .utf8)
    }
}

/// An ensemble of three servers, and a Redis for the caches that gets no faults.
struct ZooKeeperDeployment: Deployment {
    /// The ticks of the servers, and the sessions of their clients.
    enum Timing {
        /// Both are very short, and a server without a majority is read-only.
        case short
        /// A session ends within the lease of the soak, and outlasts a silent leader.
        case ofSoak
        /// That of the sample configuration, and a URL without settings.
        case usual

        fileprivate var settings: String {
            switch self {
            case .short: "?session=3s&tick=200ms"
            case .ofSoak: "?session=9500ms&tick=500ms"
            case .usual: ""
            }
        }
    }

    let title = "ZooKeeper ensemble of 3"
    let ensemble: ZooKeeperEnsemble
    private let caches: RedisServer
    private let timing: Timing
    private let nodesAtStart: Int
    /// The library that slows the disks of the servers, if they have it.
    let disks: PreloadedLibrary?

    init(timing: Timing = .short, disks: PreloadedLibrary? = nil) async throws {
        self.disks = disks
        self.timing = timing
        self.caches = try await RedisServer()
        // By default, servers remove empty containers once a minute, and keep those that never had a child.
        let options = ["checkIntervalMs=1000", "maxNeverUsedIntervalMs=2000"].map { "-Dznode.container.\($0)" }
        setenv("JAVA_TOOL_OPTIONS", options.joined(separator: " "), 1)
        self.ensemble = try await ZooKeeperEnsemble(
            .plain,
            readsAlone: timing == .short,
            preloading: disks?.environment
        )
        try await self.ensemble.servers[0].execute("create /locks")
        self.nodesAtStart = try self.ensemble.servers[0].nodeCount
        guard timing != .short else { return }
        let servers = self.ensemble.servers
        try await servers.down {
            for server in servers { try server.configureTick(milliseconds: timing == .usual ? 2000 : 500) }
        }
    }

    var ports: [UInt16] { self.ensemble.servers.map(\.port) }
    var logs: [String] { self.ensemble.servers.map { "\($0.directory)/server.log" } }

    var faults: [ServerFault] {
        let victims: [(name: String, servers: (Int) -> [ZooKeeperServer])] = [
            ("the leader is", { _ in self.ensemble.leader.map { [$0] } ?? [] }),
            (
                "a follower is",
                { Array(self.ensemble.servers.pick(3, by: $0).filter { $0.mode != "leader" }.prefix(1)) }
            ),
            ("two servers are", { self.ensemble.servers.pick(2, by: $0) }),
        ]
        let quota = ServerFault.state("the quota is full") {
            try await self.ensemble.servers[0].execute($0 ? "setquota -N 1 /locks" : "delquota /locks")
        }
        return [quota]
            + victims.flatMap { name, servers in
                [
                    ServerFault(name: "\(name) killed") { duration, choice in
                        try await servers(choice).down { try await Task.sleep(for: duration / 2) }
                    },
                    ServerFault(name: "\(name) paused") { duration, choice in
                        try await servers(choice).paused { try await Task.sleep(for: duration) }
                    },
                ]
            }
    }

    func url(through ports: [UInt16]) -> String? {
        "zookeeper://\(self.hosts(ports))/locks" + self.timing.settings
    }

    func tier(through ports: [UInt16]) -> String? { self.caches.url }

    func settle() async throws -> Set<UInt16> {
        try await require("a leader has two followers") {
            self.ensemble.servers.compactMap(\.mode).sorted() == ["follower", "follower", "leader"]
        }
        return []
    }

    func leftovers(of order: Order) throws -> [String] {
        guard let leader = self.ensemble.leader else { return ["the ensemble has no leader"] }
        // The records of schedules and of a pause stay, below two nodes, and the clock of writes below the first of those.
        let records = (order.workloads.contains(.schedule) ? 1 : 0) + (order.workloads.contains(.control) ? 2 : 0)
        let clock = order.workloads.contains(.cache) ? 1 : 0
        let parents = records > 0 ? 2 : clock
        let count = try leader.nodeCount - self.nodesAtStart - records - clock - parents
        let ephemeral = try leader.command("dump").split(separator: "\n").filter { $0.hasPrefix("\t/") }
        return ephemeral.map { "the node \($0.dropFirst()) stays" } + (count > 0 ? ["\(count) nodes stay"] : [])
    }
}
