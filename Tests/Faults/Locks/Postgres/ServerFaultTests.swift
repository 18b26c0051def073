// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresClient
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Synchronization
import Testing

/// Names in brackets are public reports about other libraries.
@Suite("Faults of PostgreSQL", .fault, .timeLimit(.minutes(10)))
struct ServerFaultTests {
    private final class Leaders: Sendable { let state = Mutex((now: 0, terms: 0)) }

    private static let heldNames = "SELECT name FROM holdfast.lock_resources WHERE holders > 0"

    private let clock = ContinuousClock()

    /// Runs an election with a lease of 3 s, and counts its leaders.
    private static func campaign(at url: String, counting counter: Leaders) async throws {
        var configuration = LockServiceConfiguration()
        configuration.lease = .seconds(3)
        try await withLockService(store: PostgresLockStore(url: url), configuration: configuration) { locks in
            try await LeaderElection("leader", on: locks).campaign { _ in
                #expect(
                    counter.state.withLock {
                        $0 = ($0.now + 1, $0.terms + 1)
                        return $0.now
                    } == 1
                )
                defer { counter.state.withLock { $0.now -= 1 } }
                try await Task.sleep(for: .seconds(600))
            }
        }
    }

    @Test("a crash keeps grants although the role commits asynchronously, and tokens grow", .row("P1"))
    func crash() async throws {
        let server = try await PostgresServer(settings: ["synchronous_commit=off", "wal_writer_delay=10s"])
        let store = try PostgresLockStore(url: server.url())
        let held = Make.request("x")
        let token = try #require(try await store.acquire(held).token)
        server.process.kill()
        try await server.process.start()
        #expect(try await PostgresLockStore(url: server.url()).acquire(Make.request("x", contention: .fail)).isBusy)
        #expect(try await store.release(held.key) == .released)
        #expect(try await store.acquire(Make.request("x")).token ?? .zero > token)
    }

    @Test("a crash can undo a release without waiters until the lease ends, but none before a grant", .row("P1"))
    func crashAfterRelease() async throws {
        let server = try await PostgresServer(settings: ["autovacuum=off", "bgwriter_lru_maxpages=0"])
        let store = try PostgresLockStore(url: server.url())
        let (early, long) = (Make.request("early", lease: .seconds(60)), Make.request("long", lease: .seconds(600)))
        let undone = Make.request("undone", lease: .seconds(20))
        for request in [early, long] { _ = try await store.acquire(request) }
        // Without this process, only a commit that waits for the disk writes the log.
        let pids = try await server.execute("SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'")
        let writer = try #require(pids.first.flatMap { Int32($0) })
        kill(writer, SIGSTOP)
        let token: FencingToken
        do {
            defer { kill(writer, SIGKILL) }
            #expect(try await store.release(early.key) == .released)
            token = try #require(try await store.acquire(undone).token)
            for request in [long, undone] { #expect(try await store.release(request.key) == .released) }
        }
        server.process.kill()
        try await server.process.start()
        #expect(try await server.execute(Self.heldNames) == ["undone"])
        try await withLockService(store: PostgresLockStore(url: server.url())) { locks in
            try await locks.withLock("undone", waitingAtMost: undone.lease + .seconds(1)) {
                #expect($0.fencingToken > token)
            }
        }
    }

    @Test("a restart under an election never gives two leaders (prometheus-postgresql-adapter 89)", .row("P1"))
    func restart() async throws {
        let server = try await PostgresServer()
        let leaders = Leaders()
        try await withThrowingTaskGroup(of: Void.self) { group in
            for _ in 0..<3 {
                group.addTask { @Sendable in try await Self.campaign(at: server.url(timeout: "1s"), counting: leaders) }
            }
            for outage in [Duration.zero, .seconds(2), .seconds(5)] {
                try await eventually { leaders.state.withLock { $0.now } == 1 }
                server.process.kill()
                try await Task.sleep(for: outage)
                try await server.process.start()
                try await Task.sleep(for: .seconds(2))
            }
            try await eventually { leaders.state.withLock { $0.now == 1 && $0.terms > 1 } }
            group.cancelAll()
        }
    }

    @Test("behind a pooler, a term ends in time when renewals roll back (oban 1488)", .row("P2"))
    func rolledBackRenewals() async throws {
        let server = try await PostgresServer()
        let pooler = try await server.pooler()
        let leaders = Leaders()
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { @Sendable in
                try await Self.campaign(at: server.url(through: [pooler.port]), counting: leaders)
            }
            try await eventually { leaders.state.withLock { $0.now } == 1 }
            try await server.execute(
                """
                CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE serialization_failure; END';
                CREATE CONSTRAINT TRIGGER fail AFTER UPDATE OR DELETE ON holdfast.lock_resources INITIALLY DEFERRED
                    FOR EACH ROW EXECUTE FUNCTION public.fail()
                """
            )
            try await eventually { leaders.state.withLock { $0.now } == 0 }
            #expect(
                try await server.execute("SELECT max(due) > clock_timestamp() FROM holdfast.lock_resources") == ["t"]
            )
            group.cancelAll()
        }
    }

    @Test("connections leave a server that has become read-only (river 1225)", .row("P3"))
    func readOnly() async throws {
        let old = try await PostgresServer()
        let new = try await PostgresServer(following: old)
        let store = try PostgresLockStore(url: old.url(through: [old.port, new.port]))
        let held = Make.request("x")
        _ = try await store.acquire(held)
        try await eventually { (try? await new.execute(Self.heldNames)) == ["x"] }
        let error = await #expect(throws: LockError.self) { try await PostgresLockStore(url: new.url()).acquire(held) }
        #expect(error?.message.contains("read-only") == true)

        try await old.set("default_transaction_read_only", to: "on")
        try await new.promote()
        try await eventually { (try? await store.release(held.key)) == .released }
        #expect(try await new.execute(Self.heldNames) == [])
    }

    @Test("tokens grow when a standby that was behind takes over, and the holder learns of its loss", .row("P3"))
    func failover() async throws {
        let old = try await PostgresServer()
        try await old.execute(PostgresLockStore.installationSQL(), as: PostgresServer.role)
        let new = try await PostgresServer(following: old)
        let store = try PostgresLockStore(url: old.url(through: [old.port, new.port]))
        new.process.kill()
        // The clock of the old primary is years ahead.
        try await old.execute("INSERT INTO holdfast.lock_state VALUES (true, \(1 << 52), now())")
        let held = Make.request("x")
        let token = try #require(try await store.acquire(held).token)
        old.process.kill()
        try await new.process.start()
        try await new.promote()
        #expect(try await store.renew([Renewal(key: held.key, lease: held.lease)]) == [.lost(.expired)])
        #expect(try await store.acquire(Make.request("x")).token ?? .zero > token)
    }

    @Test("the new primary is found behind poolers that remember the former roles", .row("P3"))
    func pooledFailover() async throws {
        let old = try await PostgresServer()
        let new = try await PostgresServer(following: old)
        let poolers = [try await old.pooler(), try await new.pooler()]
        func isGranted(through ports: [UInt16]) async -> Bool {
            let url = old.url(through: ports, timeout: "2s")
            return (try? await PostgresLockStore(url: url).acquire(Make.request("x", mode: .shared)).token) != nil
        }
        #expect(await isGranted(through: poolers.reversed().map(\.port)))
        old.process.kill()
        try await new.promote()
        try await eventually { await isGranted(through: [poolers[1].port]) }
        try await eventually { await isGranted(through: poolers.map(\.port)) }
        try await old.start(following: new)
        try await Task.sleep(for: .seconds(2))
        #expect(await isGranted(through: poolers.map(\.port)))
    }

    @Test("no grant is reported while the synchronous standby is missing", .row("P3"))
    func missingStandby() async throws {
        let server = try await PostgresServer()
        try await server.execute(PostgresLockStore.installationSQL(), as: PostgresServer.role)
        try await server.set("synchronous_standby_names", to: "absent")
        // The checkpointer tells the sessions.
        try await Task.sleep(for: .seconds(1))
        let request = Make.request("x")
        let store = try PostgresLockStore(url: server.url())
        async let cancelled = try? await store.acquire(request)
        try await eventually {
            try await server.execute("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
                == ["t"]
        }
        #expect(await cancelled == nil)
        // The grant is visible now, and a repetition must still wait for the standby.
        #expect(try await server.execute(Self.heldNames) == ["x"])
        let impatient = try PostgresLockStore(url: server.url(timeout: "1s"))
        let error = await #expect(throws: LockError.self) { try await impatient.acquire(request) }
        #expect(error?.code == .storeUnavailable)
        #expect(await impatient.diagnose().contains { $0.name == "standbys" && $0.severity == .warning })
    }

    @Test("the diagnosis names a standby that keeps dead rows", .row("P5"), arguments: [false, true])
    func standbyFeedback(throughSlot: Bool) async throws {
        let settings = ["fsync=off", "hot_standby_feedback=on", "wal_receiver_status_interval=1"]
        let primary = try await PostgresServer(settings: settings)
        try await primary.execute("SELECT pg_create_physical_replication_slot('reports')")
        let slot = throughSlot ? ["primary_slot_name=reports"] : []
        let standby = try await PostgresServer(settings: settings + slot, following: primary)
        let report = try await standby.session()
        defer { report.close() }
        _ = try await report.send("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        let feedback = "SELECT backend_xmin FROM pg_stat_replication UNION ALL SELECT xmin FROM pg_replication_slots"
        try await eventually { try await primary.execute(feedback).contains { !$0.isEmpty } }
        try await primary.execute(
            "DO $$ BEGIN FOR i IN 1..60000 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$"
        )
        let finding = await (try PostgresLockStore(url: primary.url())).diagnose().first { $0.name.hasPrefix("oldest") }
        #expect(finding?.severity == .warning)
        #expect(finding?.advice?.contains(throughSlot ? "slot reports" : "on a standby") == true)
    }

    @Test("nothing stays held when the reply is lost at the wait limit (DistributedLock 147)", .row("P4"))
    func lostReply() async throws {
        let server = try await PostgresServer()
        let proxy = try FaultProxy(to: server.port, isFramed: false)
        let direct = try PostgresLockStore(url: server.url())
        try await withLockService(store: PostgresLockStore(url: server.url(through: [proxy.port], timeout: "2s"))) {
            locks in
            try await locks.withLock("first") { _ in }
            proxy.dropReplies()
            await #expect(throws: LockError.self) {
                try await locks.acquire("x", lease: .seconds(600), waitingAtMost: .milliseconds(500))
            }
            #expect(try await direct.status(of: "x").holders.count == 1)
            proxy.refuse()
            proxy.cut()
            proxy.pass()
            try await eventually(within: .seconds(30)) { try await direct.status(of: "x").isFree }
        }
    }

    @Test("waiters go on while the listener is half open, and it connects again (pg-boss 850)", .row("P4"))
    func halfOpenListener() async throws {
        let server = try await PostgresServer()
        let proxy = try FaultProxy(to: server.port, isFramed: false)
        let listen = "postgres://app:app-secret%40127.0.0.1:\(proxy.port)/shop"
        let other = try PostgresLockStore(url: server.url())
        let listeners = "SELECT pid FROM pg_stat_activity WHERE query LIKE 'LISTEN%'"
        try await withLockService(store: PostgresLockStore(url: server.url(timeout: "2s") + "&listen=\(listen)")) {
            locks in
            try await eventually { try await server.execute(listeners).count == 1 }
            let first = try await server.execute(listeners)
            proxy.holdPresent()
            try await measure("hand-over to a waiter whose listener is deaf", within: .milliseconds(1200)) {
                let held = Make.request("x")
                _ = try await other.acquire(held)
                async let end = locks.withLock("x") { _ in self.clock.now }
                try await eventually { try await other.status(of: "x").waiters.count == 1 }
                let start = self.clock.now
                _ = try await other.release(held.key)
                return start.duration(to: try await end)
            }
            try await eventually(within: .seconds(30)) {
                try await server.execute(listeners).contains { !first.contains($0) }
            }
        }
    }

    @Test("with the default timeout, a short lease and a waiter outlast silent connections", .row("P4"))
    func silentConnections() async throws {
        let server = try await PostgresServer()
        let proxy = try FaultProxy(to: server.port, isFramed: false)
        let url = String(server.url(through: [proxy.port]).prefix { $0 != "?" })
        let other = try PostgresLockStore(url: server.url())
        let held = Make.request("x")
        _ = try await other.acquire(held)
        try await withLockService(store: PostgresLockStore(url: url)) { locks in
            try await locks.withLock("y", lease: .seconds(6)) { _ in
                proxy.holdPresent()
                async let waiter: Void = locks.withLock("x") { _ in }
                try await Task.sleep(for: .seconds(7))
                _ = try await other.release(held.key)
                try await waiter
            }
        }
    }

    @Test("the rows of a burst go soon after it, also if sweeps are slow", .row("P5"))
    func slowSweeps() async throws {
        let server = try await PostgresServer()
        let burst = """
            INSERT INTO holdfast.lock_resources (name, sweep_at) SELECT generate_series(1, 10000), now();
            CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.03); RETURN NULL; END';
            CREATE TRIGGER slow AFTER DELETE ON holdfast.lock_resources EXECUTE FUNCTION public.slow()
            """
        try await server.execute(PostgresLockStore.installationSQL() + burst, as: PostgresServer.role)
        try await withLockService(store: PostgresLockStore(url: server.url())) { _ in
            try await eventually(within: .seconds(30)) {
                try await server.execute("SELECT count(*) FROM holdfast.lock_resources") == ["0"]
            }
        }
    }

    @Test("a full disk refuses new locks and keeps those that are held", .row("P5"), .enabled(if: geteuid() == 0))
    func fullDisk() async throws {
        let server = try await PostgresServer()
        let disk = "\(server.process.directory)/disk"
        try await ChildProcess.shell("mkdir \(disk) && mount -t tmpfs -o size=2m,uid=65534,mode=700 none \(disk)")
        do {
            try await server.execute("CREATE TABLESPACE small OWNER app LOCATION '\(disk)'")
            try await server.execute(
                "SET default_tablespace = small; " + PostgresLockStore.installationSQL(),
                as: PostgresServer.role
            )
            let store = try PostgresLockStore(url: server.url())
            let held = Make.request("x", lease: .seconds(600))
            _ = try await store.acquire(held)
            try await ChildProcess.shell("cat /dev/zero >\(disk)/filling || true")
            let error = await #expect(throws: LockError.self) {
                for number in 0..<10_000 {
                    _ = try await store.acquire(Make.request("\(number)", lease: .seconds(600)))
                }
            }
            #expect(error?.message.contains("No space left") == true)
            #expect((try? await store.acquire(Make.request("x", contention: .fail)))?.token == nil)
            try await ChildProcess.shell("rm \(disk)/filling")
            #expect(try await store.release(held.key) == .released)
        } catch {
            Issue.record(error)
        }
        try await ChildProcess.shell("umount -l \(disk)")
    }

    @Test("TLS checks the certificate of the server as libpq does", .row("P5"))
    func tls() async throws {
        let certificates = try await TestCertificates()
        let server = try await PostgresServer()
        let (data, files) = ("\(server.process.directory)/data", ["server.crt", "server.key"].map(certificates.path))
        try await ChildProcess.shell(
            "cp \(files[0]) \(files[1]) \(data); chown --reference=\(data) \(data)/server.*; chmod 600 \(data)/server.key"
        )
        try await server.set("ssl", to: "on")
        let url = server.url() + "&sslmode=verify-full&sslrootcert="
        let store = try PostgresLockStore(url: url + certificates.path("ca.crt"))
        let requests = try (0..<1000).map { Make.request(try Resource(String(repeating: "x", count: 500) + "\($0)")) }
        for request in requests { _ = try await store.acquire(request) }
        #expect(try await store.survey(.all, after: nil).resources.count == 1000)
        #expect(try await store.renew(requests.map { Renewal(key: $0.key, lease: $0.lease) }).count == 1000)
        let error = await #expect(throws: LockError.self) {
            try await PostgresLockStore(url: url + certificates.path("other-ca.crt")).run()
        }
        #expect(error?.code == .storeRefused && error?.message.contains("certificate") == true)
    }

    @Test("a release reaches a waiter on other connections", .row("P6"), arguments: PostgresRoute.allCases)
    func handOver(_ route: PostgresRoute) async throws {
        let server = try await PostgresServer()
        let pooler = route == .pooled ? try await server.pooler() : nil
        let url = server.url(through: pooler.map { [$0.port] })
        let other = try PostgresLockStore(url: url)
        try await withLockService(store: PostgresLockStore(url: url)) { locks in
            _ = try await measure(
                "from the call of release, \(route)",
                within: .milliseconds(route == .pooled ? 40 : 5)
            ) {
                var times: [Duration] = []
                for _ in 0..<101 {
                    let held = Make.request("x")
                    _ = try await other.acquire(held)
                    async let end = locks.withLock("x") { _ in self.clock.now }
                    try await eventually { try await other.status(of: "x").waiters.count == 1 }
                    let start = self.clock.now
                    _ = try await other.release(held.key)
                    times.append(start.duration(to: try await end))
                }
                return times
            }
        }
        withExtendedLifetime(pooler) {}
    }

    @Test("a silent first host is passed over", .row("P4"), arguments: ["", "&connect_timeout=5"])
    func silentHost(setting: String) async throws {
        let server = try await PostgresServer()
        let silent = try FaultProxy(to: server.port, isFramed: false)
        silent.hold()
        let store = try PostgresLockStore(
            url: server.url(through: [silent.port, server.port], timeout: "1s") + setting
        )
        #expect(try await store.acquire(Make.request("x")).token != nil)
        withExtendedLifetime(silent) {}
    }
}
