// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import NIOCore
import Synchronization

/// The connections to one address, which belong to one server and move together.
///
/// An address can come to lead to another server while the former one stays up, as a primary endpoint does. A
/// subscription that stayed behind would miss messages, and `PUBLISH` would not count it. So the newest connection
/// decides, and those to another run of a server (`run_id`) open anew. A former primary that still accepts writes gives
/// no sign of the move, so a short connection asks the address from time to time. That probe moves the others only to a
/// server that proves to be the successor of theirs.
///
/// All functions but `add` must be called on the event loop of the connections.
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
        /// The connection over which a probe asks the present server.
        weak var commands: CommandConnection?
        var server = KnownServer()
        /// Stands for the run of a server that does not tell it; it changes whenever the server may have.
        var assumedRun = 0
        var isProbing = false
    }

    private let state = Mutex(State())
    private let onReplacement: @Sendable () -> Void

    /// - Parameter onReplacement: Called before the first command to another server than the previous connection had.
    init(onReplacement: @escaping @Sendable () -> Void) { self.onReplacement = onReplacement }

    private var openMembers: [RedisConnection] {
        self.state.withLock { $0.members.compactMap(\.connection) }.filter { $0.channel != nil }
    }

    func add(_ connection: RedisConnection) {
        self.state.withLock { $0.members.append(Member(connection: connection)) }
    }

    func add(commands: CommandConnection) { self.state.withLock { $0.commands = $0.commands ?? commands } }

    /// Moves the other connections to the server of one that has just opened.
    ///
    /// - Parameters:
    ///   - connection: The connection.
    ///   - occasion: Why it was opened.
    ///   - wasUnreachable: Whether the attempt before has failed.
    ///   - connector: The connector of the group.
    func opened(_ connection: RedisConnection, on occasion: Occasion, wasUnreachable: Bool, by connector: Connector) {
        let server = connection.report.id
        let mayBeAnother = occasion == .demotion || wasUnreachable && self.openMembers.count == 1
        let isReplaced = self.state.withLock { state in
            if mayBeAnother { state.assumedRun += 1 }
            return state.server.isReplaced(by: server ?? "\(state.assumedRun)")
        }
        if isReplaced { self.onReplacement() }
        if occasion == .demotion, server == nil {
            // The user may not run `INFO`, so the servers cannot be told apart.
            for other in self.openMembers where other !== connection { other.follow() }
        } else if occasion != .following, let server {
            self.move(to: server)
        }
        // A proxy can pass each `INFO` to another server.
        guard connector.hasMovableEndpoint, connection.isStandalone, server != nil else { return }
        guard !self.state.withLock({ exchange(&$0.isProbing, with: true) }) else { return }
        self.probeLater(with: connector.forProbes)
    }

    private func move(to server: String) {
        for member in self.openMembers where member.report.id != server { member.follow() }
    }

    // MARK: - The probe

    private func probeLater(with connector: Connector) {
        connector.loop.scheduleTask(in: .nanoseconds(Limits.endpointCheckInterval.nanoseconds)) { [weak self] in
            guard let self else { return }
            guard !self.openMembers.isEmpty else { return self.state.withLock { $0.isProbing = false } }
            self.probe(with: connector)
        }
    }

    /// Asks the server that a new connection reaches; a failure of that connection changes nothing.
    private func probe(with connector: Connector) {
        let probe = CommandConnection(connector, failsFast: true)
        probe.submit(.strings(["INFO"]), by: Self.deadline(of: connector)) { [weak self] outcome in
            connector.loop.execute { [weak self] in
                probe.close()
                guard let self else { return }
                // Servers ban an address after a few refused logins. The next login that succeeds starts the probes again.
                if case .failure(let error) = outcome, error.code == .storeRefused {
                    return self.state.withLock { $0.isProbing = false }
                }
                self.follow(ServerInfo((try? outcome.get())?.text ?? ""), by: Self.deadline(of: connector))
                self.probeLater(with: connector)
            }
        }
    }

    /// Moves the connections to a server that was promoted from a replica of theirs.
    private func follow(_ candidate: ServerInfo, by deadline: NIODeadline) {
        guard let commands = self.state.withLock({ $0.commands }), let session = commands.session,
            let server = candidate["run_id"], server != commands.report.id
        else { return }
        // The id of the replication changes when a master gets its first replica, so the handshake's would not do.
        commands.submit(.strings(["INFO", "replication"]), by: deadline) { [weak self] outcome in
            guard candidate.isSuccessor(of: ServerInfo((try? outcome.get())?.text ?? "")) else { return }
            commands.loop.execute { [weak self] in
                if commands.session == session { self?.move(to: server) }
            }
        }
    }

    private static func deadline(of connector: Connector) -> NIODeadline {
        .now() + .nanoseconds(connector.configuration.timeout.nanoseconds)
    }
}
