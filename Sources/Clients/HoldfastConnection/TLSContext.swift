// SPDX-License-Identifier: Apache-2.0

package import NIOCore

#if TLS
import NIOSSL
import Synchronization
#endif

/// Why TLS cannot be used, as the end of a message.
package struct TLSProblem: Error, CustomStringConvertible {
    package let description: String
    /// Whether the cause is a build without TLS.
    package var isUnsupported = false
}

#if TLS
/// Adds TLS to the connections of any client, Redis included.
///
/// Each connection uses the files as they are then. While they cannot be used, as in the middle of their renewal, it
/// uses the last ones that could.
package final class TLSContext: Sendable {
    /// The contexts, which are slow to create, for one content of the files and by what NIOSSL verifies.
    private struct Loaded {
        let files: TLSFiles
        var contexts: [CertificateVerification: NIOSSLContext]
    }

    private let settings: TLSSettings
    private let loaded: Mutex<Loaded>

    /// Reads the certificate and key files.
    ///
    /// - Throws: ``TLSProblem`` with the name of the file.
    package init(_ settings: TLSSettings) throws(TLSProblem) {
        let files = try TLSFiles(of: settings, waits: true)
        let verification: CertificateVerification = settings.verification == .full ? .fullVerification : .none
        self.settings = settings
        self.loaded = Mutex(Loaded(files: files, contexts: [verification: try files.context(verifying: verification)]))
    }

    /// Adds TLS to the pipeline of a connection.
    ///
    /// - Parameters:
    ///   - channel: The connection.
    ///   - host: The name of the server. The certificate must be valid for it, unless another name is configured.
    /// - Throws: An error of NIO if the name is invalid.
    package func secure(_ channel: any Channel, host: String) throws {
        let name = ServerName(self.settings.serverName ?? host)
        let handler: NIOSSLClientHandler
        if self.settings.verification == .none || name.isPlain {
            let context = try self.context(verifying: self.settings.verification == .none ? .none : .fullVerification)
            handler = try NIOSSLClientHandler(context: context, serverHostname: name.indication)
        } else {
            handler = try NIOSSLClientHandler._makeSSLClientHandler(
                context: self.context(verifying: .noHostnameVerification),
                serverHostname: name.indication
            ) { certificate, channel in
                channel.eventLoop.makeCompletedFuture { try name.verify(certificate, of: channel.remoteAddress) }
            }
        }
        try channel.pipeline.syncOperations.addHandler(handler)
    }

    private func context(verifying verification: CertificateVerification) throws -> NIOSSLContext {
        try self.loaded.withLock { loaded in
            if let files = try? TLSFiles(of: self.settings, waits: false), files != loaded.files,
                let context = try? files.context(verifying: verification)
            {
                loaded = Loaded(files: files, contexts: [verification: context])
            }
            let context = try loaded.contexts[verification] ?? loaded.files.context(verifying: verification)
            loaded.contexts[verification] = context
            return context
        }
    }

    /// Returns why a handshake has failed; `nil` for other errors.
    package static func problem(_ error: any Error) -> TLSProblem? {
        switch error {
        case let problem as TLSProblem: problem
        case NIOSSLError.handshakeFailed, is NIOSSLExtraError, NIOSSLError.unableToValidateCertificate,
            is BoringSSLError:
            TLSProblem(description: Self.reason(String(describing: error)))
        default: nil
        }
    }

    /// Returns whether an error only says that the server has closed the connection, as it does when it stops.
    static func isClosure(_ error: any Error) -> Bool {
        switch error {
        case NIOSSLError.uncleanShutdown: true
        case NIOSSLError.handshakeFailed(.sslError(let errors)): errors == [.eofDuringHandshake]
        default: false
        }
    }

    private static func reason(_ text: String) -> String {
        if text.contains("CERTIFICATE_VERIFY_FAILED") {
            return "its certificate has expired, or is not signed by a trusted authority; set one with ca=FILE"
        }
        if text.contains("ailedToValidateHostname") { return ServerName.mismatch.description }
        if text.contains("WRONG_VERSION_NUMBER") {
            return "it does not speak TLS on this port; use another port, or the scheme without TLS"
        }
        if text.contains("ALERT_CERTIFICATE_EXPIRED") {
            return "it says that the client certificate has expired; renew the files of cert= and key="
        }
        if ["CERTIFICATE_REQUIRED", "HANDSHAKE_FAILURE", "BAD_CERTIFICATE", "UNKNOWN_CA"].contains(where: text.contains)
        {
            return "it requires a client certificate that it trusts; set cert=FILE and key=FILE"
        }
        return text
    }
}
#else
/// A replacement that refuses TLS in a build without it.
package struct TLSContext: Sendable {
    /// Throws, so that no connection is opened without the TLS that was asked for.
    package init(_ settings: TLSSettings) throws(TLSProblem) {
        throw TLSProblem(
            description:
                "this build has no TLS; build with the package trait TLS, or put a TLS proxy before the server",
            isUnsupported: true
        )
    }

    /// Does nothing, because no value of this type exists.
    package func secure(_ channel: any Channel, host: String) throws {}

    /// Returns `nil`.
    package static func problem(_ error: any Error) -> TLSProblem? { nil }

    static func isClosure(_ error: any Error) -> Bool { false }
}
#endif
