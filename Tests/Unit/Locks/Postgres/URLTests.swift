// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastPostgresClient
import Testing

@Suite("URLs of PostgreSQL")
struct URLTests {
    @Test(arguments: [
        ("postgres://u:canary@db/shop", "postgres://db/shop"),
        ("\u{FEFF}\"PostgreSQL://u@db:5433/shop?sslmode=require&password=canary\"\r\n", "postgres://db:5433/shop"),
        ("postgres://u:can%40ary@a:1,[::1]:2/shop?schema=Jobs", "postgres://a:1,[::1]:2/shop?schema=Jobs"),
        ("postgres:///shop?host=/run/postgresql&user=me@example.com", "postgres://%2Frun%2Fpostgresql/shop"),
        ("postgres://u@db", "postgres://db/u"),
    ])
    func `a URL is shown without its login`(url: String, shown: String) throws {
        #expect(try PostgresPool(url: url).description == shown)
    }

    @Test func `the settings of Holdfast are taken out of the query`() throws {
        let settings = try PostgresPool(url: "postgres://db/x?timeout=2s&sslmode=disable&install=no&listen=off")
            .settings
        #expect(settings.timeout == .seconds(2) && !settings.installs && !settings.listens)
    }

    @Test(arguments: [
        ("postgres://u:can@ary@db/shop", "%40"), ("postgres://u:can/ary@db/shop", "%2F"),
        ("postgres://u:12?canary@db", "%3F"), ("postgres://u:canary#@db/shop", "%23"),
        ("postgres://u:canary%zz@db/shop", "cannot read"), ("postgres://u:canary@db:port/shop", "port"),
        ("postgres://u:canary@db/shop?tlsmode=require", "tlsmode"), ("postgres://u:canary@db/x?schema=a'b", "schema"),
        ("postgres://db/x?timeout=0s", "timeout"), ("postgres://db/x?listen=canary", "listen"),
        ("mysql://u:canary@db/shop", "postgres://"), ("postgres://db/a\0b", "postgres://"),
    ])
    func `a wrong URL is refused with its cause, and not quoted`(url: String, cause: String) throws {
        let error = try #require(throws: LockError.self) { try PostgresPool(url: url) }
        #expect(error.code == .invalidArgument && error.message.contains(cause), "\(error)")
        #expect(!error.message.contains("ary"))
    }
}
