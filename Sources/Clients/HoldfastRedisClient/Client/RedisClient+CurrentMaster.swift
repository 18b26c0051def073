// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import NIOCore

/// Why a server that answers reads may not be the master any more, and lack the changes that its successor has.
package enum MasterDoubt: Error, Sendable, Hashable {
    /// Another server is the master, which a new connection may reach.
    case replaced
    /// Too few Sentinels name a master.
    case withoutSentinels
    /// The server has fewer replicas than it or the client requires, as after a failover to one of them.
    case withoutReplicas
    /// Most masters of the cluster do not answer, and may have elected another one.
    case withoutMasters

    /// After how many seconds a replica counts as cut off; it answers its master once a second.
    private static let silence = 3

    /// Judges a reply to `INFO replication`; `nil` if nothing speaks against the server.
    ///
    /// - Parameters:
    ///   - info: The reply.
    ///   - replicas: How many replicas must confirm a change.
    package init?(_ info: ServerInfo, replicas: Int) {
        guard let role = info["role"] else { return nil }
        if role != "master" {
            self = .replaced
        } else if info.number("min_slaves_good_slaves") == 0 || info.replicas(heardWithin: Self.silence) < replicas {
            self = .withoutReplicas
        } else {
            return nil
        }
    }

    func error(for configuration: RedisConfiguration, confirming what: String = "a value") -> LockError {
        let reason =
            switch self {
            case .replaced: "another server is the master; connect to that one"
            case .withoutSentinels: "most of its Sentinels do not answer; check them"
            case .withoutReplicas: "it has lost its replicas, and one may have replaced it; check them"
            case .withoutMasters: "most masters of the cluster do not answer; check them"
            }
        return LockError(.storeUnavailable, "\(configuration) cannot confirm \(what): \(reason)", underlying: self)
    }
}

/// Reads that must not be answered by a former master.
extension RedisClient {
    private static let attempts = 4

    /// Reads a single master as ``read(on:_:)`` does, and can check at the same time that it still is the master.
    ///
    /// The nodes of a cluster need no check, because one that is cut off stops answering.
    ///
    /// - Parameters:
    ///   - master: The master.
    ///   - commands: The commands, at least one.
    ///   - isConfirmed: Whether to check.
    /// - Returns: A reply for each command.
    /// - Throws: ``LockError``, whose cause can be a ``MasterDoubt``.
    package func read(on master: RedisMaster, _ commands: [[String]], isConfirmed: Bool) async throws(LockError)
        -> [RedisReply]
    {
        let (connection, deadline) = (master.connection, self.deadline)
        guard isConfirmed else { return try await self.read(on: connection, commands) }
        for _ in 0..<Self.attempts where .now() < deadline {
            let (session, start) = (connection.session, NIODeadline.now())
            async let answer = self.doubt(about: connection)
            let replies = try await self.read(on: connection, commands)
            let doubt = try await answer.get()
            guard session != nil, connection.session == session else { continue }
            guard let doubt else { return replies }
            guard doubt == .replaced else { throw doubt.error(for: self.configuration) }
            connection.startAnew(ifOpenedBefore: start)
            await self.pause(until: .now())
        }
        throw MasterDoubt.replaced.error(for: self.configuration)
    }

    private func doubt(about connection: CommandConnection) async -> Result<MasterDoubt?, LockError> {
        if let sentinels = connection.sentinels {
            guard let address = await sentinels.poll() else { return .success(.withoutSentinels) }
            return .success(address == connection.target ? nil : .replaced)
        }
        // The server has refused `INFO` in the handshake.
        guard connection.report.id != nil else { return .success(nil) }
        do throws(LockError) {
            let info = try await self.read(on: connection, [["INFO", "replication"]]).first?.text
            return .success(MasterDoubt(ServerInfo(info ?? ""), replicas: self.configuration.replicas))
        } catch {
            return .failure(error)
        }
    }
}
