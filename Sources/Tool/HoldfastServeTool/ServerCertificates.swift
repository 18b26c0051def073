// SPDX-License-Identifier: Apache-2.0

#if ServerTLS
import HoldfastCommands
import HoldfastConsole
import HoldfastServer
import HoldfastSystem
import HummingbirdCore
import Logging
import NIOCore
import NIOSSL
import Synchronization

/// The certificate of the server and the authorities of its clients, as they were read last.
final class ServerCertificates: Sendable {
    /// What a new connection gets.
    fileprivate struct Loaded {
        let context: NIOSSLContext
        let authorities: [NIOSSLCertificate]
        let hasExpired: Bool
    }

    private let settings: ServeSettings
    private let loaded: Mutex<Loaded>

    /// Reads the files.
    ///
    /// - Throws: ``CommandFailure`` that names the setting whose file cannot be used.
    init(_ settings: ServeSettings) throws {
        self.settings = settings
        let loaded = try Self.load(settings)
        // Clients that do not check the certificate are still served.
        if loaded.hasExpired { Output.note(TerminalText.escaped(Self.expiry(settings))) }
        self.loaded = Mutex(loaded)
    }

    /// Reads the files again, and uses them for new connections if all of them are correct.
    func reload() throws {
        let loaded = try Self.load(self.settings)
        guard !loaded.hasExpired else { throw CommandFailure(setting: Self.expiry(self.settings)) }
        self.loaded.withLock { $0 = loaded }
    }

    private static func expiry(_ settings: ServeSettings) -> String {
        "\(settings.origin(of: "tls.certificate")): the certificate has expired"
    }

    // MARK: - Files

    private static func load(_ settings: ServeSettings) throws -> Loaded {
        let chain = try settings.value(of: "tls.certificate", Self.certificates) ?? []
        guard let key = try settings.value(of: "tls.key", Self.key) else {
            throw CommandFailure(setting: "tls.key is missing")
        }
        var tls = TLSConfiguration.makeServerConfiguration(
            certificateChain: chain.map { .certificate($0) },
            privateKey: .privateKey(key)
        )
        tls.minimumTLSVersion = .tlsv12
        let authorities = try settings.value(of: "tls.clients", Self.authorities) ?? []
        tls.trustRoots = .certificates(authorities)
        // Clients without a certificate can still send a token.
        if !authorities.isEmpty { tls.certificateVerification = .optionalVerification }
        do {
            let hasExpired = chain.first.map { $0.notValidAfter < time(nil) } ?? false
            return Loaded(
                context: try NIOSSLContext(configuration: tls),
                authorities: authorities,
                hasExpired: hasExpired
            )
        } catch NIOSSLError.failedToLoadPrivateKey {
            throw CommandFailure(
                setting: "\(settings.origin(of: "tls.key")) is not the key of the first certificate in "
                    + (settings["tls.certificate"] ?? "")
            )
        } catch {
            throw settings.failure(of: "tls.certificate", error: error)
        }
    }

    private static func certificates(in path: String) throws -> [NIOSSLCertificate] {
        let bytes = try Self.bytes(of: path)
        guard let certificates = try? NIOSSLCertificate.fromPEMBytes(bytes), !certificates.isEmpty else {
            throw CommandFailure(setting: "\(path) does not contain complete certificates in PEM format")
        }
        return certificates
    }

    private static func authorities(in path: String) throws -> [NIOSSLCertificate] {
        let certificates = try Self.certificates(in: path)
        guard certificates.contains(where: \.isRoot) else {
            throw CommandFailure(setting: "\(path) has no root certificate, so no client can be verified; add the root")
        }
        return certificates
    }

    private static func key(in path: String) throws -> NIOSSLPrivateKey {
        let bytes = try Self.bytes(of: path)
        guard let key = try? NIOSSLPrivateKey(bytes: bytes, format: .pem) else {
            throw CommandFailure(setting: "\(path) does not contain a private key in PEM format without a passphrase")
        }
        return key
    }

    /// The content of a file as UTF-8 without a byte order mark, which would hide the first certificate.
    private static func bytes(of path: String) throws -> [UInt8] {
        guard access(path, R_OK) == 0 else { throw CommandFailure(setting: "cannot read \(path): \(Errno.text)") }
        return Array(try TextFile.text(at: path, failingWith: ExitStatus.configuration).utf8)
    }

    // MARK: - Connections

    /// Adds TLS to a new connection, and returns the handler that knows the certificate of its client.
    fileprivate func secure(_ channel: any Channel) throws -> @Sendable () -> ConnectionHandler {
        let loaded = self.loaded.withLock { $0 }
        try channel.pipeline.syncOperations.addHandler(NIOSSLServerHandler(context: loaded.context))
        return {
            ConnectionHandler(certificate: { pipeline in
                guard let peer = try? pipeline.nioSSL_peerCertificate() else { return nil }
                return self.names(in: peer, verifiedBy: loaded.authorities)
            })
        }
    }

    /// The names in the certificate of a client, until it expires or its authority is removed.
    private func names(
        in peer: NIOSSLCertificate,
        verifiedBy authorities: [NIOSSLCertificate]
    ) -> ConnectionHandler.Certificate {
        // The chain is not available, so a certificate of an intermediate authority depends on all of them.
        let issuers = authorities.filter { $0.isRoot && $0.subjectName == peer.issuerName }
        let needed = issuers.isEmpty ? authorities : issuers
        let (names, end) = (peer.names, peer.notValidAfter)
        return {
            let current = self.loaded.withLock { $0.authorities }
            return time(nil) <= end && needed.allSatisfy(current.contains) ? names : []
        }
    }
}

/// A connection with TLS, which uses the certificates of the time at which it begins.
struct SecureChannel: ServerChildChannel {
    let certificates: ServerCertificates
    let responder: HTTPChannelHandler.Responder

    func setup(channel: any Channel, logger: Logger) -> EventLoopFuture<HTTP1Channel.Value> {
        channel.eventLoop.makeCompletedFuture { try self.certificates.secure(channel) }.flatMap { handler in
            HTTP1Channel(responder: self.responder, configuration: Transport.http(handler))
                .setup(channel: channel, logger: logger)
        }
    }

    @concurrent
    func handle(value: HTTP1Channel.Value, logger: Logger) async {
        await HTTP1Channel(responder: self.responder).handle(value: value, logger: logger)
    }
}

extension NIOSSLCertificate {
    fileprivate var isRoot: Bool { self.subjectName == self.issuerName }

    /// The alternative names, and then the common name.
    fileprivate var names: [String] {
        let alternatives = self._subjectAlternativeNames().compactMap { name in
            guard name.nameType == .ipAddress else { return String(validating: name.contents, as: UTF8.self) }
            return try? SocketAddress(packedIPAddress: ByteBuffer(bytes: name.contents), port: 0).ipAddress
        }
        return alternatives + self.subjectName.filter { $0.type == .commonName }.map(\.value).suffix(1)
    }
}
#endif
