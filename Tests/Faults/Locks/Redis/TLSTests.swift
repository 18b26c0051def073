// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

#if TLS
/// Encrypted ways to a server.
@Suite("Locks over TLS", .fault, .timeLimit(.minutes(5)))
struct LockTLSTests {
    private func refusal(_ url: String) async throws -> LockError? {
        let store = try RedisLockStore(url: url)
        return await #expect(throws: LockError.self) { try await store.acquire(Make.request("x")) }
    }

    private func works(_ store: any LockStore) async throws {
        let request = Make.request("x")
        #expect(try await store.acquire(request).token != nil)
        let waiter = Make.request("x", claimTimeout: .seconds(30))
        #expect(try await store.acquire(waiter).queued != nil)
        #expect(try await store.release(request.key) == .released)
        #expect(try await store.acquire(waiter).token != nil)
        #expect(try await store.release(waiter.key) == .released)
    }

    @Test
    func `TLS verifies the certificate authority, and the host name or address of the server`() async throws {
        let certificates = try await TestCertificates()
        let port = try SparePort.reserve()
        let server = try await RedisServer(arguments: certificates.redisArguments(port: port))
        let ca = certificates.path("ca.crt")
        for host in ["127.0.0.1", "localhost"] {
            try await self.works(try RedisLockStore(url: "rediss://\(host):\(port)?ca=\(ca)&timeout=5s"))
        }
        let other = certificates.path("other-ca.crt")
        let stranger = try await self.refusal("rediss://127.0.0.1:\(port)?ca=\(other)")
        #expect(stranger?.code == .storeRefused && stranger?.message.contains("ca=FILE") == true)
        let system = try await self.refusal("rediss://127.0.0.1:\(port)")
        #expect(system?.code == .storeRefused)
        // Only by explicit word.
        try await self.works(try RedisLockStore(url: "rediss://127.0.0.1:\(port)?verify=none&timeout=5s"))
        // Never in the clear when encryption was asked for, nor the other way round.
        let clear = try await self.refusal("rediss://127.0.0.1:\(server.port)?ca=\(ca)")
        #expect(clear?.code == .storeRefused || clear?.code == .storeUnavailable)
        let encrypted = try await self.refusal("redis://127.0.0.1:\(port)")
        #expect(encrypted?.code == .storeUnavailable)
    }

    @Test
    func `a certificate for another name is rejected unless that name is configured`() async throws {
        let certificates = try await TestCertificates(names: "DNS:redis.internal")
        let port = try SparePort.reserve()
        let server = try await RedisServer(arguments: certificates.redisArguments(port: port))
        let url = "rediss://127.0.0.1:\(port)?timeout=5s&ca=\(certificates.path("ca.crt"))"
        for settings in ["", "&sni=example.org"] {
            let name = try await self.refusal(url + settings)
            #expect(name?.code == .storeRefused && name?.message.contains("sni=NAME") == true, "\(name?.message ?? "")")
        }
        try await self.works(try RedisLockStore(url: "\(url)&sni=redis.internal"))
        #expect(server.pid != nil)
    }

    @Test
    func `a server can require a client certificate`() async throws {
        let certificates = try await TestCertificates()
        let port = try SparePort.reserve()
        let arguments = certificates.redisArguments(port: port, asksClients: true)
        let server = try await RedisServer(arguments: arguments)
        let url = "rediss://127.0.0.1:\(port)?timeout=5s&ca=\(certificates.path("ca.crt"))"
        let anonymous = try await self.refusal(url)
        #expect(anonymous?.code == .storeRefused || anonymous?.code == .storeUnavailable)
        let (cert, key) = (certificates.path("client.crt"), certificates.path("client.key"))
        try await self.works(try RedisLockStore(url: "\(url)&cert=\(cert)&key=\(key)"))
        #expect(server.pid != nil)
    }

    @Test
    func `missing and invalid certificate files are reported before anything is sent`() throws {
        for setting in ["ca=/nowhere.crt", "cert=/nowhere.crt", "ca=/etc/hostname"] {
            let error = #expect(throws: LockError.self) { try RedisLockStore(url: "rediss://127.0.0.1:1?\(setting)") }
            #expect(error?.code == .invalidArgument)
            let file = setting.drop { $0 != "/" }
            #expect(error?.message.contains(file) == true)
        }
    }

    @Test
    func `the certificate of a master is verified against the name that the Sentinels report`() async throws {
        // Neither has an address in it, only the name.
        let certificates = try await TestCertificates(names: "DNS:localhost")
        let (port, own) = (try SparePort.reserve(), try SparePort.reserve())
        let server = try await RedisServer(arguments: certificates.redisArguments(port: port))
        let directory = try TemporaryDirectory.make(prefix: "holdfast-sentinel-")
        defer { TemporaryDirectory.remove(directory) }
        let program = try #require(ChildProcess.find("redis-server"))
        let sentinel = try ChildProcess(
            "/bin/sh",
            arguments: [
                "-c",
                """
                cat > \(directory)/sentinel.conf <<END
                port 0
                bind 127.0.0.1
                dir \(directory)
                tls-replication yes
                sentinel resolve-hostnames yes
                sentinel announce-hostnames yes
                sentinel monitor main localhost \(port) 1
                END
                exec \(program) \(directory)/sentinel.conf --sentinel \
                \(certificates.redisArguments(port: own).joined(separator: " "))
                """,
            ]
        )
        let ca = certificates.path("ca.crt")
        let url = "rediss+sentinel://localhost:\(own)/main?ca=\(ca)&timeout=5s"
        try await eventually("Sentinel does not answer") {
            (try? await RedisLockStore(url: url + "&verify=none").acquire(Make.request("up")).token) != nil
        }
        #expect(try await RedisLockStore(url: url).acquire(Make.request("x")).token != nil)
        let wrong = try RedisLockStore(url: url + "&sni=example.org")
        await #expect(throws: LockError.self) { try await wrong.acquire(Make.request("z")) }
        sentinel.kill()
        withExtendedLifetime(server) {}
    }
}
#endif
