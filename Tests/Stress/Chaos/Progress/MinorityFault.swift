// SPDX-License-Identifier: Apache-2.0

import HoldfastTestSupport
import HoldfastTesting

/// The fault of one server of three; without `leader` in its name, it hits a follower or any server of Redlock.
enum MinorityFault: String, Sendable, CaseIterable {
    case healthy = "none"
    case kill, pause, cut, slow
    case killLeader = "kill-leader"
    case pauseLeader = "pause-leader"
    case cutLeader = "cut-leader"
    case slowLeader = "slow-leader"
    /// This one hits all servers of ZooKeeper.
    case slowDisks = "slow-disks"

    var hitsLeader: Bool { [.killLeader, .pauseLeader, .cutLeader, .slowLeader].contains(self) }
    /// Whether the server keeps its connections open and does not answer.
    var isSilent: Bool { [.pause, .cut, .pauseLeader, .cutLeader].contains(self) }
    var causesElection: Bool { [.killLeader, .pauseLeader].contains(self) }

    /// Causes the fault during some work; the proxies are those between the workers and the server.
    func cause(on server: any Server, proxies: [FaultProxy], during work: () async throws -> Void) async throws {
        switch self {
        case .healthy, .slowDisks:
            try await work()
        case .kill, .killLeader:
            server.kill()
            try await work()
            try await server.startAgain()
        case .pause, .pauseLeader:
            server.pause()
            try await work()
            server.resume()
        case .cut, .cutLeader:
            for proxy in proxies { proxy.hold() }
            try await work()
        case .slow, .slowLeader:
            // The delay applies to each direction.
            for proxy in proxies { proxy.slow(by: .milliseconds(50) ... .milliseconds(70)) }
            try await work()
        }
        for proxy in proxies { proxy.pass() }
    }
}

/// Three servers, of which one may fail; a server is named by its index in `ports`.
protocol QuorumDeployment: Deployment {
    var members: [any Server] { get }
    /// Whether a client talks to one server at a time.
    var clientsUseOneServer: Bool { get }
    /// Returns the servers that a fault can hit.
    func candidates(for fault: MinorityFault) -> [Int]
    /// Returns how long a fault must last to cost the locks of a client that does not cope with it.
    func shortestDuration(of fault: MinorityFault) -> Duration
    /// Waits for the time after the start of a fault in which calls may wait or fail.
    func awaitTakeover(from server: Int, after fault: MinorityFault) async throws
}

extension MajorityDeployment: QuorumDeployment {
    var members: [any Server] { self.servers }
    var clientsUseOneServer: Bool { false }

    func candidates(for fault: MinorityFault) -> [Int] { fault.hitsLeader ? [] : Array(self.servers.indices) }
    func shortestDuration(of fault: MinorityFault) -> Duration { JobWork.lease * 2 }
    func awaitTakeover(from server: Int, after fault: MinorityFault) {}
}

extension ZooKeeperDeployment: QuorumDeployment {
    var members: [any Server] { self.ensemble.servers }
    var clientsUseOneServer: Bool { true }

    func candidates(for fault: MinorityFault) -> [Int] {
        let servers = self.ensemble.servers
        return servers.indices.filter { servers[$0].mode == (fault.hitsLeader ? "leader" : "follower") }
    }

    /// A silent server must outlast the default session of 30 s.
    func shortestDuration(of fault: MinorityFault) -> Duration { fault.isSilent ? .seconds(35) : .zero }

    func awaitTakeover(from server: Int, after fault: MinorityFault) async throws {
        let others = self.ensemble.servers.pick(2, by: server + 1)
        if fault.causesElection {
            try await require("the other servers have a leader") {
                others.compactMap(\.mode).sorted() == ["follower", "leader"]
            }
        }
        // A client takes about 2 s to leave a silent server, and up to 3 s more to repeat its calls.
        if fault.isSilent || fault.causesElection { try await Task.sleep(for: .seconds(5)) }
    }
}
