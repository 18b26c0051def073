// SPDX-License-Identifier: Apache-2.0

#if TLS
import CommandTestSupport
import HoldfastTestSupport
import HoldfastTesting
import Testing
import TierTestSupport

@Suite("Tiers over TLS", .fault, .timeLimit(.minutes(5)))
struct TierTLSTests {
    @Test(arguments: TierKind.allCases)
    func `entries are written and read, but not with an unknown authority`(_ kind: TierKind) async throws {
        let (certificates, directory) = (try await TestCertificates(), try TestDirectory())
        let server = try await kind.start(with: certificates)
        defer { server.kill() }
        let untrusted = "\(kind.secureScheme)://127.0.0.1:\(server.port)?timeout=20s"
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
        let arguments = ["cache", "get", "n", "k", "--store", "\(untrusted)&ca=/missing.crt"]
        let missing = try await HoldfastProcess.run(arguments, in: directory)
        #expect(missing.status == 78 && missing.errors.contains("ca= names a file that is missing"), "\(missing)")
    }
}
#endif
