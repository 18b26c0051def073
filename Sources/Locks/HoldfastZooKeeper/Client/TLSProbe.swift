// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastSystem

/// Tells a port that expects TLS from a server without a majority; both close a plain connection without a reply.
enum TLSProbe {
    /// How long each step of a probe may take.
    private static let timeoutInSeconds = 3
    /// The probes block, so they have a queue of their own.
    private static let queue = DispatchQueue(label: "holdfast.zookeeper.tls-probe")

    /// A ClientHello of TLS 1.2 (RFC 5246, 7.4.1.2), which a TLS server answers with its own hello or an alert.
    private static var clientHello: [UInt8] {
        let version: [UInt8] = [3, 3]
        let randomAndNoSession = [UInt8](repeating: 0, count: 33)
        let ciphersWithGCM: [UInt8] = [0, 4, 0xC0, 0x2B, 0xC0, 0x2F]
        let noCompression: [UInt8] = [1, 0]
        let hello = version + randomAndNoSession + ciphersWithGCM + noCompression
        let message = [1, 0, 0, UInt8(hello.count)] + hello
        return [22, 3, 1, 0, UInt8(message.count)] + message
    }

    /// Reports the first of some servers, each as `host:port`, that speaks TLS.
    static func findServer(among servers: [String], report: @escaping @Sendable (String) -> Void) {
        self.queue.async {
            if let server = servers.first(where: self.speaksTLS) { report(server) }
        }
    }

    private static func speaksTLS(_ server: String) -> Bool {
        guard let colon = server.lastIndex(of: ":") else { return false }
        let reply = SystemSocket.firstReply(
            to: self.clientHello,
            host: server[..<colon].filter { $0 != "[" && $0 != "]" },
            port: String(server[colon...].dropFirst()),
            timeoutInSeconds: self.timeoutInSeconds
        )
        // A record begins with its type, an alert or a handshake, and the major version.
        return reply.starts(with: [21, 3]) || reply.starts(with: [22, 3])
    }
}
