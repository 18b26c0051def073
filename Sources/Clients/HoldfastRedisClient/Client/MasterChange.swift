// SPDX-License-Identifier: Apache-2.0

/// What the connections of a client learn about their masters.
package enum MasterChange: Sendable, Hashable {
    /// A master has started again or has a successor, to which nothing was sent yet.
    ///
    /// The address is that of the present master in a cluster, and otherwise `nil`.
    case replaced(RedisAddress?)
    /// The connection to a master is lost, and only a further command will find out what has become of it.
    case disconnected
}
