// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import NIOCore

/// Writes that must not count on a former master.
///
/// A master that is cut off together with its client goes on accepting writes: under Sentinel without an end, and in a
/// cluster for its node timeout. Meanwhile the others promote a replica, on which the locks expire.
extension RedisClient {
    /// How recent the knowledge of the master has to be.
    package enum Recency: Sendable {
        /// The servers that elect the master are asked now, which takes a round trip.
        case now
        /// It is enough that they answered the last of the regular polls.
        case lastPoll
    }

    /// Checks that the server which has just answered a write was the master; does nothing for a single server.
    ///
    /// - Parameters:
    ///   - what: The write, for the message.
    ///   - recency: How recent the knowledge of the master has to be.
    /// - Throws: ``LockError``, whose cause is a ``MasterDoubt``.
    package func confirmMaster(of what: String, asOf recency: Recency) async throws(LockError) {
        let doubt: MasterDoubt? =
            switch self.servers {
            case .one(let connection, _): await self.doubt(underSentinelsOf: connection, asOf: recency)
            case .cluster(let cluster): await Self.doubt(in: cluster, asOf: recency)
            }
        if let doubt { throw doubt.error(for: self.configuration, confirming: what) }
    }

    private func doubt(underSentinelsOf connection: CommandConnection, asOf recency: Recency) async -> MasterDoubt? {
        guard let sentinels = connection.sentinels, recency == .now || !sentinels.hasQuorum else { return nil }
        let session = connection.session
        let doubt: MasterDoubt?
        if sentinels.hasQuorum, let master = await sentinels.askQuorum() {
            doubt = master == connection.target ? nil : .replaced
        } else {
            // Whichever replica the Sentinels promote then has the write.
            doubt = await self.hasConfirmations(sentinels.replicas, on: connection) ? nil : .withoutSentinels
        }
        return session != nil && session == connection.session ? doubt : .replaced
    }

    private func hasConfirmations(_ replicas: Int, on connection: CommandConnection) async -> Bool {
        guard replicas > 0 else { return true }
        let command = ["WAIT", "\(replicas)", "\(self.configuration.replicaTimeout.millisecondsRoundedUp)"]
        let reply = try? await connection.send(.strings(command), by: self.deadline).get()
        return reply?.number ?? 0 >= replicas
    }

    private static func doubt(in cluster: RedisCluster, asOf recency: Recency) async -> MasterDoubt? {
        guard recency == .now || !cluster.hasQuorum else { return nil }
        let failovers = cluster.failovers
        guard await cluster.refresh(after: .zero) == nil, cluster.hasQuorum else { return .withoutMasters }
        return cluster.failovers == failovers ? nil : .replaced
    }
}
