// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import NIOCore

/// Follows a write that a master has and too few replicas have confirmed.
///
/// `WAIT` concerns all earlier writes of its connection. While that connection lasts, it therefore tells whether the
/// replicas have caught up, and the write need not be sent again.
package final class ReplicationReceipt: Sendable {
    private let confirming: ConfirmingConnection
    private let session: Int?
    /// The connection for reads, which can reach a new master before the other one does; `nil` on a cluster.
    private let reader: CommandConnection?
    private let cluster: RedisCluster?
    private let rearrangements: Int?

    init(
        of replies: ConfirmingConnection.Replies,
        on confirming: ConfirmingConnection,
        reader: CommandConnection?,
        cluster: RedisCluster?
    ) {
        (self.confirming, self.session) = (confirming, replies.session)
        (self.reader, self.cluster, self.rearrangements) = (reader, cluster, cluster?.rearrangements)
    }

    /// A name that receipts share if they always give the same answers.
    package var id: String { "\(ObjectIdentifier(self.confirming)) \(self.session ?? -1) \(self.rearrangements ?? -1)" }

    /// Whether the last reads have gone to the server that has the write.
    package var isAtMaster: Bool {
        self.isCurrent && self.reader.map { $0.report.id == self.confirming.connection.report.id } ?? true
    }

    private var isCurrent: Bool {
        self.session != nil && self.confirming.connection.session == self.session
            && self.cluster?.rearrangements == self.rearrangements
    }

    /// Waits for the replicas once more.
    ///
    /// - Returns: Whether enough of them have the write; `nil` if the master may have lost it.
    package func isConfirmed() async -> Bool? {
        guard self.isCurrent else { return nil }
        let configuration = self.confirming.configuration
        let replies = await self.confirming.send(all: [], by: .now() + .nanoseconds(configuration.timeout.nanoseconds))
        guard self.isCurrent else { return nil }
        // Without a reply, the question was not sent. A master that has become a replica answers with an error.
        guard replies.session != nil else { return false }
        return replies.confirmations.map { $0 >= configuration.replicas }
    }
}
