// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// A command that follows one of another client in its pipeline, so that the server runs it later in the same round trip.
///
/// It is sent with each attempt of that command, and not at all if that goes to another server.
package final class FollowingCommand: Sendable {
    let request: CommandRequest
    let outcome = Mutex<CommandConnection.Outcome?>(nil)
    private let client: RedisClient

    /// Creates a command for the server of a client.
    package init(for client: RedisClient, _ encode: @escaping @Sendable (inout CommandEncoder) -> Void) {
        (self.client, self.request) = (client, .command(encode))
    }

    /// The reply after the last attempt, which can be an error reply; `nil` if there is none.
    package var reply: RedisReply? { try? self.outcome.withLock { $0 }?.get() }

    /// Whether another client reaches the same keys with the same rights.
    func mayBeSent(by other: RedisClient) -> Bool {
        let (own, other) = (self.client.configuration, other.configuration)
        return own.cluster == nil && other.cluster == nil && own.sentinels == other.sentinels
            && (own.host, own.port, own.database) == (other.host, other.port, other.database)
            && own.socketPath == other.socketPath && own.user == other.user
    }
}
