// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import NIOCore

/// Where a ``Connection`` connects to, and how.
package struct ConnectionOptions: Sendable {
    /// The address of a server.
    package enum Address: Sendable, Hashable, CustomStringConvertible {
        case host(String, port: Int)
        case socket(path: String)

        /// The name that the certificate of the server must have.
        var hostName: String { if case .host(let host, _) = self { host } else { "localhost" } }

        package var description: String {
            switch self {
            case .host(let host, let port): host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
            case .socket(let path): path
            }
        }
    }

    /// Adds handlers for TLS to a channel, with the host name of its server.
    package typealias Secure = @Sendable (any Channel, String) throws -> Void

    /// Servers that can replace each other, at least one.
    package let servers: [Address]
    /// The time for connecting and logging in; see ``ReconnectPolicy``.
    package let timeout: Duration
    let secure: Secure?
    /// Whether TLS is set up before the channel connects, and not by ``Connection/startTLS()``.
    package var securesAtOnce = false
    /// The time of silence before TCP probes the server; `nil` for no probes.
    package var keepAlive: Duration? = KeepAlive.standard
    /// Counts the traffic.
    package var meter: NetworkMeter?
    /// The pauses of ``Connection/nextPause()``.
    package var pauses = RetrySchedule(base: .milliseconds(10), cap: .seconds(1))

    package init(servers: [Address], timeout: Duration, secure: Secure?) {
        self.servers = servers
        self.timeout = timeout
        self.secure = secure
    }
}
