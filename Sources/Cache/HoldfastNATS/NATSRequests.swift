// SPDX-License-Identifier: Apache-2.0

import HoldfastConnection
import HoldfastCore
import HoldfastRequestClient
import HoldfastTiers
import NIOCore

/// Requests and replies on a session that subscribes to an inbox; the subject of a reply ends in the number of its request.
struct NATSRequests: ClientProtocol {
    struct Request: Sendable {
        let subject: String
        /// Lines of the form `Name: value`.
        var headers: [String] = []
        var payload: [UInt8] = []
    }

    /// None, because the server sends pings.
    static var heartbeat: Request? { nil }

    private let inbox = "_INBOX.\(Hex.text(of: .random(in: 0 ... .max), .random(in: 0 ... .max)))."
    private var session: NATSSession<Never>
    private var hasOtherServers: Bool
    private let run: ServerRun

    init(_ configuration: NATSConfiguration, run: ServerRun) {
        self.run = run
        self.hasOtherServers = configuration.servers.count > 1
        var configuration = configuration
        configuration.subject = self.inbox + "*"
        self.session = NATSSession(configuration, credentials: configuration.readCredentials(), now: .now())
    }

    /// Does nothing, because the server speaks first.
    func start() -> [ClientEffect<NATSMessage>] { [] }

    mutating func receive(_ bytes: ByteBuffer) -> [ClientEffect<NATSMessage>] {
        let effects = self.session.handle(.received(bytes))
        for case .listen in effects { self.run.server = self.session.server }
        for case .announce in effects { self.hasOtherServers = true }
        return effects.compactMap { effect in
            switch effect {
            case .secure: .secure
            case .write(let bytes): .write(bytes)
            case .listen: .ready
            case .announce(let servers): .announce(servers)
            // This server may be cut off from the cluster, or be shutting down.
            case .deliver(let message) where message.isUnanswered && self.hasOtherServers:
                .close(JetStreamReply.unanswered)
            case .deliver(let message):
                Int64(Substring(message.subject.utf8.dropFirst(self.inbox.utf8.count))).map {
                    .reply(message, number: $0)
                }
            case .close(let error): .close(error)
            }
        }
    }

    func encode(_ request: Request, number: Int64, into buffer: inout ByteBuffer) throws(CacheError) {
        let head = request.headers.isEmpty ? "" : "NATS/1.0\r\n\(request.headers.joined(separator: "\r\n"))\r\n\r\n"
        let size = head.utf8.count + request.payload.count
        guard size <= self.session.maximumPayload else {
            throw CacheError(
                .invalidArgument,
                "the entry has \(size) bytes, and the NATS server accepts \(self.session.maximumPayload); raise the max_payload of the server or account"
            )
        }
        let address = "\(request.subject) \(self.inbox)\(number)"
        buffer.writeString(
            head.isEmpty ? "PUB \(address) \(size)\r\n" : "HPUB \(address) \(head.utf8.count) \(size)\r\n\(head)"
        )
        buffer.writeBytes(request.payload)
        buffer.writeStaticString("\r\n")
    }
}
