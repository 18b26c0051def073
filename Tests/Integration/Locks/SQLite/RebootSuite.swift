// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSQLiteLocks
import HoldfastSystem
import HoldfastTestSupport
import Testing

@Suite("What a lock file keeps across a reboot", .timeLimit(.minutes(15)))
struct RebootSuite {
    private let sandbox: Sandbox

    init() throws { self.sandbox = try Sandbox() }

    /// Runs a service on the file of another boot, whose grants were made some seconds earlier than their tokens say.
    private func afterReboot(seconds: Int64 = 0, _ body: @escaping @Sendable (LockService) async throws -> Void)
        async throws
    {
        try self.sandbox.sql("UPDATE meta SET boot = 'another boot'")
        try self.sandbox.sql("UPDATE grants SET token = token - \(seconds * 1_000_000)")
        try await self.withService(body)
    }

    private func withService(_ body: @escaping @Sendable (LockService) async throws -> Void) async throws {
        try await withLockService(store: self.sandbox.store()) { try await body($0) }
    }

    private static func runs(_ name: Resource, on locks: LockService, keptFor seconds: Int = 86_400) async throws
        -> Bool
    {
        try await locks.once(name, keptFor: .seconds(seconds)) { _ in } != nil
    }

    @Test func `records and count-downs last for their time, and locks end`() async throws {
        try await self.withService { locks in
            #expect(try await Self.runs("day", on: locks))
            #expect(try await Self.runs("hour", on: locks, keptFor: 3600))
            try await CountDownLatch("import", count: 2, on: locks).countDown()
            _ = try await locks.acquire("seat", lease: .seconds(86_400), label: "done").detach()
        }
        try await self.afterReboot(seconds: 4000) { locks in
            #expect(try await !Self.runs("day", on: locks))
            #expect(try await Self.runs("hour", on: locks))
            let latch = try CountDownLatch("import", count: 2, on: locks)
            #expect(try await latch.remaining() == 1)
            #expect(try await locks.status(of: "seat").isFree)
        }
        try await self.afterReboot(seconds: 80_000) { locks in
            let remaining = try #require(try await locks.holders(of: "day/done").first?.remaining)
            #expect((.seconds(1500) ... .seconds(2401)).contains(remaining))
            #expect(try await CountDownLatch("import", count: 2, on: locks).remaining() == 2)
        }
    }

    @Test func `a clock that was set back keeps a record for no longer than its retention`() async throws {
        try await self.withService { _ = try await Self.runs("day", on: $0) }
        try await self.afterReboot(seconds: -1_000_000) { locks in
            let remaining = try #require(try await locks.holders(of: "day/done").first?.remaining)
            #expect((.seconds(85_000) ... .seconds(86_400)).contains(remaining))
        }
    }

    @Test func `the records of 0.7 stay`() async throws {
        try await self.withService { _ = try await $0.status(of: "any") }
        for row in StoredByVersion07.grants.split(separator: "\n") { try self.sandbox.sql(String(row)) }
        try await self.afterReboot(seconds: StoredByVersion07.time - WallClock.microseconds / 1_000_000) { locks in
            for text in StoredByVersion07.onceNames { #expect(try await !Self.runs("\(text)", on: locks), "\(text)") }
            let latch = try CountDownLatch("import", count: 2, on: locks)
            #expect(try await latch.remaining() == 1)
            #expect(try await locks.status(of: "seat").isFree)
        }
    }
}
