// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastContracts
import HoldfastCore
import HoldfastNATS
import HoldfastTestSupport
import Testing

@Suite("A bus on NATS", .timeLimit(.minutes(15)))
struct BusTests {
    private func subject() -> String {
        var generator = SystemRandomNumberGenerator()
        return "test.\(Hex.text(of: generator.next()))"
    }

    /// Runs a bus beside a test.
    private func run(_ bus: NATSCacheBus, _ body: @escaping @Sendable (BusLog) async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            let log = BusLog(bus)
            group.addTask { try await bus.run() }
            try await log.wait("for messages") { $0.contains(.listening) }
            try await body(log)
            group.cancelAll()
        }
    }

    @Test(arguments: TierContract.busCases)
    func `keeps the contract of buses`(_ promise: TierContract.BusCase) async throws {
        let (url, subject) = (try await SharedServers.nats.url(), self.subject())
        try await promise.check { try NATSCacheBus(url: "\(url)&subject=\(subject)") }
    }

    @Test
    func `reports an interruption, and listens again when the server is back`() async throws {
        let server = try await TestServer.nats()
        let bus = try NATSCacheBus(url: server.url())
        try await self.run(bus) { log in
            server.kill()
            try await log.wait("the interruption") { $0 == [.listening, .interrupted] }
            // A message that is sent meanwhile waits for the connection.
            async let sent: Void = bus.publish([1])
            try await server.start()
            try await sent
            try await log.wait("the message") { $0 == [.listening, .interrupted, .listening, .message([1])] }
        }
    }

    @Test
    func `uses another server of the list when one is down`() async throws {
        let server = try await TestServer.nats()
        let url = server.url().replacingFirst("127.0.0.1", with: "\(ClosedPort.address),127.0.0.1")
        try await self.run(try NATSCacheBus(url: url)) { _ in }
    }

    @Test(arguments: [
        (["--user", "shop", "--pass", "p:ss"], "shop:p%3Ass@", "shop:canary@"),
        (["--auth", "t ken"], "t%20ken@", "canary@"),
        (["--auth", "token"], "token@", ""),
    ])
    func `logs in, and names a refusal without the password`(
        _ arguments: [String],
        right: String,
        wrong: String
    ) async throws {
        let server = try await TestServer.nats(arguments)
        try await self.run(try NATSCacheBus(url: server.url(as: right))) { _ in }
        let bus = try NATSCacheBus(url: server.url(as: wrong))
        let error = await #expect(throws: CacheError.self) { try await bus.run() }
        #expect(error?.code == .tierRefused && error?.message.lowercased().contains("authorization") == true)
        #expect(error?.message.contains("canary") == false)
    }
}

extension String {
    fileprivate func replacingFirst(_ text: String, with other: String) -> String {
        self.replacing(text, with: other, maxReplacements: 1)
    }
}
