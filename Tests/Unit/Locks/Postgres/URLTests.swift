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
        ("postgres://u@db", "postgres://db/u"), ("postgresql+tcp://u:canary@db:5433/shop/", "postgres://db:5433/shop"),
        (
            "postgres+uds://u:canary@localhost/run/a:b/.s.PGSQL.5433?schema=x#shop",
            "postgres://%2Frun%2Fa:b:5433/shop?schema=x"
        ),
    ])
    func `a URL is shown without its login`(url: String, shown: String) throws {
        #expect(try PostgresPool(url: url).description == shown)
    }

    @Test(arguments: [
        ("postgres://db/x?tlsmode=require", "sslmode=verify-full", false),
        ("postgres+tcp://db/x?sslmode=require", "sslmode=verify-full", false),
        ("postgres://db/x?ssl=false&SSLMode=verify-ca", "sslmode=verify-full", false),
        ("postgres://db/x?tls=true", "sslmode=verify-full", true), ("postgres+tcp://db/x", "sslmode=verify-full", true),
        ("postgres://db/x?sslmode=require&tlsmode=disable", "?sslmode=disable", false),
        ("postgres://db/x?sslmode=require", "?sslmode=require", false),
        ("postgres://db/x?ssl=true", "?ssl=true", false),
    ])
    func `the forms of Vapor verify the server, and those of libpq keep their meaning`(
        url: String,
        end: String,
        isOptional: Bool
    ) throws {
        let endpoint = try PostgresURL(url).endpoint
        #expect(endpoint.url.hasSuffix(end) && endpoint.allowsServerWithoutTLS == isOptional, "\(endpoint)")
    }

    @Test(arguments: [
        ("sslmode=require", true), ("sslmode=verify-ca", true), ("ssl=true", true),
        ("sslmode=require&sslmode=disable", false),
        ("sslmode=prefer", false), ("sslmode=require&tlsmode=disable", false),
    ])
    func `for Vapor, a URL that requires TLS verifies the server`(settings: String, verifies: Bool) throws {
        let endpoint = try PostgresURL(PostgresURL.verifyingServer("postgres://db/x?\(settings)")).endpoint
        #expect(endpoint.url.contains("sslmode=verify-full") == verifies, "\(endpoint)")
    }

    @Test(arguments: [
        ("sslmode=verify-full", true), ("sslmode=verify-full&sslrootcert=system", true),
        ("sslmode=verify-full&sslrootcert=own.crt", false), ("sslmode=verify-full&service=shop", false),
        ("sslmode=verify-ca", false), ("sslmode=require", false),
    ])
    func `only a check of the host name trusts the roots of the system`(query: String, hasRoots: Bool) throws {
        #expect(try PostgresURL("postgres://db/x?\(query)").endpoint.url.contains("&sslrootcert=%") == hasRoots)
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
        ("postgres://u:canary@db/shop?tlsmode=yes", "tlsmode"),
        ("postgres://u:canary@db/shop?pgbouncer=true", "pgbouncer"),
        ("postgres://u:50%canary%@db/shop", "%25"), ("postgres://db/x?sslmode=required", "verify-full"),
        ("postgres://db/x?connect_timeout=5s", "seconds"), ("postgres:///x?host=a,b,c&port=1,2", "one for each"),
        ("postgres://db/x?pool_size=1", "2 to 100"), ("postgres://db/x?cache_size=big", "256MB"),
        ("postgres+uds://u:canary@/run/postgresql#shop", ".s.PGSQL."), ("postgres+tcp://u:can#ary@db/shop", "%23"),
        ("postgres+uds://u@/tmp/.s.PGSQL.5432?tlsmode=require", "no TLS"),
        ("postgres://u:canary@db/x?schema=a'b", "schema"),
        ("postgres://db/x?timeout=0s", "timeout"), ("postgres://db/x?listen=canary", "listen"),
        ("mysql://u:canary@db/shop", "postgres://"), ("postgres://db/a\0b", "postgres://"),
    ])
    func `a wrong URL is refused with its cause, and not quoted`(url: String, cause: String) throws {
        let error = try #require(throws: LockError.self) { try PostgresPool(url: url) }
        #expect(error.code == .invalidArgument && error.message.contains(cause), "\(error)")
        #expect(!error.message.contains("ary"))
    }
}
