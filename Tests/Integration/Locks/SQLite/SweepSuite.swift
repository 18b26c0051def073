// SPDX-License-Identifier: Apache-2.0

import GRDB
import HoldfastCore
import HoldfastSQLiteLocks
import HoldfastTestSupport
import Testing

/// Expired entries leave the file although nobody asks for their resources again.
@Suite(.timeLimit(.minutes(15)))
struct SweepSuite {
    let sandbox: Sandbox

    init() throws { self.sandbox = try Sandbox() }

    private func hold(_ count: Int, below prefix: String, with store: SQLiteLockStore) async throws {
        for number in 0..<count { _ = try await store.acquire(request(Resource("\(prefix)/\(number)"))) }
    }

    private func count(below prefix: String) throws -> Int {
        try self.sandbox.sql("SELECT count(*) FROM grants WHERE resource GLOB '\(prefix)/*'")[0][0]
    }

    private func expire(below prefix: String) throws {
        try self.sandbox.sql("UPDATE grants SET expires = 1 WHERE resource GLOB '\(prefix)/*'")
    }

    @Test func `new grants remove expired ones faster than they come, without any release`() async throws {
        let store = self.sandbox.store()
        try await self.hold(2000, below: "old", with: store)
        try self.expire(below: "old")
        try await self.hold(1100, below: "new", with: store)
        #expect(try self.count(below: "old") == 0)
        #expect(try self.count(below: "new") == 1100)
    }

    @Test func `short-lived processes continue each other's sweeps past the grants that are held`() async throws {
        let store = self.sandbox.store()
        try await self.hold(2100, below: "held", with: store)
        try await self.hold(10, below: "old", with: store)
        try self.expire(below: "old")
        for _ in 0..<3 { _ = try await self.sandbox.store().status(of: "x") }
        #expect(try self.count(below: "old") == 0)
        #expect(try self.count(below: "held") == 2100)
    }

    @Test func `a running store removes expired grants without any request, and keeps lock delays`() async throws {
        let store = self.sandbox.store()
        try await self.hold(2500, below: "old", with: store)
        _ = try await store.acquire(request("delayed", lockDelay: .seconds(60)))
        try self.sandbox.sql("UPDATE grants SET expires = since, rest = rest * 100")
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await store.run() }
            try await eventually("expired grants are left") { try self.count(below: "old") == 0 }
            group.cancelAll()
        }
        #expect(try await store.acquire(request("delayed", contention: .fail)).isBusy)
    }
}
