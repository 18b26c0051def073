// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCore
import HoldfastSystem
import NIOCore

/// What TCP knows of the peer. Other transports, such as Unix sockets, end with their peer.
extension ClientConnection {
    /// Whether the peer has acknowledged all that was sent.
    var isAcknowledged: Bool {
        get async {
            guard let socket = self.tcpSocket else { return true }
            #if canImport(Darwin)
            return (try? await socket.getTCPConnectionInfo().get())?.tcpi_snd_sbbytes == 0
            #else
            guard let info = try? await socket.getTCPInfo().get() else { return false }
            // Bytes that cannot be sent, for example without a route, do not count as unacknowledged but cause probes.
            return info.tcpi_unacked == 0 && info.tcpi_probes == 0
            #endif
        }
    }

    /// Lets the system close the connection when the peer does not answer, also while nothing is sent.
    ///
    /// - Parameter limit: After what time; `nil` for never.
    func closeIfUnreachable(for limit: Duration?) async {
        #if os(Linux)
        guard let socket = self.tcpSocket else { return }
        // The types of these constants differ between glibc and musl.
        let (tcp, general) = (SocketOptionLevel(IPPROTO_TCP), SocketOptionLevel(SOL_SOCKET))
        let options = [
            (tcp, TCP_KEEPIDLE, 5), (tcp, TCP_KEEPINTVL, 5),
            (tcp, TCP_USER_TIMEOUT, (limit?.nanoseconds ?? 0) / 1_000_000),
            (general, SO_KEEPALIVE, limit == nil ? 0 : 1),
        ]
        for (level, name, value) in options {
            // This fails only if the connection is closed, which its handler reports.
            try? await socket.unsafeSetSocketOption(level: level, name: name, value: CInt(value)).get()
        }
        #endif
    }

    private var tcpSocket: (any SocketOptionProvider)? {
        self.channel.localAddress?.port == nil ? nil : self.channel as? any SocketOptionProvider
    }
}
#endif
