// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import AsyncHTTPClient
import HoldfastWeb
import NIOHTTP1
import NIOSSL

/// The settings of an `HTTPClient` that change which response a request gets.
///
/// Clients share responses only if these are equal.
struct ClientBehavior: Sendable {
    /// A hash that is the same in all processes.
    let digest: String

    /// A client does not show its configuration, so this finds it by reflection; without it, the client shares nothing.
    init(of client: HTTPClient) {
        let configuration = Mirror(reflecting: client).descendant("configuration") as? HTTPClient.Configuration
        let parts = configuration.flatMap { try? Self.parts(of: $0) }
        self.digest = Credentials.digest(of: parts ?? ["\(UInt64.random(in: .min ... .max))"])
    }

    /// Returns the settings as text; `nil` if a closure chooses the client's identity.
    private static func parts(of configuration: HTTPClient.Configuration) throws -> [String]? {
        let tls = configuration.tlsConfiguration ?? .makeClientConfiguration()
        guard tls.sslContextCallback == nil, tls.pskClientProvider == nil else { return nil }
        let certificates = try tls.certificateChain.map { source in
            guard case .certificate(let certificate) = source else { return "\(source)" }
            return "\(try certificate.toDERBytes())"
        }
        let proxy = configuration.proxy.map {
            "\($0.host):\($0.port) \($0.connectHeaders) \(String(describing: $0.authorization))"
        }
        return [
            "\(configuration.redirectConfiguration)", "\(configuration.decompression)", proxy ?? "",
            "\(configuration.dnsOverride.sorted { $0.key < $1.key })", configuration.localAddress ?? "",
            "\(tls.certificateVerification)",
        ] + certificates
    }
}
#endif
