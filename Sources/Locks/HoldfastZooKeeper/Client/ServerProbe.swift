// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastSystem

/// Asks single servers, without a session.
enum ServerProbe {
    /// How long each step of a probe may take.
    private static let timeoutInSeconds = 3
    /// The probes block, so they have a queue of their own.
    private static let queue = DispatchQueue(label: "holdfast.zookeeper.probe", attributes: .concurrent)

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
    ///
    /// Such a port closes a plain connection without a reply, as a server without a majority does.
    static func findTLSServer(among servers: [String], report: @escaping @Sendable (String) -> Void) {
        self.queue.async {
            if let server = servers.first(where: self.speaksTLS) { report(server) }
        }
    }

    /// Returns whether a server answers, and does not say that it is outside of its ensemble.
    static func isServing(_ server: String) async -> Bool {
        let reply = await withCheckedContinuation { continuation in
            self.queue.async { continuation.resume(returning: self.firstReply(of: server, to: Array("srvr".utf8))) }
        }
        // A server that does not permit the command answers too.
        return !reply.isEmpty && !reply.starts(with: "This ZooKeeper".utf8)
    }

    private static func speaksTLS(_ server: String) -> Bool {
        let reply = self.firstReply(of: server, to: self.clientHello)
        // A record begins with its type, an alert or a handshake, and the major version.
        return reply.starts(with: [21, 3]) || reply.starts(with: [22, 3])
    }

    private static func firstReply(of server: String, to request: [UInt8]) -> [UInt8] {
        guard let colon = server.lastIndex(of: ":") else { return [] }
        return SystemSocket.firstReply(
            to: request,
            host: server[..<colon].filter { $0 != "[" && $0 != "]" },
            port: String(server[colon...].dropFirst()),
            timeoutInSeconds: self.timeoutInSeconds
        )
    }
}
