// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import NIOCore

#if RedisTLS
import NIOSSL

/// The TLS configuration for connections to one server.
struct TransportSecurity: Sendable {
    private let context: NIOSSLContext
    private let name: String?

    /// Reads the certificate and key files.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument``, with the name of the file.
    init(_ settings: RedisTLS) throws(LockError) {
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.minimumTLSVersion = .tlsv12
        configuration.certificateVerification = settings.verification == .full ? .fullVerification : .none
        if let file = settings.authorityFile {
            let certificates = try Self.read(file, setting: "ca") { try NIOSSLCertificate.fromPEMFile(file) }
            configuration.trustRoots = .certificates(certificates)
        }
        if let file = settings.certificateFile {
            let certificates = try Self.read(file, setting: "cert") { try NIOSSLCertificate.fromPEMFile(file) }
            configuration.certificateChain = certificates.map { .certificate($0) }
            let keyFile = settings.keyFile ?? file
            let key = try Self.read(keyFile, setting: "key") { try NIOSSLPrivateKey(file: keyFile, format: .pem) }
            configuration.privateKey = .privateKey(key)
        }
        do {
            self.context = try NIOSSLContext(configuration: configuration)
        } catch {
            throw RedisConfiguration.invalid("the certificate and the key cannot be used together (\(error))")
        }
        self.name = settings.serverName
    }

    private static func read<Result>(
        _ file: String,
        setting: String,
        body: () throws -> Result
    ) throws(LockError) -> Result {
        do {
            return try body()
        } catch {
            throw RedisConfiguration.invalid("\(setting)= names a file that is missing or no PEM file: \(file)")
        }
    }

    /// Adds TLS to the pipeline of a connection.
    ///
    /// - Parameters:
    ///   - channel: The connection.
    ///   - host: The name of the server, behind Sentinel as reported by the Sentinels. The certificate must be valid
    ///     for it, unless another name is configured.
    /// - Throws: An error of NIO if the name is invalid.
    func secure(_ channel: any Channel, host: String) throws {
        // An IP address is not sent as a server name. It is compared with the addresses in the certificate.
        let name = self.name ?? host
        let isAddress = (try? SocketAddress(ipAddress: name, port: 0)) != nil
        let handler = try NIOSSLClientHandler(context: self.context, serverHostname: isAddress ? nil : name)
        try channel.pipeline.syncOperations.addHandler(handler)
    }

    /// Returns the connection failure for a TLS error; `nil` for other errors.
    static func failure(_ error: any Error) -> ConnectionFailure? {
        switch error {
        case NIOSSLError.handshakeFailed, is NIOSSLExtraError, NIOSSLError.unableToValidateCertificate,
            is BoringSSLError:
            .insecure(Self.reason(String(describing: error)))
        default: nil
        }
    }

    private static func reason(_ text: String) -> String {
        if text.contains("CERTIFICATE_VERIFY_FAILED") {
            return "its certificate is not signed by a trusted authority; set one with ca=FILE"
        }
        if text.contains("ailedToValidateHostname") || text.contains("HostnameImpossible") {
            return "its certificate is for another name; if that is correct, set the name with sni=NAME"
        }
        if text.contains("WRONG_VERSION_NUMBER") {
            return "it does not speak TLS on this port; use redis:// or another"
        }
        if text.contains("CERTIFICATE_REQUIRED") || text.contains("HANDSHAKE_FAILURE") {
            return "it requires a client certificate; set cert=FILE and key=FILE"
        }
        return text
    }
}
#else
/// A replacement that refuses TLS in a build without it.
struct TransportSecurity: Sendable {
    init(_ settings: RedisTLS) throws(LockError) {
        throw LockError(
            .unsupported,
            "this build has no TLS; build with the package trait RedisTLS, or put a TLS proxy before the server"
        )
    }

    func secure(_ channel: any Channel, host: String) throws {}

    static func failure(_ error: any Error) -> ConnectionFailure? { nil }
}
#endif

extension RedisTLS {
    /// Returns a function that adds TLS with these settings to a connection, for servers of other kinds.
    ///
    /// - Throws: ``LockError`` if a file cannot be read, or the build has no TLS.
    package func securing() throws(LockError) -> @Sendable (any Channel, String) throws -> Void {
        try TransportSecurity(self).secure
    }
}
