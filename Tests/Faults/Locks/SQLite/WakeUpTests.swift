// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCore
import HoldfastSQLiteLocks
import HoldfastSystem
import HoldfastTestSupport
import Testing

/// How soon waiters of the embedded store hear that it is their turn.
@Suite("Wake-ups of the SQLite store", .fault, .serialized, .timeLimit(.minutes(5)))
struct WakeUpTests {
    private let directory: TestDirectory
    private let store: SQLiteLockStore

    init() throws {
        self.directory = try TestDirectory()
        self.store = SQLiteLockStore(path: "\(self.directory.path)/locks.db")
    }

    private static func request() -> LockRequest {
        Make.request("a", lease: .seconds(600), claimTimeout: .seconds(60))
    }

    /// Waits until a request is granted, and gives how long that took.
    private func grant(of request: LockRequest, by signals: Signals) async throws -> Duration {
        try #require(await signals.first(within: .seconds(60)) { $0 == .granted(request.id) })
    }

    @Test(.row("H1"))
    func `on SQLite, a waiter is notified when the process of the holder dies`() async throws {
        let signals = Signals(of: self.store)
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            group.addTask { try await self.store.run() }
            try await measure("the notification of the waiter", within: .milliseconds(100)) {
                var times: [Duration] = []
                for round in 0..<5 {
                    let file = self.directory.fresh("holder").split(separator: "/").last.map(String.init) ?? "\(round)"
                    let holder = try HoldfastProcess(
                        ["run", "a", "--"] + self.directory.sleeper(file),
                        in: self.directory
                    )
                    _ = try await self.directory.pid(in: file)
                    let waiter = Self.request()
                    #expect(try await self.store.acquire(waiter).queued != nil)
                    try await holder.signal(SIGKILL)
                    times.append(try await self.grant(of: waiter, by: signals))
                    #expect(try await self.store.withdraw(waiter.key) == .released)
                }
                return times
            }
        }
    }

    @Test
    func `a waiter of another store instance wakes up soon after a release`() async throws {
        let other = SQLiteLockStore(path: "\(self.directory.path)/locks.db")
        let signals = Signals(of: other)
        try await measure("the wake-up after a release", within: .milliseconds(100)) {
            var times: [Duration] = []
            for _ in 0..<51 {
                let (held, waiter) = (Self.request(), Self.request())
                _ = try await self.store.acquire(held)
                _ = try await other.acquire(waiter)
                let start = ContinuousClock.now
                _ = try await self.store.release(held.key)
                _ = try await self.grant(of: waiter, by: signals)
                times.append(start.duration(to: .now))
                _ = try await other.withdraw(waiter.key)
            }
            return times
        }
    }
}
