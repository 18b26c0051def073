// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import NIOCore
import Synchronization

/// The connections to one address, which belong to one server and move together.
///
/// An address can come to lead to another server while the former one stays up, as a primary endpoint does. A
/// subscription that stayed behind would miss messages, and `PUBLISH` would not count it. So the newest connection
/// decides, and those to another run of a server (`run_id`) open anew. A former primary that still accepts writes gives
/// no sign of the move, so a short connection asks the address from time to time.
///
/// All functions but ``add(_:)`` must be called on the event loop of the connections.
final class ConnectionGroup: Sendable {
    /// Why a connection is being opened.
    enum Occasion: Sendable {
        case ordinary
        /// The server of its previous connection is no longer the master.
        case demotion
        /// It follows another connection. It leads none itself, or an address with several servers would never settle.
        case following
    }

    private struct Member { weak var connection: RedisConnection? }

    private struct State {
        var members: [Member] = []
        var isChecking = false
    }

    private let state = Mutex(State())

    private var openMembers: [RedisConnection] {
        self.state.withLock { $0.members.compactMap(\.connection) }.filter { $0.channel != nil }
    }

    func add(_ connection: RedisConnection) {
        self.state.withLock { $0.members.append(Member(connection: connection)) }
    }

    /// Moves the other connections to the server of one that has just opened.
    func opened(_ connection: RedisConnection, on occasion: Occasion, by connector: Connector) {
        let server = connection.report.id
        if occasion == .demotion, server == nil {
            // The user may not run `INFO`, so the servers cannot be told apart.
            for other in self.openMembers where other !== connection { other.follow() }
        } else if occasion != .following, let server {
            self.move(to: server)
        }
        guard connector.hasMovableEndpoint, !self.state.withLock({ exchange(&$0.isChecking, with: true) }) else {
            return
        }
        self.checkLater(with: connector)
    }

    private func move(to server: String) {
        for member in self.openMembers where member.report.id != server { member.follow() }
    }

    private func checkLater(with connector: Connector) {
        let probing = connector.forProbes
        connector.loop.scheduleTask(in: .nanoseconds(Limits.endpointCheckInterval.nanoseconds)) { [weak self] in
            guard let self else { return }
            guard !self.openMembers.isEmpty else { return self.state.withLock { $0.isChecking = false } }
            self.check(with: probing)
            self.checkLater(with: probing)
        }
    }

    /// Moves the connections if a new one reaches another master; a failure of that connection changes nothing.
    private func check(with connector: Connector) {
        let probe = CommandConnection(connector, failsFast: true)
        let deadline = NIODeadline.now() + .nanoseconds(connector.configuration.timeout.nanoseconds)
        probe.submit(.strings(["INFO", "replication"]), by: deadline) { [weak self] outcome in
            let isMaster = ServerInfo((try? outcome.get())?.text ?? "")["role"] == "master"
            // A proxy can pass each `INFO` to another server.
            let server = isMaster && probe.isStandalone ? probe.report.id : nil
            connector.loop.execute { [weak self] in
                probe.close()
                if let server { self?.move(to: server) }
            }
        }
    }
}
