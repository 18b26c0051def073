// SPDX-License-Identifier: Apache-2.0

#if TLS
import HoldfastCache
import HoldfastContracts
import HoldfastNATS
import HoldfastSystem
import HoldfastTestSupport
import Testing
import TierTestSupport

@Suite("TLS by URL", .timeLimit(.minutes(15)))
struct SecureTierTests {
    private let writes = [TierWrite(key: "k", payload: [7], timeToLive: .seconds(600))]

    private func url(_ kind: TierKind, of server: TestServer, host: String = "127.0.0.1") -> String {
        "\(kind.secureScheme)://\(host):\(server.port)?timeout=60s"
    }

    private func expectRoundTrip(_ tier: any CacheTier, sourceLocation: SourceLocation = #_sourceLocation) async throws
    {
        _ = try await tier.write(self.writes, in: "n")
        #expect(try await tier.read(["k"], in: "n").entries.map(\.payload) == [[7]], sourceLocation: sourceLocation)
    }

    /// Returns the code and the message of the error of a read.
    private func failure(_ kind: TierKind, at url: String) async throws -> String {
        let tier = try kind.tier(url)
        let error = await #expect(throws: CacheError.self) { try await tier.read(["k"], in: "n") }
        return error.map { "\($0.code): \($0.message)" } ?? ""
    }

    @Test(arguments: TierKind.allCases)
    func `only the right authority is accepted, also after a restart`(_ kind: TierKind) async throws {
        let certificates = try await TestCertificates()
        let server = try await kind.start(with: certificates)
        defer { withExtendedLifetime(certificates) { server.kill() } }
        let url = self.url(kind, of: server)
        for settings in ["", "&ca=\(certificates.path("other-ca.crt"))"] {
            let failure = try await self.failure(kind, at: url + settings)
            #expect(failure.hasPrefix("tierRefused") && failure.contains("ca=FILE"), "\(failure)")
        }
        try await self.expectRoundTrip(kind.tier(url + "&verify=none"))
        let marked = certificates.path("marked.crt")
        let authority = try #require(SmallFile.text(certificates.path("ca.crt")))
        try FileDescriptor(opening: marked, flags: O_WRONLY | O_CREAT).write(Array("\u{FEFF}\(authority)".utf8))
        try await self.expectRoundTrip(kind.tier(url + "&ca=\(marked)"))
        let tier = try kind.tier(url + "&ca=\(certificates.path("ca.crt"))")
        try await self.expectRoundTrip(tier)
        server.kill()
        let outage = await #expect(throws: CacheError.self) { try await tier.read(["k"], in: "n") }
        #expect(outage?.code == .tierUnavailable)
        try await server.start()
        // A read tells the tier that the server has lost its data.
        try await eventually { (try? await tier.read(["k"], in: "n")) != nil }
        try await self.expectRoundTrip(tier)
    }

    @Test(arguments: TierKind.allCases)
    func `names and addresses are verified`(_ kind: TierKind) async throws {
        let certificates = try await TestCertificates(names: "DNS:cache.test,IP:127.0.0.2")
        let server = try await kind.start(with: certificates)
        defer { withExtendedLifetime(certificates) { server.kill() } }
        let authority = "&ca=\(certificates.path("ca.crt"))"
        for host in ["127.0.0.1", "localhost"] {
            let failure = try await self.failure(kind, at: self.url(kind, of: server, host: host) + authority)
            #expect(failure.hasPrefix("tierRefused") && failure.contains("sni=NAME"), "\(failure)")
        }
        try await self.expectRoundTrip(kind.tier(self.url(kind, of: server) + authority + "&sni=cache.test"))
    }

    @Test(arguments: TierKind.allCases)
    func `the name to expect can have an underscore, or be an address`(_ kind: TierKind) async throws {
        let certificates = try await TestCertificates(
            names: "DNS:shop_cache,DNS:*.shop_net,IP:192.0.2.7,IP:2001:db8::7"
        )
        let server = try await kind.start(with: certificates)
        defer { withExtendedLifetime(certificates) { server.kill() } }
        let url = self.url(kind, of: server) + "&ca=\(certificates.path("ca.crt"))"
        for name in ["shop_cache", "Shop_Cache.", "a.shop_net", "192.0.2.7", "2001:db8:0::7"] {
            try await self.expectRoundTrip(kind.tier(url + "&sni=\(name)"))
        }
        for name in ["shop_cach", "a.shop_cache", "shop_net", "a.b.shop_net", "192.0.2.8", "2001:db8::8"] {
            let failure = try await self.failure(kind, at: url + "&sni=\(name)")
            #expect(failure.hasPrefix("tierRefused") && failure.contains("another name"), "\(name): \(failure)")
        }
        let foreign = self.url(kind, of: server) + "&ca=\(certificates.path("other-ca.crt"))&sni=shop_cache"
        #expect(try await self.failure(kind, at: foreign).contains("ca=FILE"))
    }

    @Test(arguments: TierKind.allCases)
    func `renewed files are used, and half-renewed ones are not`(_ kind: TierKind) async throws {
        let (files, renewed) = (try await TestCertificates(), try await TestCertificates())
        let server = try await kind.start(with: files, asksClients: true)
        defer { withExtendedLifetime((files, renewed)) { server.kill() } }
        let client = "&cert=\(files.path("client.crt"))&key=\(files.path("client.key"))"
        let tier = try kind.tier(self.url(kind, of: server) + "&ca=\(files.path("ca.crt"))" + client)
        try await self.expectRoundTrip(tier)
        for names in [["client.crt"], ["client.key", "ca.crt", "server.crt", "server.key"]] {
            server.kill()
            for name in names { try #require(rename(renewed.path(name), files.path(name)) == 0) }
            try await server.start()
            try await eventually { (try? await tier.read(["k"], in: "n")) != nil }
        }
    }

    @Test(arguments: TierKind.allCases)
    func `a server can ask for a client certificate`(_ kind: TierKind) async throws {
        let certificates = try await TestCertificates()
        let server = try await kind.start(with: certificates, asksClients: true)
        defer { withExtendedLifetime(certificates) { server.kill() } }
        let url = self.url(kind, of: server) + "&ca=\(certificates.path("ca.crt"))"
        let failure = try await self.failure(kind, at: url)
        // The server's alert is lost if it resets the connection, and the scripted member sends none.
        #expect(
            failure.contains("cert=FILE") || failure.hasPrefix("tierUnavailable") && failure.contains("TLS"),
            "\(failure)"
        )
        let client = "&cert=\(certificates.path("client.crt"))&key=\(certificates.path("client.key"))"
        try await self.expectRoundTrip(kind.tier(url + client))
    }

    @Test(arguments: TierKind.allCases)
    func `a client and a server that disagree about TLS exchange nothing`(_ kind: TierKind) async throws {
        let certificates = try await TestCertificates()
        let (plain, secure) = (try await kind.start(), try await kind.start(with: certificates))
        defer { withExtendedLifetime(certificates) { for server in [plain, secure] { server.kill() } } }
        let urls = [self.url(kind, of: plain) + "&verify=none", secure.url()]
        // Memcached waits for the end of a line, which a handshake may not contain.
        for url in urls.map({ kind == .memcached ? $0 + "&timeout=5s" : $0 }) {
            let failure = try await self.failure(kind, at: url)
            #expect(failure.contains("TLS"), "\(failure)")
        }
    }

    @Test(arguments: ["DNS:localhost", "DNS:elsewhere.test"])
    func `an announced NATS server needs a certificate for the listed name`(_ name: String) async throws {
        // One authority file trusts the certificates of both servers.
        let own = [try await TestCertificates(names: "DNS:localhost"), try await TestCertificates(names: name)]
        let authorities = own[0].path("both.crt")
        let texts = try own.map { try #require(SmallFile.text($0.path("ca.crt"))) }
        try TestServer.write(texts.joined(), to: authorities)
        let routes = try own.map { _ in try SparePort.address() }
        var servers: [TestServer] = []
        for (number, files) in own.enumerated() {
            let arguments = ["--tls", "--tlscert", files.path("server.crt"), "--tlskey", files.path("server.key")]
            servers.append(try await TestServer.nats(number, of: routes, arguments: arguments))
        }
        defer { withExtendedLifetime(own) { for server in servers { server.kill() } } }
        try await eventually { try servers[0].announcedServers() == 2 }
        let bus = try NATSCacheBus(url: "tls://localhost:\(servers[0].port)?timeout=5s&ca=\(authorities)")
        let (log, running) = (BusLog(bus), Task { try await bus.run() })
        defer { running.cancel() }
        try await eventually { log.events.contains(.listening) }
        servers[0].kill()
        try await eventually { log.events.contains(.interrupted) }
        if name != "DNS:localhost" {
            let error = await #expect(throws: CacheError.self) { try await bus.publish([1]) }
            #expect(error?.code == .tierUnavailable)
            // The bus has not given up.
            try await servers[0].start()
        }
        try await eventually { log.events.last == .listening }
        try await bus.publish([2])
    }
}
#endif
