// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresClient
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Synchronization
import Testing

@Suite("Another PostgreSQL server than the store knew", .fault, .timeLimit(.minutes(10)))
struct OtherServerTests {
    /// Counts the signals of a store.
    private final class Signals: Sendable {
        private let all = Mutex<[StoreSignal]>([])
        private let subscription = Mutex<SignalSubscription?>(nil)

        init(of store: PostgresLockStore) {
            let subscription = store.subscribe { [weak self] signal in self?.all.withLock { $0.append(signal) } }
            self.subscription.withLock { $0 = subscription }
        }

        var replacements: Int { self.all.withLock { $0.count { $0 == .serverReplaced(server: 0) } } }
        var doubts: Int { self.all.withLock { $0.count { $0 == .doubted } } }
    }

    enum Route: CaseIterable { case listening, polling, pooled, silent }

    private static func primaryAndStandby() async throws -> (PostgresServer, PostgresServer) {
        let primary = try await PostgresServer(settings: ["fsync=off"])
        try await primary.execute(PostgresLockStore.installationSQL(), as: PostgresServer.role)
        return (primary, try await PostgresServer(settings: ["fsync=off"], following: primary))
    }

    /// Gives a command to the console of a PgBouncer.
    private static func command(_ command: String, to pooler: TestServer) async throws {
        let login = "postgres://app:app-secret@127.0.0.1:\(pooler.port)/pgbouncer?target_session_attrs=any"
        let console = try await LibpqSession(PostgresURL(login))
        defer { console.close() }
        _ = try await console.send(command)
    }

    @Test(.row("P11"), arguments: Route.allCases)
    func `an idle holder finds the standby that has taken over`(_ route: Route) async throws {
        // A silent server costs the timeout of a statement, and then that of a login.
        let bar: Duration = route == .silent ? .seconds(7) : .milliseconds(1500)
        try await measure("from the promotion to the signal, \(route)", within: bar) {
            let (old, new) = try await Self.primaryAndStandby()
            let link = try FaultProxy(to: old.port, isFramed: false)
            let pooler = route == .pooled ? try await old.pooler(to: link.port) : nil
            let url = old.url(through: pooler.map { [$0.port] } ?? [link.port, new.port], timeout: "2s")
            let store = try PostgresLockStore(url: url + (route == .polling ? "&listen=no" : ""))
            let signals = Signals(of: store)
            return try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await store.run() }
                defer { group.cancelAll() }
                try await Task.sleep(for: .seconds(2))
                _ = try await store.acquire(Make.request("x", lease: .seconds(600)))
                switch route {
                case .silent: link.hold()
                case .pooled: break
                case .listening, .polling: old.process.kill()
                }
                try await new.promote()
                if route == .pooled { link.redirect(to: new.port) }
                let start = ContinuousClock.now
                try await eventually { signals.replacements == 1 }
                withExtendedLifetime((pooler, link)) {}
                return start.duration(to: .now)
            }
        }
    }

    @Test(.row("P11"), arguments: ["acquire", "renew", "status", "jobs"])
    func `a restart is signalled before the first reply, and a reconnect is not`(call: String) async throws {
        let server = try await PostgresServer(settings: ["fsync=off"])
        let store = try PostgresLockStore(url: server.url())
        let signals = Signals(of: store)
        let held = Make.request("x", lease: .seconds(600))
        _ = try await store.acquire(held)
        func isAnswered() async -> Bool {
            switch call {
            case "acquire": (try? await store.acquire(held)) != nil
            case "renew": (try? await store.renew([Renewal(key: held.key, lease: held.lease)])) != nil
            case "status": (try? await store.status(of: "x")) != nil
            default: (try? await store.jobs()) != nil
            }
        }
        try await server.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'")
        try await eventually { try await server.execute("SELECT 1 FROM pg_stat_activity WHERE usename = 'app'") == [] }
        try await eventually { await isAnswered() }
        #expect(signals.replacements == 0)

        server.process.kill()
        for _ in 0..<3 { await #expect(throws: LockError.self) { try await store.acquire(held) } }
        #expect(signals.doubts >= 1 && signals.doubts <= 2)
        try await server.process.start()
        try await eventually { await isAnswered() }
        #expect(signals.replacements == 1)
        #expect(
            try await store.renew([Renewal(key: held.key, lease: held.lease)]) == [.renewed(revokeRequested: false)]
        )
        #expect(signals.replacements == 1)
    }

    @Test(.row("P11"))
    func `a planned failover behind a pooler is signalled, fails no call and keeps the locks`() async throws {
        let (old, new) = try await Self.primaryAndStandby()
        let link = try FaultProxy(to: old.port, isFramed: false)
        let pooler = try await old.pooler(to: link.port)
        let store = try PostgresLockStore(url: old.url(through: [pooler.port]))
        let signals = Signals(of: store)
        try await withLockService(store: store) { locks in
            try await locks.withLock("kept") { lease in
                async let calls: Void = {
                    while signals.replacements == 0 { try await locks.withLock("short") { _ in } }
                    try await locks.withLock("short") { _ in }
                }()
                try await Self.command("PAUSE", to: pooler)
                try await old.shutDown()
                try await new.promote()
                link.redirect(to: new.port)
                try await Self.command("RESUME", to: pooler)
                try await calls
                try await lease.renew()
            }
        }
        #expect(signals.replacements == 1 && signals.doubts == 0)
        withExtendedLifetime(pooler) {}
    }

    @Test(.row("P11"))
    func `locks go on when the right to ask for the start of the server is revoked`() async throws {
        let server = try await PostgresServer(settings: ["fsync=off"])
        let store = try PostgresLockStore(url: server.url())
        let held = Make.request("x", lease: .seconds(600))
        _ = try await store.acquire(held)
        try await server.execute("REVOKE EXECUTE ON FUNCTION pg_postmaster_start_time() FROM PUBLIC")
        #expect(
            try await store.renew([Renewal(key: held.key, lease: held.lease)]) == [.renewed(revokeRequested: false)]
        )
    }

    @Test(.row("P12"))
    func `two primaries are refused, and a running store stays with the successor`() async throws {
        let (old, new) = try await Self.primaryAndStandby()
        let url = old.url(through: [old.port, new.port])
        let running = try PostgresLockStore(url: url)
        _ = try await running.acquire(Make.request("first"))
        old.process.kill()
        try await new.promote()
        let held = Make.request("x", lease: .seconds(600))
        try await eventually { (try? await running.acquire(held).token) != nil }
        try await old.process.start()

        // Pools with the same URL would share their connections.
        for ports in [[old.port, new.port], [new.port, old.port]] {
            let fresh = try PostgresLockStore(url: old.url(through: ports, timeout: "59s"))
            let error = await #expect(throws: LockError.self) { try await fresh.acquire(Make.request("x")) }
            #expect(error?.code == .storeRefused && error?.message.contains("two primaries") == true)
            let findings = await fresh.diagnose()
            #expect(findings.contains { $0.severity == .problem && $0.advice?.contains("two primaries") == true })
        }

        try await new.shutDown()
        let error = await #expect(throws: LockError.self) { try await running.acquire(Make.request("x")) }
        #expect(error?.code == .storeUnavailable)
        try await new.process.start()
        try await eventually { (try? await running.acquire(Make.request("x", contention: .fail)).isBusy) == true }
    }

    @Test(.row("P12"))
    func `several poolers of one primary, a standby and a dead host are no second primary`() async throws {
        let (primary, standby) = try await Self.primaryAndStandby()
        let poolers = [try await primary.pooler(), try await primary.pooler(), try await primary.pooler()]
        poolers[2].kill()
        let silent = try FaultProxy(to: primary.port, isFramed: false)
        silent.hold()
        let ports = poolers.map(\.port) + [standby.port, silent.port, primary.port]
        let store = try PostgresLockStore(url: primary.url(through: ports))
        #expect(try await store.acquire(Make.request("x")).token != nil)
        withExtendedLifetime((poolers, silent, standby)) {}
    }
}
