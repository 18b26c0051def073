// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCommands
import HoldfastConsole
import HoldfastServer
import HummingbirdCore
import NIOCore

/// How the server speaks HTTP: with TLS if it has a certificate.
struct Transport {
    /// The largest headers of a request.
    private static let largestHeaders = 16 << 10
    /// How long a connection stays open without a request, which is longer than proxies use one again.
    private static let idleTimeout: TimeAmount = .seconds(75)

    let builder: HTTPServerBuilder
    let scheme: String
    let reloads: [Reloading.Step]

    /// Reads the certificates.
    ///
    /// - Throws: ``CommandFailure`` if a file is missing or cannot be used.
    init(_ settings: ServeSettings) throws {
        guard settings["tls.certificate"] != nil else {
            self.builder = .http1(configuration: Self.http { ConnectionHandler() })
            self.scheme = "http"
            self.reloads = []
            return
        }
        #if ServerTLS
        let certificates = try ServerCertificates(settings)
        self.builder = HTTPServerBuilder { SecureChannel(certificates: certificates, responder: $0) }
        self.scheme = "https"
        self.reloads = [Reloading.Step(setting: "tls") { try certificates.reload() }]
        #else
        throw CommandFailure(
            setting: "this holdfast-serve was compiled without TLS; use the package trait ServerTLS, or a proxy"
        )
        #endif
    }

    /// The limits of a connection, with its handler.
    static func http(_ handler: @escaping @Sendable () -> ConnectionHandler) -> HTTP1Channel.Configuration {
        HTTP1Channel.Configuration(
            additionalChannelHandlers: [handler()],
            idleTimeout: Self.idleTimeout,
            httpDecoderConfiguration: .init(
                maxHeaderFieldSize: Self.largestHeaders,
                maxHeaderListSize: Self.largestHeaders
            )
        )
    }
}
#endif
