// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import NIOCore
import Synchronization

/// The state of a replica that is used for reads, or of a master whose replicas cannot be used.
public struct RedisReplicaStatus: Sendable, Hashable {
    /// The server, as `host:port`.
    public let server: String
    /// How many reads it has answered since it was found.
    public fileprivate(set) var reads: UInt64 = 0
    /// Why reads went to the master when it was last checked; `nil` if there was no reason.
    public fileprivate(set) var problem: String?
}

/// The replicas of one master, and the connections on which they are read.
///
/// Nothing runs while nobody reads. A read starts a check if the last one is older than a tenth of the allowed lag, and
/// does not wait for it: the master is asked for its offset and its replicas, and then each replica for its offset.
/// ``ReplicaProgress`` draws the conclusions, which hold for as long as the connections last.
package final class RedisReplicas: Sendable {
    /// A replica that was chosen for one read.
    package struct Choice: Sendable {
        fileprivate let owner: RedisReplicas
        fileprivate let connection: CommandConnection
        fileprivate let session: Int?
        /// The clock of the master in µs, by which entries age.
        package let masterTime: UInt64
    }

    private struct Replica {
        let connection: CommandConnection
        var status: RedisReplicaStatus
        /// The session of the connection in which the replica was checked.
        var session: Int?
    }

    /// The last reply of the master.
    private struct Report {
        let session: Int?
        let askedAt: ContinuousClock.Instant
        let clock: UInt64
    }

    private struct State {
        var progress: ReplicaProgress
        var replicas: [RedisAddress: Replica] = [:]
        var report: Report?
        var problem: String?
        /// When the next check is due; `nil` while the master is being asked, and after the end.
        var nextCheck: ContinuousClock.Instant? = .now
        var turn = 0
        var isClosed = false
    }

    private static let question = ["INFO", "replication"]

    private let master: CommandConnection
    private let configuration: RedisConfiguration
    private let state: Mutex<State>

    init(of master: CommandConnection, as configuration: RedisConfiguration) {
        self.master = master
        self.configuration = configuration
        self.state = Mutex(State(progress: ReplicaProgress(maximumLag: configuration.maximumReplicaLag)))
    }

    /// The state of each replica, and of the master if it is the reason why none is used.
    package var statuses: [RedisReplicaStatus] {
        let server = (self.master.found ?? self.master.address).description
        return self.state.withLock { state in
            state.replicas.values.map(\.status)
                + (state.problem.map { [RedisReplicaStatus(server: server, problem: $0)] } ?? [])
        }
    }

    /// Closes all connections permanently.
    func close() {
        let replicas = self.state.withLock { state in
            (state.isClosed, state.nextCheck) = (true, nil)
            defer { state.replicas = [:] }
            return state.replicas
        }
        for replica in replicas.values { replica.connection.close() }
    }

    // MARK: - Reading

    /// Chooses the next of the replicas that have all writes up to a time; `nil` if the master has to be read.
    package func choose(withWritesUpTo time: ContinuousClock.Instant) -> Choice? {
        let (now, session) = (ContinuousClock.now, self.master.session)
        var isDue = false
        let choice = self.state.withLock { state -> Choice? in
            isDue = state.nextCheck.map { $0 <= now } ?? false
            if isDue { state.nextCheck = nil }
            // A new connection may lead to another master.
            guard let report = state.report, session != nil, report.session == session else { return nil }
            let addresses = state.progress.replicas(withWritesUpTo: time, now: now)
            state.turn += 1
            guard !addresses.isEmpty, let replica = state.replicas[addresses[state.turn % addresses.count]] else {
                return nil
            }
            let clock = report.clock + UInt64(clamping: (now - report.askedAt).nanoseconds / 1000)
            return Choice(owner: self, connection: replica.connection, session: replica.session, masterTime: clock)
        }
        if isDue { self.askMaster() }
        return choice
    }

    fileprivate func read(_ commands: [[String]], from choice: Choice) async -> [RedisReply]? {
        let requests = ([["ROLE"]] + commands).map { CommandRequest.strings($0) }
        let outcomes = await choice.connection.send(all: requests, by: self.replicaDeadline)
        let replies = outcomes.compactMap { try? $0.get() }
        // `slave`, the host and the port of its master, the state of the link, the offset.
        let role = replies.first?.elements?.map(\.text) ?? []
        let problem: String? =
            if let failure = outcomes.lazy.compactMap(Self.problem).first {
                failure
            } else if role.count != 5 || role[0] != "slave" || role[3] != "connected" {
                "it does not follow a master"
            } else if choice.connection.session != choice.session {
                "its connection is new"
            } else {
                nil
            }
        let address = choice.connection.address
        self.state.withLock { state in
            guard let problem else {
                state.replicas[address]?.status.reads += 1
                return
            }
            state.progress.forget(address)
            state.replicas[address]?.status.problem = problem
        }
        return problem == nil ? Array(replies.dropFirst()) : nil
    }

    private var replicaDeadline: NIODeadline { .now() + .nanoseconds(self.configuration.replicaTimeout.nanoseconds) }

    private static func problem(_ outcome: CommandConnection.Outcome) -> String? {
        switch outcome {
        case .success(.error(let line)): RedisErrorLine(line).error.message
        case .success: nil
        case .failure(let error): error.message
        }
    }

    // MARK: - Checking

    private func askMaster() {
        let askedAt = ContinuousClock.now
        let deadline = NIODeadline.now() + .nanoseconds(self.configuration.timeout.nanoseconds)
        self.master.submit(all: [.strings(Self.question), .strings(["TIME"])], by: deadline) { outcomes in
            let session = self.master.session
            // The replies can arrive on the thread of a caller that polls.
            self.master.loop.execute { self.masterAnswered(outcomes, in: session, askedAt: askedAt) }
        }
    }

    private func masterAnswered(
        _ outcomes: [CommandConnection.Outcome],
        in session: Int?,
        askedAt: ContinuousClock.Instant
    ) {
        let info = (try? outcomes[0].get())?.text
        let clock = try? outcomes[1].get().clock()
        let (addresses, gone) = self.state.withLock { state in
            guard !state.isClosed else { return ([RedisAddress](), [CommandConnection]()) }
            state.nextCheck = askedAt + self.configuration.maximumReplicaLag / 10
            state.report = clock.map { Report(session: session, askedAt: askedAt, clock: $0) }
            let problem = state.progress.observe(master: info ?? "", askedAt: askedAt)
            state.problem = outcomes.lazy.compactMap(Self.problem).first ?? problem
            let addresses = state.progress.replicas
            let gone = state.replicas.keys.filter { !addresses.contains($0) }
            return (addresses, gone.compactMap { state.replicas.removeValue(forKey: $0)?.connection })
        }
        for connection in gone { connection.close() }
        for address in addresses { self.ask(address) }
    }

    private func ask(_ address: RedisAddress) {
        guard let connection = self.connection(to: address) else { return }
        connection.submit(.strings(Self.question), by: self.replicaDeadline) { outcome in
            let session = connection.session
            self.state.withLock { state in
                guard state.replicas[address]?.connection === connection else { return }
                let problem = state.progress.observe(replica: (try? outcome.get())?.text ?? "", at: address)
                state.replicas[address]?.session = session
                state.replicas[address]?.status.problem = Self.problem(outcome) ?? problem
            }
        }
    }

    /// Returns the connection to a replica; must run on the event loop.
    private func connection(to address: RedisAddress) -> CommandConnection? {
        if let known = self.state.withLock({ $0.replicas[address] }) { return known.connection }
        var configuration = self.configuration
        configuration.endpoint = .server(address)
        configuration.isReplica = true
        let connection: CommandConnection
        do throws(LockError) {
            connection = CommandConnection(try Connector(configuration, loop: self.master.loop), failsFast: true)
        } catch {
            self.state.withLock { $0.problem = error.message }
            return nil
        }
        let replica = Replica(
            connection: connection,
            status: RedisReplicaStatus(server: address.description, problem: "it has not answered yet")
        )
        let isClosed = self.state.withLock { state in
            if !state.isClosed { state.replicas[address] = replica }
            return state.isClosed
        }
        if isClosed { connection.close() }
        return connection
    }
}

extension RedisReplicas.Choice {
    /// Sends commands that only read, once.
    ///
    /// - Returns: A reply for each; `nil` if the replica refuses one, or is down, slow, cut off or promoted. It is then
    ///   left alone until a check finds it in order.
    package func read(_ commands: [[String]]) async -> [RedisReply]? { await self.owner.read(commands, from: self) }
}
