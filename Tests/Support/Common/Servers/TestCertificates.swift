// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// Certificates for tests: an authority with a server and a client certificate, and a second authority without any.
///
/// The `openssl` program creates them in a private directory, which is removed with the object.
package final class TestCertificates: Sendable {
    /// The directory of the certificates.
    package let directory: String

    /// Creates the certificates.
    ///
    /// Takes a fraction of a second.
    ///
    /// - Parameter names: The alternative names in the server's certificate.
    /// - Throws: ``LockError`` when `openssl` is missing or fails.
    package init(names: String = "DNS:localhost,IP:127.0.0.1") async throws {
        self.directory = try TemporaryDirectory.make(prefix: "holdfast-tls-")
        for authority in ["ca", "other-ca"] {
            try await self.openssl(
                "req",
                "-x509",
                "-newkey",
                "ec",
                "-pkeyopt",
                "ec_paramgen_curve:prime256v1",
                "-nodes",
                "-days",
                "2",
                "-subj",
                "/CN=\(authority)",
                "-keyout",
                self.path("\(authority).key"),
                "-out",
                self.path("\(authority).crt")
            )
        }
        for (name, names) in [("server", names), ("client", "DNS:client")] {
            try await self.openssl(
                "req",
                "-x509",
                "-newkey",
                "ec",
                "-pkeyopt",
                "ec_paramgen_curve:prime256v1",
                "-nodes",
                "-days",
                "2",
                "-subj",
                "/CN=\(name)",
                "-addext",
                "subjectAltName=\(names)",
                "-addext",
                "basicConstraints=CA:FALSE",
                "-CA",
                self.path("ca.crt"),
                "-CAkey",
                self.path("ca.key"),
                "-keyout",
                self.path("\(name).key"),
                "-out",
                self.path("\(name).crt")
            )
        }
    }

    deinit { TemporaryDirectory.remove(self.directory) }

    /// Returns the path of a file: `ca`, `other-ca`, `server` or `client`, with the extension `.crt` or `.key`.
    package func path(_ name: String) -> String { "\(self.directory)/\(name)" }

    /// Returns the arguments with which a Redis server accepts TLS connections on a port.
    ///
    /// - Parameters:
    ///   - port: The port.
    ///   - asksClients: Whether clients must present a certificate.
    /// - Returns: Arguments for ``RedisServer``.
    package func redisArguments(port: UInt16, asksClients: Bool = false) -> [String] {
        [
            "--tls-port", "\(port)", "--tls-cert-file", self.path("server.crt"), "--tls-key-file",
            self.path("server.key"), "--tls-ca-cert-file", self.path("ca.crt"), "--tls-auth-clients",
            asksClients ? "yes" : "no",
        ]
    }

    private func openssl(_ arguments: String...) async throws {
        guard let program = ChildProcess.find("openssl") else {
            throw LockError(.storeUnavailable, "openssl not found; install the package openssl")
        }
        let child = try ChildProcess(program, arguments: arguments)
        for _ in 0..<2000 {
            if child.hasExited { break }
            try await Task.sleep(for: .milliseconds(5))
        }
        guard child.hasExited, access(arguments[arguments.count - 1], R_OK) == 0 else {
            throw LockError(.storeUnavailable, "openssl failed: \(arguments.joined(separator: " "))")
        }
    }
}
