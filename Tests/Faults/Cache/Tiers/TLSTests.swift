// SPDX-License-Identifier: Apache-2.0

#if RedisTLS
import CommandTestSupport
import HoldfastTestSupport
import HoldfastTesting
import Testing
import TierTestSupport

@Suite("Tiers over TLS", .timeLimit(.minutes(5)))
struct TierTLSTests {
    @Test(arguments: [TierKind.memcached, .nats])
    func `entries are written and read, but not with an unknown authority`(_ kind: TierKind) async throws {
        let (certificates, directory) = (try await TestCertificates(), try TestDirectory())
        let (chain, key) = (certificates.path("server.crt"), certificates.path("server.key"))
        let server = try await kind.start(
            kind == .nats
                ? ["--tls", "--tlscert", chain, "--tlskey", key]
                : ["-Z", "-o", "ssl_chain_cert=\(chain),ssl_key=\(key)"]
        )
        defer { server.kill() }
        let untrusted = "\(kind == .nats ? "tls" : "memcacheds")://127.0.0.1:\(server.port)?timeout=20s"
        let url = "\(untrusted)&ca=\(certificates.path("ca.crt"))"
        let set = try await HoldfastProcess.run(["cache", "set", "n", "k", "4711", "--store", url], in: directory)
        #expect(set.status == 0, "\(set)")
        #expect(
            try await HoldfastProcess.run(["cache", "get", "n", "k", "--store", url], in: directory).output.contains(
                "4711"
            )
        )
        let refused = try await HoldfastProcess.run(["cache", "get", "n", "k", "--store", untrusted], in: directory)
        #expect(refused.status != 0 && refused.errors.lowercased().contains("certificate"), "\(refused)")
    }
}
#endif
