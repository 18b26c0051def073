// SPDX-License-Identifier: Apache-2.0

extension PostgresFailure {
    /// What libpq and PgBouncer say when another login does not help; neither has a code for it.
    private static let refusalsWithoutCode = [
        "authentication failed", "does not exist", "certificate", Self.noTLS, "no such database",
        "no such user", "unsupported startup", "invalid ", "not found", "private key", "channel binding",
        "service file", "could not match", "could not parse", "is too long", "encryption required", "requirepeer",
        "method requirement",
    ]
    private static let noTLS = "does not support SSL"

    /// Whether the server has answered that it has no TLS; the text of a certificate cannot pass for that.
    var lacksTLS: Bool { self.description.hasSuffix("\(Self.noTLS), but SSL was required") }

    /// Creates the failure of a login.
    ///
    /// - Parameters:
    ///   - message: The message for the user.
    ///   - report: The verbose message of libpq. Each attempt begins a line in the same way, and has the SQLSTATE if a
    ///     server has answered.
    package init(_ message: String, ofLogin report: String) {
        let lines = report.split(separator: "\n")
        let attempts = lines.filter { $0.starts(with: lines[0].prefix(8)) }
        let states = attempts.map(Self.state(in:))
        let isRefused =
            switch states.last ?? nil {
            // After a broken handshake or at a full server, libpq tries without TLS, which `pg_hba.conf` may forbid.
            case Self.loginRefused?:
                states.count < 2 || states[states.count - 2].map { PostgresFailure("", state: $0).isRefusal } == true
            // PgBouncer has this one state for all errors.
            case nil, "08P01"?: Self.refusalsWithoutCode.contains { report.contains($0) }
            case let state?: PostgresFailure("", state: state).isRefusal
            }
        if isRefused {
            // Without a state, it is libpq that has refused. 3D000 is a missing database.
            let isOfSetup = states.allSatisfy { $0 == nil } || states.last == "3D000"
            self.init(message, state: isOfSetup ? Self.misconfigured : Self.loginRefused)
        } else if states.contains(Self.serverFull) {
            self.init(message, state: Self.serverFull)
        } else {
            self.init(message)
        }
    }

    private static func state(in line: Substring) -> String? {
        line.split(separator: " ").first { word in
            word.utf8.count == 6 && word.last == ":" && word.contains(where: \.isNumber)
                && word.dropLast().allSatisfy { $0.isASCII && ($0.isNumber || $0.isUppercase) }
        }.map { String($0.dropLast()) }
    }
}
