// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteLocks
import HoldfastTestSupport
import Testing

@Suite(.timeLimit(.minutes(15)))
struct RateLimitSuite {
    let sandbox: Sandbox

    init() throws { self.sandbox = try Sandbox() }

    private func take(_ permits: Int = 1, of name: Resource, per period: Duration) async throws -> RateLimitDecision {
        // The store is gone afterwards, and with it its connection to the file.
        try await self.sandbox.store().takePermits(
            permits,
            of: name,
            within: try RateLimit(1, per: period, burst: 1)
        )
    }

    @Test func `the table is created when it is first needed, and the schema version stays`() async throws {
        #expect(try await self.sandbox.store().acquire(request("a")).token != nil)
        let tables = "SELECT name FROM sqlite_master WHERE type = 'table' AND name = 'rate_limits'"
        #expect(try self.sandbox.sql(tables).isEmpty)
        #expect(try await self.take(of: "a", per: .seconds(3600)).isAllowed)
        #expect(try self.sandbox.sql(tables).count == 1)
        #expect(try self.sandbox.sql("SELECT 1 FROM pragma_user_version WHERE user_version = 2").count == 1)
        // Another store finds the table.
        #expect(try await self.take(of: "a", per: .seconds(3600)).remaining == 0)
    }

    @Test func `a reboot frees all permits`() async throws {
        #expect(try await self.take(2, of: "a", per: .seconds(3600)).remaining == 0)
        #expect(try await !self.take(of: "a", per: .seconds(3600)).isAllowed)
        try self.sandbox.sql("UPDATE meta SET boot = 'another boot'")
        #expect(try await self.take(of: "a", per: .seconds(3600)).remaining == 1)
    }

    @Test func `names whose permits are all free are removed`() async throws {
        let store = self.sandbox.store()
        let short = try RateLimit(1, per: .nanoseconds(1), burst: 0)
        for number in 0..<100 { _ = try await store.takePermits(1, of: Resource("\(number)"), within: short) }
        #expect(try self.sandbox.sql("SELECT * FROM rate_limits").count <= 2)
    }
}
