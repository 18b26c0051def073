// SPDX-License-Identifier: Apache-2.0

/// The TLS settings of connections to Memcached, NATS or Hazelcast.
///
/// Connections use TLS 1.2 or later. TLS needs the package trait `TLS`. The files are read again for each connection.
///
/// The files must be usable when the tier or bus is created. While one is missing or damaged later, or the key does not
/// fit the certificate, connections use the last usable files. They may have any line ends and a byte order mark, also
/// in UTF-16. An IP address, or a name with `_`, must be among the subject alternative names of the server's
/// certificate.
///
/// For keys in memory, use a URL without TLS, and let the configuration's `secure` add an `NIOSSLClientHandler` to
/// `channel.pipeline.syncOperations`.
package struct TLSSettings: Sendable, Hashable {
    /// How the certificate of the server is verified.
    package enum Verification: String, Sendable, Hashable {
        /// The certificate must be signed by a trusted authority, and be valid for the name or the address of the server.
        case full
        /// The certificate is not verified.
        ///
        /// Anybody on the network path can read and change all traffic, including passwords.
        case none
    }

    /// A PEM file with the trusted certificates; `nil` for those of the system.
    package var authorityFile: String?
    /// A PEM file with the client certificate and its chain, if the server requires one.
    package var certificateFile: String?
    /// A PEM file with the private key of the client certificate; `nil` if it is in ``certificateFile``.
    package var keyFile: String?
    /// The server name to send (SNI) and to verify in the certificate; `nil` for the host of the server.
    package var serverName: String?
    /// How the certificate of the server is verified.
    package var verification = Verification.full

    /// Creates settings that verify the server against the authorities of the system.
    package init() {}

    /// The names of the settings in a URL.
    package static let names = ["ca", "cert", "key", "sni", "verify"]

    /// Reads a setting of a URL, whose name is one of ``names``.
    package mutating func read(_ name: String, value: String) throws(TLSProblem) {
        guard !value.isEmpty else { throw TLSProblem(description: "\(name)= is empty") }
        switch name {
        case "ca": self.authorityFile = value
        case "cert": self.certificateFile = value
        case "key": self.keyFile = value
        case "sni": self.serverName = value
        default:
            guard let verification = Verification(rawValue: value) else {
                throw TLSProblem(description: "verify is either full or none")
            }
            self.verification = verification
        }
    }
}
