// SPDX-License-Identifier: Apache-2.0

package import HoldfastConnection
package import HoldfastTiers
package import NIOCore

/// The client's side of a protocol whose replies carry the number of their request, as a machine without I/O.
///
/// Each connection has a value of its own.
package protocol ClientProtocol: Sendable {
    associatedtype Request: Sendable
    associatedtype Reply: Sendable

    /// What to send from time to time, if the server closes silent connections.
    static var heartbeat: Request? { get }

    /// Begins the login on a new connection.
    mutating func start() -> [ClientEffect<Reply>]

    /// Handles bytes from the server.
    mutating func receive(_ bytes: ByteBuffer) -> [ClientEffect<Reply>]

    /// Appends a request, after the login.
    ///
    /// - Throws: `CacheError` if it exceeds a limit of the server.
    func encode(_ request: Request, number: Int64, into buffer: inout ByteBuffer) throws(CacheError)
}

/// What the connection of a ``ClientProtocol`` has to do.
package enum ClientEffect<Reply: Sendable>: Sendable {
    /// Begin TLS.
    case secure
    case write(ByteBuffer)
    /// The server accepts requests.
    case ready
    /// The cluster has these servers.
    case announce([ConnectionOptions.Address])
    case reply(Reply, number: Int64)
    case close(CacheError)
}
