// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// An ensemble of three or more real ZooKeeper servers for fault tests; see ``ZooKeeperServer``.
package final class ZooKeeperEnsemble: Sendable {
    /// The servers.
    package let servers: [ZooKeeperServer]
    private let ways: [Way]

    /// The connections from one server to another.
    private struct Way: Sendable {
        let from: Int
        let to: Int
        let data: FaultProxy?
        let election: FaultProxy?
    }

    /// The network between the servers.
    package enum Network: Sendable {
        case plain
        /// Messages between the first server and the others are delayed by this time in both directions.
        case lagging(Duration)
        /// Each server can be disconnected from the others; see ``ZooKeeperEnsemble/cutOff(_:)``.
        case severable
    }

    /// Starts the servers and waits until they have a leader.
    ///
    /// - Parameter members: The number of servers.
    /// - Throws: ``LockError`` when a program is missing or the servers do not start.
    package convenience init(members: Int = 3) async throws { try await self.init(members: members, .plain) }

    /// Starts the servers with the given network.
    ///
    /// If `readsAlone` is set, clients can read from a server that has no majority. With `preloading`, the servers
    /// get these variables as `NAME=VALUE`, and flush their logs.
    package init(members: Int = 3, _ network: Network, readsAlone: Bool = false, preloading: [String]? = nil)
        async throws
    {
        let reserved = try (0..<members).map { _ in (data: try ReservedPort(), election: try ReservedPort()) }
        let ports = reserved.map { (data: $0.data.number, election: $0.election.number) }
        let ways = try (0..<members).flatMap { from in
            try (0..<members).map { to in
                try Self.way(from: from, to: to, in: network, data: ports[to].data, election: ports[to].election)
            }
        }
        self.ways = ways
        // The server with the higher number connects to the other one, at the address that the other one announces.
        for way in ways where way.from < way.to {
            guard let back = ways.first(where: { $0.from == way.to && $0.to == way.from })?.election else { continue }
            way.election?.replace("127.0.0.1:\(ports[way.from].election)", by: "127.0.0.1:\(back.port)")
        }
        self.servers = try (0..<members).map { number in
            let known = ways.filter { $0.from == number }.map { way in
                let (data, election) = (
                    way.data?.port ?? ports[way.to].data, way.election?.port ?? ports[way.to].election
                )
                return "server.\(way.to + 1)=127.0.0.1:\(data):\(election)"
            }
            let own = [reserved[number].data, reserved[number].election]
            var member = ZooKeeperServer.Member(id: number + 1, servers: known, ports: own, readsAlone: readsAlone)
            member.preloading = preloading
            if case .severable = network { member.patience = 8 }
            return try ZooKeeperServer(member: member)
        }
        for server in self.servers { try server.launch() }
        for server in self.servers { try await server.awaitAnswers() }
    }

    private static func way(from: Int, to: Int, in network: Network, data: UInt16, election: UInt16) throws -> Way {
        guard from != to else { return Way(from: from, to: to, data: nil, election: nil) }
        switch network {
        case .plain: return Way(from: from, to: to, data: nil, election: nil)
        case .lagging(let delay):
            // If two servers start together, the one with the higher number becomes the leader, so the first one is a
            // follower.
            guard from == 0 else { return Way(from: from, to: to, data: nil, election: nil) }
            let proxy = try FaultProxy(to: data, isFramed: false)
            proxy.slow(by: delay...delay)
            return Way(from: from, to: to, data: proxy, election: nil)
        case .severable:
            return Way(
                from: from,
                to: to,
                data: try FaultProxy(to: data, isFramed: false),
                election: try FaultProxy(to: election, isFramed: false)
            )
        }
    }

    /// Disconnects a server from the others in both directions, while its clients can still reach it.
    ///
    /// Requires a network that is ``Network/severable``.
    package func cutOff(_ server: ZooKeeperServer) {
        for way in self.ways where self.servers[way.from] === server || self.servers[way.to] === server {
            way.data?.hold()
            way.election?.hold()
        }
    }

    /// Reconnects the servers after ``cutOff(_:)``.
    package func reunite() {
        for way in self.ways {
            way.data?.pass()
            way.election?.pass()
        }
    }

    /// The addresses in the format of ZooKeeper client libraries.
    package var hosts: String { self.servers.map(\.hosts).joined(separator: ",") }

    /// The URL of the ensemble.
    package var url: String { "zookeeper://\(self.hosts)" }

    /// The current leader, if there is one.
    package var leader: ZooKeeperServer? { self.servers.first { $0.mode == "leader" } }
}
