// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import HoldfastKit
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

/// Faults of a service on Redis, each of which the overview of `holdfast serve` must name in time, and then drop.
@Suite("A drill in Chromium", .timeLimit(.minutes(10)))
struct DrillBrowserTests {
    private struct DatabaseIsDown: Error {}
    private struct NoPaper: Error {}

    private let redis: RedisServer
    /// The source behind the loaders.
    private let database: RedisServer
    private let browser: Browser

    init() async throws {
        (self.redis, self.database, self.browser) = (
            try await RedisServer(), try await RedisServer(), try await Browser()
        )
    }

    @Test func drill() async throws {
        let directory = try TestDirectory()
        _ = try self.redis.execute("ACL", "SETUSER", "shop", "on", ">secret", "~*", "&*", "+@all")
        let server = try HoldfastProcess(
            ["serve", "--listen", "127.0.0.1:0", "--store", self.redis.url],
            in: directory
        )
        try await eventually("no server") { server.errors.contains(" is served at ") }
        let address = try #require(server.errors.firstMatch(of: /http:\S+/)).output
        try await withHoldfast(url: self.redis.url.replacing("://", with: "://shop:secret@")) { holdfast in
            try await self.during({ try await self.traffic(on: holdfast) }) {
                try await self.browser.show(width: 1200, height: 800)
                try await self.browser.visit(String(address))
                try await self.awaitWell()
                try await self.databaseGoesDown()
                try await self.redisFillsUp(holdfast)
                try await self.jobFailsAndThenLosesItsProcesses(holdfast)
                try await self.holderHangs(in: directory)
                try await self.busIsCut()
                try await self.tabIsHidden()
            }
        }
        #expect(self.browser.errors == [])
        try await server.signal(SIGTERM)
    }

    private func traffic(on holdfast: HoldfastService) async throws {
        let products = try holdfast.caches.sharedCache("products", of: String.self, keyedBy: Int.self)
        for key in 0... {
            _ = try? await products.value(for: key) {
                do { return try self.database.execute("PING") } catch { throw DatabaseIsDown() }
            }
            try await Task.sleep(for: .milliseconds(200))
        }
    }

    private func databaseGoesDown() async throws {
        self.database.kill()
        try await self.expect("Loads of the cache 'products' fail with DatabaseIsDown")
        try await self.database.start()
        try await self.awaitWell()
    }

    private func redisFillsUp(_ holdfast: HoldfastService) async throws {
        let pages = try holdfast.caches.sharedCache("pages", of: String.self, keyedBy: Int.self)
        _ = try self.redis.execute("CONFIG", "SET", "maxmemory", "10mb")
        for key in 0..<110 { try? await pages.set(String(repeating: "x", count: 100_000), for: key) }
        try await self.expect("The memory of the shared tier is")
        for title in ["Caches", "pages", "Invalidate all…"] { try await self.browser.click(title) }
        try await self.browser.type("pages")
        try await self.browser.press("Tab")
        try await self.browser.type("Redis is full")
        try await self.browser.press("Enter")
        try await self.browser.wait(for: "entries freed", in: "notice")
        try await self.awaitWell()
    }

    private func jobFailsAndThenLosesItsProcesses(_ holdfast: HoldfastService) async throws {
        @Sendable func schedule(fails: Bool) async throws {
            let options = ScheduleOptions(continuesAfterFailure: false)
            try await holdfast.locks.runScheduled("invoices", every: .interval(.seconds(2)), options: options) { _ in
                if fails { throw NoPaper() }
            }
        }
        try await self.during(
            { try await schedule(fails: true) },
            test: {
                try await self.expect("The job 'invoices' has failed")
                try await self.browser.click("Jobs")
                try await self.browser.wait(for: "NoPaper", in: "jobs-view")
                try await self.browser.checkOnPhone("jobs")
                try await self.browser.show(width: 1200, height: 800)
            }
        )
        try await self.during({ try await schedule(fails: false) }, test: self.controlJob)
        while try await !holdfast.locks.jobs().contains(where: \.isOverdue) {
            try await Task.sleep(for: .milliseconds(200))
        }
        try await self.expect("The job 'invoices' is overdue")
        try await self.during({ try await schedule(fails: false) }, test: self.awaitWell)
        try await JobControl(of: "invoices", on: holdfast.locks).forget()
    }

    private func controlJob() async throws {
        for (action, notice) in [("Pause", "is paused"), ("Run now", "has begun"), ("Resume", "is resumed")] {
            try await self.browser.wait(for: action, in: "jobs-view")
            try await self.browser.click("\(action)…")
            try await self.browser.type("no paper")
            try await self.browser.press("Enter")
            try await self.browser.wait(for: notice, in: "notice")
        }
        try await self.awaitWell()
    }

    private func holderHangs(in directory: TestDirectory) async throws {
        let runs = try (0..<2).map { _ in
            try HoldfastProcess(["run", "--store", self.redis.url, "stock", "--", "sleep", "100"], in: directory)
        }
        try await self.expect("holds 'stock', and 1 request has waited")
        for run in runs { try await run.signal(SIGTERM) }
        try await self.awaitWell()
    }

    private func busIsCut() async throws {
        _ = try self.redis.execute("ACL", "SETUSER", "shop", "resetchannels")
        try await self.expect("is cut off from the bus")
        _ = try self.redis.execute("ACL", "SETUSER", "shop", "allchannels")
        try await self.awaitWell()
    }

    private func tabIsHidden() async throws {
        for isHidden in [true, false] {
            let change = """
                Object.defineProperty(document, 'hidden', { value: \(isHidden), configurable: true })
                  .dispatchEvent(new Event('visibilitychange', { bubbles: true }))
                """
            #expect(try await self.browser.value("(old => \(change) && old.signal.aborted)(connection)") == "true")
            try await self.browser.wait(for: isHidden ? "connecting" : "live", in: "live")
        }
    }

    private func during(_ work: @escaping @Sendable () async throws -> Void, test: () async throws -> Void) async throws
    {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await work() }
            defer { group.cancelAll() }
            try await test()
        }
    }

    private func expect(_ cause: String) async throws {
        let start = ContinuousClock.now
        try await self.browser.wait(for: cause, in: "verdict")
        print("drill: \(cause): \(start.duration(to: .now))")
        #expect(start.duration(to: .now) < .seconds(15), "\(cause)")
    }

    private func awaitWell() async throws {
        try await self.browser.click("Overview")
        try await self.browser.wait(for: "All is well", in: "verdict")
    }
}
#endif
