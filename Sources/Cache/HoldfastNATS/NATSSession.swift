// SPDX-License-Identifier: Apache-2.0

import DequeModule
import HoldfastConnection
import HoldfastSystem
import HoldfastTiers
import NIOCore

/// A message from a NATS server.
struct NATSMessage: Sendable {
    let subject: Substring
    /// Whether this is the server's own answer to a request that nobody listens for.
    let isUnanswered: Bool
    let payload: [UInt8]
}

/// The protocol of one connection to a NATS server, as a machine without I/O.
///
/// The server sends a line with its properties. The client answers with its login and a subscription, and sends two
/// `PING`s. The first `PONG` means that the login was accepted. The server then tells the limits of the account, so the
/// session begins at the second. A message counts as sent when the server has answered a `PING` after it.
/// Source: the NATS client protocol.
struct NATSSession<Promise: Sendable>: Sendable {
    /// What the machine is told.
    enum Event: Sendable {
        /// Bytes from the server.
        case received(ByteBuffer)
        /// A caller sends a message.
        case publish([UInt8], Promise, deadline: NIODeadline)
        /// Time has passed.
        case time(NIODeadline)
        /// The connection has ended.
        case lost(CacheError)
    }

    /// What is to be done.
    enum Effect: Sendable {
        case secure
        case write(ByteBuffer)
        /// The subscription works.
        case listen
        /// The cluster has these servers.
        case announce([ConnectionOptions.Address])
        case deliver(NATSMessage)
        case resume(Promise, Result<Void, CacheError>)
        /// Close the connection.
        case close(CacheError)
    }

    /// The properties of a server that matter here.
    private struct Properties: Decodable {
        enum CodingKeys: String, CodingKey {
            case maximumPayload = "max_payload"
            case requiresTLS = "tls_required"
            case offersTLS = "tls_available"
            case hasHeaders = "headers"
            case servers = "connect_urls"
            case run = "server_id"
            case name = "server_name"
            case nonce
        }

        let maximumPayload: Int?
        let requiresTLS: Bool?
        let offersTLS: Bool?
        let hasHeaders: Bool?
        /// The addresses of the cluster's servers, as `host:port`.
        let servers: [String]?
        /// A random text for each start of the server.
        let run: String?
        let name: String?
        /// What a client with credentials must sign.
        let nonce: String?
    }

    /// The line with which a client begins.
    private struct Login: Encodable {
        enum CodingKeys: String, CodingKey {
            case verbose, pedantic, name, lang, version, user, headers, jwt
            case signature = "sig"
            case reportsUnanswered = "no_responders"
            case password = "pass"
            case token = "auth_token"
            case hasTLS = "tls_required"
            case protocolVersion = "protocol"
        }

        let verbose = false
        let pedantic = false
        let name = "holdfast"
        let lang = "swift"
        let version = "1"
        let protocolVersion = 1
        var headers = false
        var reportsUnanswered = false
        var hasTLS = false
        var user: String?
        var password: String?
        var token: String?
        var jwt: String?
        var signature: String?
    }

    /// A `PING` that the server has not answered.
    private struct Ping: Sendable {
        let deadline: NIODeadline
        /// The caller whose message was sent before it; `nil` for none.
        var promise: Promise?
    }

    private enum Phase: Sendable {
        case greeting, login, listening, closed
    }

    /// The longest line; the properties of a server with a large cluster have some kilobytes.
    private static var longestLine: Int { 256 * 1024 }
    /// The longest message: the largest value of a cache in Base64, and some room.
    private static var longestMessage: Int { 2 * CacheLimits.largestValue }
    /// The pause between pings on a silent connection.
    private static var heartbeat: TimeAmount { .seconds(5) }

    private let configuration: NATSConfiguration
    private let credentials: Result<NATSCredentials, CacheError>?
    /// The servers that were announced last, until the login has succeeded and they are passed on.
    private var announced: [String] = []
    private var phase = Phase.greeting
    private var buffer = ByteBuffer()
    private var pings: Deque<Ping> = []
    private var nextHeartbeat: NIODeadline
    /// The largest message that the server accepts from this account, with its headers.
    private(set) var maximumPayload = Int.max
    /// The server at the other end, once it has named itself.
    private(set) var server: ServerRun.Server?

    /// Creates the session of a new connection, with the result of reading the credentials file if there is one.
    init(_ configuration: NATSConfiguration, credentials: Result<NATSCredentials, CacheError>? = nil, now: NIODeadline)
    {
        self.configuration = configuration
        self.credentials = credentials
        self.nextHeartbeat = now + Self.heartbeat
        // The greeting of the server has a deadline too.
        self.pings = Deque(repeating: Ping(deadline: now + TimeAmount(configuration.timeout)), count: 2)
    }

    /// Whether the subscription works.
    var isListening: Bool { self.phase == .listening }

    /// Handles an event.
    ///
    /// - Parameter event: The event.
    /// - Returns: What is to be done, in order.
    mutating func handle(_ event: Event) -> [Effect] {
        switch event {
        case .received(var bytes):
            self.buffer.writeBuffer(&bytes)
            return self.read()
        case .publish(let message, let promise, let deadline): return self.publish(message, for: promise, by: deadline)
        case .time(let now): return self.check(now)
        case .lost(let error):
            self.phase = .closed
            defer { self.pings = [] }
            return self.pings.compactMap { $0.promise.map { .resume($0, .failure(error)) } }
        }
    }

    private mutating func publish(_ message: [UInt8], for promise: Promise, by deadline: NIODeadline) -> [Effect] {
        guard self.phase == .listening else {
            let error = CacheError(
                .tierUnavailable,
                "there is no connection to \(self.configuration); nothing was sent"
            )
            return [.resume(promise, .failure(error))]
        }
        // A change of caches that does not fit would block all later ones. Caches that receive an empty message check
        // their memory against the tier.
        let message = message.count > self.maximumPayload && BusMessage(message) != nil ? [] : message
        guard message.count <= self.maximumPayload else {
            let error = CacheError(
                .tierRefused,
                "the NATS server takes messages of at most \(self.maximumPayload) bytes; raise the max_payload of the server or account"
            )
            return [.resume(promise, .failure(error))]
        }
        var bytes = ByteBuffer(string: "PUB \(self.configuration.subject) \(message.count)\r\n")
        bytes.writeBytes(message)
        bytes.writeString("\r\nPING\r\n")
        self.pings.append(Ping(deadline: deadline, promise: promise))
        return [.write(bytes)]
    }

    private mutating func check(_ now: NIODeadline) -> [Effect] {
        guard self.phase != .closed else { return [] }
        if self.pings.contains(where: { $0.deadline <= now }) {
            return [self.close(as: .tierUnavailable, message: "the NATS server did not answer in time")]
        }
        guard self.phase == .listening, now >= self.nextHeartbeat else { return [] }
        self.nextHeartbeat = now + Self.heartbeat
        self.pings.append(Ping(deadline: now + Self.heartbeat))
        return [.write(ByteBuffer(string: "PING\r\n"))]
    }

    private mutating func close(as code: CacheError.Code, message: String) -> Effect {
        self.phase = .closed
        return .close(CacheError(code, "\(message) (\(self.configuration))"))
    }

    // MARK: - Reading

    /// Handles all complete lines and messages.
    private mutating func read() -> [Effect] {
        var effects: [Effect] = []
        reading: while self.phase != .closed {
            let view = self.buffer.readableBytesView
            guard let end = view.firstIndex(of: UInt8(ascii: "\n")) else {
                if view.count > Self.longestLine { effects.append(self.unreadable()) }
                break
            }
            let length = end + 1 - view.startIndex
            var line = String(decoding: view[..<end], as: UTF8.self)
            if line.hasSuffix("\r") { line.removeLast() }
            let words = line.split(whereSeparator: { $0 == " " || $0 == "\t" })
            // Anybody can send what arrives before TLS begins, so only the greeting counts.
            let isUnprotected = self.phase == .greeting && self.configuration.isSecured
            switch words.first?.uppercased() {
            case "INFO":
                effects += self.inform(line)
                if isUnprotected { self.buffer.moveWriterIndex(to: self.buffer.readerIndex + length) }
            case "-ERR": effects.append(self.refused(line))
            case _ where isUnprotected: effects.append(self.unreadable())
            case "MSG", "HMSG":
                let hasHeaders = words[0].count == 4
                guard words.count >= 4, let total = words.last.flatMap({ Int($0) }),
                    (0...Self.longestMessage).contains(total),
                    let headers = hasHeaders ? words.dropLast().last.flatMap({ Int($0) }) : 0,
                    (0...total).contains(headers)
                else { return effects + [self.unreadable()] }
                // The line, the message, and a line end.
                guard view.count >= length + total + 2 else { break reading }
                self.buffer.moveReaderIndex(forwardBy: length)
                let isUnanswered = self.buffer.readString(length: headers)?.hasPrefix("NATS/1.0 503") ?? false
                let payload = self.buffer.readBytes(length: total - headers) ?? []
                self.buffer.moveReaderIndex(forwardBy: 2)
                effects.append(.deliver(NATSMessage(subject: words[1], isUnanswered: isUnanswered, payload: payload)))
                continue
            case "PING": effects.append(.write(ByteBuffer(string: "PONG\r\n")))
            case "PONG": effects += self.answered()
            case "+OK": break
            default: effects.append(self.unreadable())
            }
            self.buffer.moveReaderIndex(forwardBy: length)
        }
        self.buffer.discardReadBytes()
        return effects
    }

    private mutating func unreadable() -> Effect {
        self.close(
            as: .tierUnavailable,
            message: "the server sent something that is not the protocol of NATS; check host and port"
        )
    }

    /// Handles the properties of the server, which it sends first, and again after the login and when its cluster changes.
    private mutating func inform(_ line: String) -> [Effect] {
        guard let properties = try? JSONDecoder().decode(Properties.self, from: Data(line.dropFirst(5).utf8)) else {
            return self.phase == .greeting ? [self.unreadable()] : []
        }
        if let limit = properties.maximumPayload, limit >= 0 { self.maximumPayload = limit }
        if let run = properties.run { self.server = ServerRun.Server(name: properties.name ?? run, run: run) }
        // The greeting is not encrypted, and a public authority certifies the address of an attacker too.
        let isTrusted =
            self.phase != .greeting || !self.configuration.isSecured || self.configuration.tls?.authorityFile != nil
        // A server that is cut off announces only itself, and the others are needed most then.
        if let servers = properties.servers, servers.count > 1, isTrusted, self.configuration.discoversServers {
            self.announced = servers
        }
        return self.phase == .greeting ? self.greet(properties) : self.announce()
    }

    /// Passes on the valid addresses among the announced ones, once the server has accepted the login.
    private mutating func announce() -> [Effect] {
        guard self.phase == .listening, !self.announced.isEmpty else { return [] }
        defer { self.announced = [] }
        let servers = self.announced.compactMap { text -> ConnectionOptions.Address? in
            guard text.utf8.count <= 260,
                text.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F && !"/@,?%".utf8.contains($0) }),
                let url = try? ServerURL("nats://\(text)", invalid: NATSConfiguration.invalid),
                let server = try? url.servers(defaultPort: NATSConfiguration.Server.defaultPort).first
            else { return nil }
            return .host(server.host, port: server.port)
        }
        return servers.isEmpty ? [] : [.announce(servers)]
    }

    /// Logs in after the first line of the server.
    private mutating func greet(_ properties: Properties) -> [Effect] {
        let isSecured = self.configuration.isSecured
        guard isSecured || properties.requiresTLS != true else {
            return [self.close(as: .tierRefused, message: "the NATS server requires TLS; write tls://")]
        }
        guard self.configuration.tls == nil || properties.requiresTLS == true || properties.offersTLS == true else {
            return [self.close(as: .tierRefused, message: "the NATS server does not speak TLS; nothing was sent")]
        }
        let hasHeaders = properties.hasHeaders ?? false
        var login = Login(headers: hasHeaders, reportsUnanswered: hasHeaders, hasTLS: isSecured)
        switch self.configuration.login {
        case .password(let user, let password)?: (login.user, login.password) = (user, password)
        case .token(let token)?: login.token = token
        case nil: break
        }
        do throws(CacheError) {
            let credentials = try self.credentials?.get()
            login.jwt = credentials?.jwt
            login.signature = try credentials?.signature(of: properties.nonce ?? "")
        } catch {
            return [self.close(as: error.code, message: error.message)]
        }
        guard let json = try? JSONEncoder().encode(login) else { return [self.unreadable()] }
        self.phase = .login
        var bytes = ByteBuffer(string: "CONNECT ")
        bytes.writeBytes(json)
        bytes.writeString("\r\nSUB \(self.configuration.subject) 1\r\nPING\r\nPING\r\n")
        return (isSecured ? [.secure] : []) + [.write(bytes)]
    }

    private mutating func answered() -> [Effect] {
        guard let ping = self.pings.popFirst() else { return [self.unreadable()] }
        if let promise = ping.promise { return [.resume(promise, .success(()))] }
        guard self.phase == .login, self.pings.isEmpty else { return [] }
        self.phase = .listening
        return [.listen] + self.announce()
    }

    /// Handles an error line, after which the server may close the connection.
    private mutating func refused(_ line: String) -> Effect {
        let reason = line.dropFirst(5).trimmingPrefix("'").prefix { $0 != "'" }
        let (words, message) = (reason.lowercased(), "the NATS server refuses: \(reason)")
        // The subscription still works. The server has answered all pings before that of the message.
        if words.contains("violation for publish"), let promise = self.pings.first?.promise {
            self.pings[0].promise = nil
            return .resume(promise, .failure(CacheError(.tierRefused, "\(message) (\(self.configuration))")))
        }
        // "Authentication Timeout" is about a slow network, and not about the login.
        let isRefusal =
            !words.contains("timeout")
            && ["authorization", "authentication", "permissions", "invalid subject"].contains(where: words.contains)
        return self.close(as: isRefusal ? .tierRefused : .tierUnavailable, message: message)
    }
}
