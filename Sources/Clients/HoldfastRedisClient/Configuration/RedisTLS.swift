// SPDX-License-Identifier: Apache-2.0

import HoldfastConnection

/// The TLS settings of a connection to Redis.
///
/// Connections use TLS 1.2 or later. TLS needs the package trait `TLS`. The files are read again for each connection.
public struct RedisTLS: Sendable, Hashable {
    /// How the certificate of the server is verified.
    public enum Verification: String, Sendable, Hashable {
        /// The certificate must be signed by a trusted authority and valid for the name of the server.
        case full
        /// The certificate is not verified.
        ///
        /// Anybody on the network path can read and change all traffic, including passwords.
        case none
    }

    /// A PEM file with the trusted certificates; `nil` for those of the system.
    public var authorityFile: String?
    /// A PEM file with the client certificate and its chain, if the server requires one.
    public var certificateFile: String?
    /// A PEM file with the private key of the client certificate.
    public var keyFile: String?
    /// The server name to send (SNI) and to verify in the certificate; `nil` for the host of the URL.
    public var serverName: String?
    /// How the certificate of the server is verified.
    public var verification: Verification

    /// Creates settings that verify the server against the authorities of the system.
    public init() { self.verification = .full }

    /// The same settings as the type that all clients share.
    var settings: TLSSettings {
        get {
            var settings = TLSSettings()
            (settings.authorityFile, settings.serverName) = (self.authorityFile, self.serverName)
            (settings.certificateFile, settings.keyFile) = (self.certificateFile, self.keyFile)
            settings.verification = self.verification == .full ? .full : .none
            return settings
        }
        set {
            (self.authorityFile, self.serverName) = (newValue.authorityFile, newValue.serverName)
            (self.certificateFile, self.keyFile) = (newValue.certificateFile, newValue.keyFile)
            self.verification = newValue.verification == .full ? .full : .none
        }
    }
}
