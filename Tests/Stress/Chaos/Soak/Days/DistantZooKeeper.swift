// SPDX-License-Identifier: Apache-2.0

import HoldfastTestSupport
import HoldfastTesting

/// An ensemble of three that is 2 ms away, for the locks and jobs of the service.
struct DistantZooKeeper {
    /// About what a node takes in a server's memory.
    private static let bytesOfNode = 256

    let network: StoreNetwork
    private let deployment: ZooKeeperDeployment

    init() async throws {
        self.deployment = try await ZooKeeperDeployment(timing: .ofSoak)
        self.network = try StoreNetwork(to: self.deployment.ports, roundTrip: .milliseconds(2))
    }

    var url: String? { self.deployment.url(through: self.network.ports) }

    /// A killed and a silent leader, which every day of incidents has.
    var faultsOfLeader: [ServerFault] { self.faults(of: "the leader") }
    var faultsOfFollower: [ServerFault] { self.faults(of: "a follower") }

    /// A leader that starts again at once.
    var restartsOfLeader: [ServerFault] {
        self.deployment.faults.filter { $0.name == "the leader is killed" }.map { fault in
            ServerFault(name: "ZooKeeper: the leader restarts") { _, choice in try await fault.cause(.zero, choice) }
        }
    }

    /// Each fault lasts until the other servers have given up on that one.
    private func faults(of victim: String) -> [ServerFault] {
        self.deployment.faults.filter { $0.name.hasPrefix(victim) }.map { fault in
            ServerFault(name: "ZooKeeper: \(fault.name)") { try await fault.cause($0 + .seconds(5), $1) }
        }
    }

    func settle() async throws { _ = try await self.deployment.settle() }

    func size() throws -> Int { try self.deployment.ensemble.servers[0].nodeCount * Self.bytesOfNode }

    func requests() throws -> Int { try self.deployment.ensemble.servers.map { try $0.requestCount }.reduce(0, +) }
}
