// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastTestSupport
import HoldfastTesting
import HoldfastWeb
import Logging
import Testing
import WebTestSupport

@Suite("A request writes only what it has changed in its session", .timeLimit(.minutes(15)))
struct SessionStoreTests {
    private let clock = ManualClock()
    private let tier: MemoryCacheTier
    private let store: SessionStore
    private let logger = Logger(label: "sessions") { _ in SwiftLogNoOpLogHandler() }

    init() async throws {
        self.tier = MemoryCacheTier(clock: self.clock)
        self.store = SessionStore(
            try ValueStore(self.tier, name: "sessions", clock: self.clock),
            lifetime: .seconds(3600)
        )
        try await self.store.replace("id", by: ["user": "ada"])
        // The session is due for a renewal.
        self.clock.advance(by: .seconds(600))
    }

    private func read() async throws -> SessionStore.Session { try #require(try await self.store.read("id")) }

    private func save(_ session: SessionStore.Session, setting key: String, to value: String?) async throws {
        var data = session.data
        data[key] = value
        _ = try await self.store.save(data, over: session, logger: self.logger)
    }

    @Test(arguments: [nil, "tea"])
    func `a request in flight undoes neither a logout nor another change`(cart: String?) async throws {
        let slow = try await self.read()
        try await self.save(self.read(), setting: "theme", to: "dark")
        try await self.save(self.read(), setting: "user", to: nil)
        self.clock.advance(by: .seconds(600))
        try await self.save(slow, setting: "cart", to: cart)
        self.clock.advance(by: .seconds(3500))
        #expect(try await self.read().data == ["theme": "dark", "cart": cart].compactMapValues(\.self))
    }

    @Test(arguments: [nil, "tea"])
    func `a session that was destroyed does not come back`(cart: String?) async throws {
        let slow = try await self.read()
        try await self.store.remove("id")
        try await self.save(slow, setting: "cart", to: cart)
        #expect(try await self.store.read("id") == nil)
    }

    @Test func `many readers renew a session once`() async throws {
        let session = try await self.read()
        let before = self.tier.counts.writes
        _ = try await race(120) { _ in try await self.save(session, setting: "cart", to: nil) }
        #expect(self.tier.counts.writes - before == 1)
    }

    @Test func `each of many writers keeps its key`() async throws {
        let session = try await self.read()
        _ = try await race(200) { try await self.save(session, setting: "\($0)", to: "x") }
        #expect(try await self.read().data.count == 201)
    }

    @Test func `a failed renewal fails no request, and a failed change does`() async throws {
        let session = try await self.read()
        self.tier.fault = .fail
        try await self.save(session, setting: "cart", to: nil)
        await #expect(throws: (any Error).self) { try await self.save(session, setting: "cart", to: "tea") }
    }
}
#endif
