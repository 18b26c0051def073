// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The connections to one server.
///
/// They open at their first use. Each call goes to the next connection, and many calls share one without waiting for
/// each other's answers.
package final class MemcachedPool: Sendable {
    /// How long the server may take to list its keys.
    private static let listing: Duration = .seconds(60)

    /// The server.
    package let server: MemcachedServer
    private let configuration: MemcachedConfiguration
    private let connections: [MemcachedConnection]
    private let next = Atomic(0)

    /// Creates connections that are not open yet.
    ///
    /// - Parameters:
    ///   - server: The server.
    ///   - configuration: The options of the connections.
    init(to server: MemcachedServer, configuration: MemcachedConfiguration) {
        self.server = server
        self.configuration = configuration
        self.connections = (0..<configuration.connections).map { _ in
            MemcachedConnection(to: server.address, configuration: configuration)
        }
    }

    deinit { self.close() }

    /// Sends commands on one connection, with no others in between, and waits for their answers.
    ///
    /// The server carries them out in order. Other clients can change items between them.
    ///
    /// - Parameters:
    ///   - commands: The commands, at least one.
    ///   - process: The only process of the server that may get them, if they have CAS values that it gave; `nil` for
    ///     any. Another one leads to an error with code ``MemcachedError/Code/restarted``.
    /// - Returns: An answer for each command, in order. An item that is missing or has changed is an answer, no error.
    /// - Throws: ``MemcachedError``; any of the commands may have taken effect then, unless the code says that nothing was
    ///   sent.
    package func send(
        _ commands: [MemcachedCommand],
        only process: MemcachedProcess? = nil
    ) async throws(MemcachedError) -> MemcachedAnswer {
        guard !commands.isEmpty else { throw MemcachedError(.invalidArgument, message: "there are no commands") }
        for command in commands { try command.check() }
        return try await self.nextConnection().send(commands, only: process)
    }

    /// Returns the next connection that is not backing off, or any one if all are.
    ///
    /// The connections end their pauses at different times. As soon as one has found that the server is back, no call
    /// should fail with the old error of another.
    private func nextConnection() -> MemcachedConnection {
        let count = self.connections.count
        let first = Int(UInt(bitPattern: self.next.wrappingAdd(1, ordering: .relaxed).oldValue) % UInt(count))
        let inTurn = (first..<first + count).lazy.map { self.connections[$0 % count] }
        return inTurn.first { !$0.isBackingOff } ?? self.connections[first]
    }

    /// Lists the keys of all items, on a connection of its own.
    ///
    /// - Parameter receive: Gets each key, percent-encoded as the server sends it, one after the other.
    /// - Throws: ``MemcachedError``, for example when the server lists for another client for too long.
    package func listKeys(_ receive: @escaping @Sendable (Substring) -> Void) async throws(MemcachedError) {
        var configuration = self.configuration
        configuration.timeout = Self.listing
        let connection = MemcachedConnection(to: self.server.address, configuration: configuration)
        defer { connection.close() }
        var pauses = RetrySchedule(base: .milliseconds(5), cap: .milliseconds(100))
        var generator = SystemRandomNumberGenerator()
        let end = ContinuousClock.now.advanced(by: Self.listing)
        while true {
            let reply = try await connection.send([.listKeys(receive)]).replies[0]
            if reply.status == .done { return }
            guard reply.text.hasPrefix("BUSY"), ContinuousClock.now < end else {
                throw MemcachedError(
                    .unavailable,
                    message: "the Memcached server does not list its keys (\(reply.text))"
                )
            }
            do {
                try await ContinuousClock().sleep(for: pauses.next(using: &generator))
            } catch {
                throw MemcachedError(.unavailable, message: "the list of keys was cancelled")
            }
        }
    }

    /// Closes the connections permanently; waiting calls fail.
    func close() { for connection in self.connections { connection.close() } }
}
