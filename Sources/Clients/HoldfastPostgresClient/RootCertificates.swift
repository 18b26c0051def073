// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// The root certificates of the system, which libpq finds itself only from version 16 on, and only on request.
enum RootCertificates {
    private static let files = [
        "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem",
    ]

    /// The setting of a URL that names them, or those that the environment has chosen.
    static var setting: String {
        let chosen = Libpq.variable("PGSSLROOTCERT").flatMap { $0 == "system" ? nil : $0 }
        let file = chosen ?? Libpq.variable("SSL_CERT_FILE") ?? Self.files.first(where: Self.isReadable)
        return "sslrootcert=" + PercentEncoding.encode(file ?? Self.files[0]) { _ in false }
    }

    /// Returns whether the settings of a URL verify the host name, and leave libpq without any roots.
    static func areNeeded(by values: [String: String]) -> Bool {
        guard values["sslmode"] ?? Libpq.variable("PGSSLMODE") == "verify-full" else { return false }
        if let file = values["sslrootcert"] ?? Libpq.variable("PGSSLROOTCERT") { return file == "system" }
        // The definition of a service can name roots too.
        guard values["service"] ?? Libpq.variable("PGSERVICE") == nil else { return false }
        let home =
            unsafe Libpq.variable("HOME") ?? getpwuid(geteuid()).map { unsafe String(cString: $0.pointee.pw_dir) }
        return unsafe access("\(home ?? "")/.postgresql/root.crt", F_OK) != 0
    }

    private static func isReadable(_ path: String) -> Bool { unsafe access(path, R_OK) == 0 }
}

extension Libpq {
    /// Returns a variable of the environment, unless it is empty.
    static func variable(_ name: String) -> String? {
        let value = unsafe getenv(name).map { unsafe String(cString: $0) }
        return value == "" ? nil : value
    }
}
