// SPDX-License-Identifier: Apache-2.0

package import HoldfastConnection
import HoldfastCore
import HoldfastSystem
package import HoldfastTiers
package import NIOCore

/// The addresses of NATS servers, and the options of a connection.
///
/// The description never contains the password or the token.
///
/// **Lists.** A list of complete URLs, such as `nats://a:4222,nats://b:4222`, must have one scheme. The login and the
/// settings of any of them apply to all. The client begins with a random server. It moves on without a failed call if
/// that refuses the connection or the login, or does not answer the login; the servers share the ``timeout`` until all
/// have failed. Calls in flight fail if the server closes the connection, is silent for the timeout, or has no
/// JetStream.
///
/// **Announced servers.** The client keeps up to 32 addresses, and tries two of them in each round beside the listed
/// ones. A new process needs a listed server. A refusal by an announced server is treated as an outage. A server sends
/// its first list before TLS begins, so that list is used only with `ca=`. The certificate of an announced server must
/// be valid for the name of the listed server that led to it, or for its own IP address.
///
/// **Credentials.** The client signs a nonce, and never sends the seed. A missing or damaged file is an error when the
/// tier or bus is created.
package struct NATSConfiguration: Sendable {
    /// A server.
    package struct Server: Sendable, Hashable, CustomStringConvertible {
        /// The default port of NATS.
        package static let defaultPort = 4222

        /// The host name or address.
        package var host: String
        /// The port.
        package var port: Int

        /// Creates an address.
        package init(host: String, port: Int = Server.defaultPort) {
            self.host = host
            self.port = port
        }

        /// `host:port`.
        package var description: String {
            self.host.contains(":") ? "[\(self.host)]:\(self.port)" : "\(self.host):\(self.port)"
        }
    }

    /// How a client proves who it is.
    package enum Login: Sendable, Hashable {
        /// A user and a password.
        case password(user: String, password: String)
        /// A token.
        case token(String)
    }

    /// The servers of one cluster; the client uses one of them at a time.
    package var servers: [Server]
    /// The login; `nil` for none.
    package var login: Login?
    /// A credentials file with the JWT and the NKey seed of a user; `nil` for none.
    ///
    /// It is read again for each connection, and needs the package trait `Encryption`.
    package var credentialsFile: String?
    /// Whether the client also uses the servers that the cluster announces.
    package var discoversServers = true
    /// The subject of the messages.
    ///
    /// Each group of processes that share entries needs one of its own.
    package var subject: String
    /// The key-value bucket of a ``NATSCacheTier``.
    package var bucket = "holdfast"
    /// The size of the bucket in bytes, if the tier has to create it.
    package var bucketSize = 256 << 20
    /// The number of servers that keep the bucket, if the tier has to create it: 1 to 5.
    package var replicas = 1
    /// Whether the bucket is on disk instead of in memory, if the tier has to create it.
    ///
    /// A power failure of the servers can then undo the last removals.
    package var storesOnDisk = false
    /// Whether the tier creates a bucket that is missing.
    package var createsBucket = true
    /// The timeout for a connection and for a message.
    package var timeout: Duration
    /// The TLS settings; `nil` for unencrypted connections, unless ``secure`` is set.
    package var tls: TLSSettings?
    /// The time of silence after which TCP probes the server, from 1 s to 2 h; `nil` for no probes.
    package var keepAlive: Duration? = KeepAlive.standard
    /// Adds handlers of your own for TLS to the pipeline of a new connection, instead of ``tls``.
    ///
    /// The second argument is the host name of the server. The function is called on the event loop of the channel, after
    /// the server has sent its first line.
    package var secure: (@Sendable (any Channel, String) throws -> Void)?

    /// The default of ``subject``.
    package static let defaultSubject = "holdfast.cache"
    /// The range of ``timeout``.
    package static let timeouts: ClosedRange<Duration> = .milliseconds(10) ... .seconds(60)

    /// Creates a configuration with defaults for all other settings.
    ///
    /// - Parameter servers: The servers.
    package init(servers: [Server] = [Server(host: "127.0.0.1")]) {
        self.servers = servers
        self.subject = Self.defaultSubject
        self.timeout = .seconds(2)
    }

    /// Creates a configuration from a URL.
    ///
    /// The form is `nats://[user:password@]host[:port][,host[:port]…][?setting=value&…]`, or `nats://token@host`. All parts
    /// are percent-decoded. The settings are `subject`, `bucket`, `size` in bytes or as in `512MB` and `2GB`, `replicas`,
    /// `storage` (`memory` or `file`), `creds`, `discover` (`on` or `off`), `timeout` in seconds or with a unit as in
    /// `500ms`, and `keepalive`. `tls://` adds TLS, with the settings `ca`, `cert`, `key`, `sni` and `verify`.
    ///
    /// A list of complete URLs with commas between them works too, as in `NATS_URL`. They must have the same scheme. The
    /// login and the settings of any of them apply to all servers.
    ///
    /// - Parameter url: The URL. Errors never quote it, because it may contain a password.
    /// - Throws: `CacheError` with code `invalidArgument` if the URL is invalid.
    package init(url: String) throws(CacheError) {
        let form = "write nats://[user:password@]host[:port][,host[:port]…]"
        var settings: [URLSetting] = []
        self.init(servers: [])
        for text in Self.urls(in: url) {
            let parts = try ServerURL(text) { Self.invalid("\($0); \(form)") }
            let (path, login) = try (parts.path(), parts.login())
            let servers = try parts.servers(defaultPort: Server.defaultPort)
            settings += try parts.settings()
            guard ["nats", Self.secureScheme].contains(parts.scheme) else {
                throw Self.invalid("its scheme is unknown; \(form)")
            }
            guard !servers.isEmpty else { throw Self.invalid("it has no host; \(form)") }
            guard path.isEmpty || path == "/" else {
                throw Self.invalid("NATS has no databases; write ?subject= and ?bucket= to keep applications apart")
            }
            let tls = parts.scheme == Self.secureScheme ? TLSSettings() : nil
            guard self.servers.isEmpty || tls == self.tls else {
                throw Self.invalid("it has both nats:// and tls://; give all servers the same scheme")
            }
            self.tls = tls
            self.servers += servers.map { Server(host: $0.host, port: $0.port) }
            guard let user = login.user else { continue }
            let own: Login = login.password.map { .password(user: user, password: $0) } ?? .token(user)
            guard self.login ?? own == own else { throw Self.invalid("its servers have different logins; give one") }
            self.login = own
        }
        for setting in settings {
            switch setting.name {
            case "subject": self.subject = setting.value
            case "bucket": self.bucket = setting.value
            case "size": self.bucketSize = URLText.bytes(setting.value) ?? 0
            case "replicas": self.replicas = Int(setting.value) ?? 0
            case "storage":
                guard ["memory", "file"].contains(setting.value) else {
                    throw Self.invalid("storage must be memory or file")
                }
                self.storesOnDisk = setting.value == "file"
            case "creds": self.credentialsFile = setting.value
            case "discover":
                guard ["on", "off"].contains(setting.value) else { throw Self.invalid("discover is either on or off") }
                self.discoversServers = setting.value == "on"
            case "timeout":
                guard let duration = URLText.duration(setting.value) else {
                    throw Self.invalid("timeout must be a number of seconds, or have a unit like 500ms or 2s")
                }
                self.timeout = duration
            default:
                try self.read(transport: setting, others: "subject, bucket, size, replicas, storage, creds, discover")
            }
        }
        try self.check()
    }

    /// Checks the settings.
    ///
    /// - Throws: `CacheError` with code `invalidArgument` if a setting is out of its range.
    package func check() throws(CacheError) {
        guard !self.servers.isEmpty, self.servers.allSatisfy({ !$0.host.isEmpty && (1...65_535).contains($0.port) })
        else {
            throw Self.invalid("it needs a server with a host and a port from 1 to 65535")
        }
        guard Self.timeouts.contains(self.timeout) else {
            throw Self.invalid("timeout must be from 10ms to 60s, and is \(self.timeout.brief)")
        }
        let words = self.subject.split(separator: ".", omittingEmptySubsequences: false)
        guard self.subject.utf8.count <= 200, self.subject.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }),
            words.allSatisfy({ !$0.isEmpty && $0 != "*" && $0 != ">" })
        else {
            throw Self.invalid("the subject must be words with dots between them, without spaces and wildcards")
        }
        guard (1...64).contains(self.bucket.utf8.count),
            self.bucket.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == "_") })
        else { throw Self.invalid("the name of a bucket has 1 to 64 letters, digits, - and _") }
        guard self.bucketSize >= 1 << 20 else { throw Self.invalid("size must be 1MB or more, such as 512MB or 2GB") }
        guard (1...5).contains(self.replicas) else { throw Self.invalid("replicas must be from 1 to 5") }
        guard self.credentialsFile != "" else { throw Self.invalid("creds= is empty") }
        try self.checkTransport()
    }

    /// Reads the files for TLS, checks the credentials file, and returns the options of a connection.
    func connectionOptions() throws(CacheError) -> ConnectionOptions {
        if case .failure(let error)? = self.readCredentials() { throw CacheError(.invalidArgument, error.message) }
        var options = try self.connectionOptions(for: self.servers.map { .host($0.host, port: $0.port) })
        options.meter = .nats
        return options
    }

    /// Reads the credentials file as it is now; `nil` if there is none.
    func readCredentials() -> Result<NATSCredentials, CacheError>? { self.credentialsFile.map(NATSCredentials.read) }

    /// Splits a list of complete URLs at each comma that a scheme follows.
    private static func urls(in list: String) -> [String] {
        var urls: [String] = []
        for piece in URLText.trimmed(list).split(separator: ",", omittingEmptySubsequences: false) {
            let start = piece.drop(while: \.isWhitespace).lowercased()
            if urls.isEmpty || start.hasPrefix("nats://") || start.hasPrefix("\(Self.secureScheme)://") {
                urls.append(String(piece))
            } else {
                urls[urls.count - 1] += ",\(piece)"
            }
        }
        return urls
    }

    /// Returns an error for an address or setting that cannot be used.
    package static func invalid(_ reason: String) -> CacheError {
        CacheError(.invalidArgument, "this NATS address cannot be used: \(reason)")
    }
}

extension NATSConfiguration: TransportConfiguration {
    package static var secureScheme: String { "tls" }
}

extension NATSConfiguration: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
    /// The URL without login and settings.
    package var description: String {
        "\(self.tls == nil ? "nats" : Self.secureScheme)://\(self.servers.map(\.description).joined(separator: ","))"
    }

    /// The same as ``description``.
    package var debugDescription: String { self.description }

    /// Contains only the description, so that `dump` does not show the password.
    package var customMirror: Mirror { Mirror(self, children: ["address": self.description]) }
}
