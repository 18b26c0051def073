// SPDX-License-Identifier: Apache-2.0

import HoldfastPostgresClient
import Testing

@Suite("Failures of logins")
struct LoginFailureTests {
    private static let cut = "SSL SYSCALL error: Connection reset by peer"
    private static let noEntry = "FATAL:  28000: kein pg_hba.conf-Eintrag\nLOCATION:  ClientAuthentication, auth.c:543"

    @Test(
        "The SQLSTATE decides, in any language",
        arguments: [
            (["FATAL:  28P01: Passwort-Authentifizierung für Benutzer »shop« fehlgeschlagen"], true),
            (["FATAL:  3D000: Datenbank »shop« existiert nicht"], true),
            (["FATAL:  53300: too many connections for role \"invalid user\""], false),
            (["FATAL:  57P03: das Datenbanksystem startet"], false),
            (["Connection refused\n\tIs the server running?", "FATAL:  28P01: falsch"], true),
            ([Self.noEntry], true), ([Self.noEntry, Self.noEntry], true), ([Self.cut, Self.noEntry], false),
            (["FATAL:  53300: zu viele Verbindungen", Self.noEntry], false),
            (["private key file \"k\" has group or world access"], true),
            ([Self.cut], false), (["SSL error: certificate verify failed"], true),
            (["FATAL:  08P01: SASL authentication failed"], true),
            (["FATAL:  08P01: no more connections allowed (max_client_conn)"], false),
        ]
    )
    func verdict(attempts: [String], isRefusal: Bool) {
        let report = attempts.map { "connection to server at \"db\" (10.0.0.7), port 54321 failed: \($0)\n" }.joined()
        #expect(PostgresFailure("no login", ofLogin: report).isRefusal == isRefusal)
    }
}
