// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import HoldfastCache
import HoldfastContracts
import HoldfastNATS
import HoldfastTestSupport
import NIOCore
import NIOSSL
import Testing

@Suite("A bus on NATS with TLS", .timeLimit(.minutes(5)))
struct TLSTests {
    @Test("messages are encrypted, and a client without TLS is told to use it")
    func encrypted() async throws {
        let certificates = try await TestCertificates()
        let server = try await TestServer.nats([
            "--tls", "--tlscert", certificates.path("server.crt"), "--tlskey", certificates.path("server.key"),
        ])
        var configuration = try NATSConfiguration(url: server.url())
        let plain = try NATSCacheBus(configuration)
        let refusal = await #expect(throws: CacheError.self) { try await plain.run() }
        #expect(refusal?.message.contains("requires TLS") == true)

        var settings = TLSConfiguration.makeClientConfiguration()
        settings.trustRoots = .file(certificates.path("ca.crt"))
        let context = try NIOSSLContext(configuration: settings)
        configuration.secure = { channel, _ in
            try channel.pipeline.syncOperations.addHandler(NIOSSLClientHandler(context: context, serverHostname: nil))
        }
        let bus = try NATSCacheBus(configuration)
        let log = BusLog(bus)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await bus.run() }
            try await log.wait("for messages") { $0.contains(.listening) }
            try await bus.publish([1, 2])
            try await log.wait("the message") { $0.last == .message([1, 2]) }
            group.cancelAll()
        }
    }
}
#endif
