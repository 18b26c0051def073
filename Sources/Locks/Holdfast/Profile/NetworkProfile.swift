// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// What the clients of a process have exchanged with their servers, for all services of the process together.
///
/// The figures of `redis`, `memcached`, `nats` and `hazelcast` are exact. Lock requests that share a Redis script call
/// are one command. For `zookeeper`, round trips and bytes are computed from the calls, lack handshakes, pings and
/// watch events, and have a `~` in the table. For `postgres`, the bytes cover statements and rows without the protocol.
public struct NetworkProfile: Sendable, Hashable, CustomStringConvertible {
    /// The traffic of one kind of client.
    public struct Row: Sendable, Hashable {
        /// The client: `redis`, `postgres`, `memcached`, `nats`, `hazelcast` or `zookeeper`.
        public var client: String
        /// The commands that a server has answered, without logins, subscriptions and heartbeats.
        public var commands = 0
        /// The writes to a socket; commands that are sent together share one.
        public var roundTrips = 0
        /// The bytes that were sent, without those of TLS and TCP.
        public var sentBytes = 0
        /// The bytes that were received, without those of TLS and TCP.
        public var receivedBytes = 0
        /// Whether round trips and bytes are computed from the commands, because a C library owns the socket.
        public var isEstimated = false

        /// Creates the row of a client without traffic.
        package init(client: String) { self.client = client }

        mutating func add(_ other: Row) {
            self.commands.addSaturating(other.commands)
            self.roundTrips.addSaturating(other.roundTrips)
            self.sentBytes.addSaturating(other.sentBytes)
            self.receivedBytes.addSaturating(other.receivedBytes)
            self.isEstimated = self.isEstimated || other.isEstimated
        }
    }

    /// The clients that had traffic, sorted by name.
    public var rows: [Row]

    /// Adds up the rows of each client.
    package init(adding rows: [Row]) {
        var sums: [String: Row] = [:]
        for row in rows { sums[row.client, default: Row(client: row.client)].add(row) }
        self.rows = sums.values.sorted { $0.client < $1.client }
    }

    /// A table of the rows, in which `~` marks estimates.
    public var description: String {
        guard !self.rows.isEmpty else { return "Nothing was sent or received." }
        var table = TextTable(
            [("CLIENT", .left)] + ["COMMANDS", "ROUND TRIPS", "SENT", "RECEIVED"].map { ($0, .right) }
        )
        for row in self.rows {
            let figures = ["\(row.roundTrips)", ByteText.text(row.sentBytes), ByteText.text(row.receivedBytes)]
            table.append([row.client, "\(row.commands)"] + figures.map { row.isEstimated ? "~" + $0 : $0 })
        }
        return table.lines(style: .plain).joined(separator: "\n")
    }
}
