// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresClient
import HoldfastTestSupport
import PostgresTestSupport
import Testing

@Suite("The fenced transaction of a dead holder", .timeLimit(.minutes(15)))
struct AbandonedFenceTests {
    enum Death: CaseIterable {
        case idle, inStatement, forced, releasedLongAgo, pooled, underOtherRole, withSignalRight
    }

    enum Life: CaseIterable {
        case idle, released, working, committing, holdingAnother, withoutKey, ofOtherRole, ofSuperuser
    }

    private let schema = SharedServers.uniqueName()
    private let role = "fencer\(UInt32.random(in: 0 ... .max))"
    private let server: PostgresServer
    private let store: PostgresLockStore

    init() async throws {
        self.server = try await SharedServers.postgres.value
        self.store = try PostgresLockStore(url: await PostgresRoute.direct.url(schema: self.schema))
        try await self.server.addRole(self.role)
        try await self.server.execute(PostgresLockStore.installationSQL(schema: self.schema), as: PostgresServer.role)
        try await self.server.execute(
            #"GRANT USAGE ON SCHEMA "\#(self.schema)" TO \#(self.role); "#
                + #"GRANT ALL ON ALL TABLES IN SCHEMA "\#(self.schema)" TO \#(self.role)"#
        )
    }

    /// Takes a lock, and checks it in the open transaction of a session.
    private func fence(_ name: Resource, mode: LockMode = .exclusive, on session: LibpqSession) async throws -> GrantKey
    {
        let request = Make.request(name, mode: mode, lease: .seconds(900))
        let token = try #require(try await self.store.acquire(request).token)
        _ = try await session.send(#"SELECT "\#(self.schema)".check('\#(name.name)', \#(token))"#)
        return request.key
    }

    private func transaction(as role: String = PostgresServer.role, pooled: Bool = false) async throws -> LibpqSession {
        let url = pooled ? try await PostgresRoute.pooled.url() : self.server.url(as: role)
        let session = try await LibpqSession(PostgresURL(url))
        _ = try await session.send("BEGIN")
        return session
    }

    private func expire(_ key: GrantKey) async throws {
        _ = try await self.store.renew([Renewal(key: key, lease: .milliseconds(1))])
    }

    @Test(arguments: Death.allCases)
    func `a request ends it, and gets the lock`(_ death: Death) async throws {
        var url = try await (death == .pooled ? PostgresRoute.pooled : .direct).url(schema: self.schema)
        if death == .withSignalRight {
            try await self.server.execute("GRANT pg_signal_backend TO \(self.role)")
            url = self.server.url(as: self.role) + "&schema=\(self.schema)"
        }
        if death == .underOtherRole {
            try await self.server.execute("GRANT app TO \(self.role); ALTER ROLE \(self.role) SET role = app")
            url = self.server.url(as: self.role) + "&schema=\(self.schema)"
        }
        let login = death == .underOtherRole ? self.role : PostgresServer.role
        let dead = try await self.transaction(as: login, pooled: death == .pooled)
        defer { dead.close() }
        let key = try await self.fence("x", on: dead)
        async let statement = try? dead.send(death == .inStatement ? "SELECT pg_sleep(900)" : "SELECT 1")
        switch death {
        case .forced: _ = try await self.store.forceRelease("x")
        case .releasedLongAgo:
            _ = try await self.store.release(key)
            try await self.server.execute(#"UPDATE "\#(self.schema)".lock_ended SET sweep_at = now()"#)
        default: try await self.expire(key)
        }
        let next = try PostgresLockStore(url: url)
        try await eventually {
            try await Task.sleep(for: .milliseconds(200))
            return try await next.acquire(Make.request("x", contention: .fail)).token != nil
        }
        _ = await statement
        await #expect(throws: PostgresFailure.self) { try await dead.send("COMMIT") }
    }

    @Test func `an upgrade ends that of a reader`() async throws {
        let dead = try await self.transaction()
        defer { dead.close() }
        try await self.expire(try await self.fence("x", mode: .shared, on: dead))
        let updater = Make.request("x", mode: .update, lease: .seconds(900))
        _ = try await self.store.acquire(updater)
        try await eventually {
            try await Task.sleep(for: .milliseconds(200))
            let reply = try await self.store.convert(Conversion(updater.key, to: .exclusive))
            return if case .converted = reply { true } else { false }
        }
    }

    /// A dead reader begins later, so its end shows that the other transaction was judged.
    @Test(arguments: Life.allCases)
    func `another transaction commits`(_ life: Life) async throws {
        let logins: [Life: String] = [.ofOtherRole: self.role, .ofSuperuser: "postgres"]
        let live = try await self.transaction(as: logins[life] ?? PostgresServer.role)
        let gate = try await self.server.session()
        defer { for session in [live, gate] { session.close() } }
        for number in 0..<(life == .withoutKey ? 16 : life == .holdingAnother ? 1 : 0) {
            let other = try await self.fence(Resource("\(number)"), on: live)
            if life == .withoutKey { try await self.expire(other) }
        }
        let key = try await self.fence("x", mode: .shared, on: live)
        switch life {
        case .idle: break
        case .released: _ = try await self.store.release(key)
        default: try await self.expire(key)
        }
        if life == .committing { try await self.delayCommit(of: live, untilEndOf: gate) }
        async let statement = live.send(life == .committing ? "COMMIT" : "SELECT 1")
        if life != .committing { _ = try await statement }

        let dead = try await self.transaction()
        defer { dead.close() }
        try await self.expire(try await self.fence("x", mode: .shared, on: dead))
        try await eventually {
            if life == .working { _ = try await live.send("SELECT 1") }
            // The minute after a release must not run out on a slow machine.
            _ = try await gate.send(#"UPDATE "\#(self.schema)".lock_ended SET sweep_at = now() + '1 hour'"#)
            try await Task.sleep(for: .milliseconds(200))
            #expect(try await self.store.acquire(Make.request("x", contention: .fail)).isBusy)
            return dead.isClosed
        }
        gate.close()
        _ = try await statement
        _ = try await live.send("COMMIT")
    }

    /// Makes the commit of a transaction wait until a session has ended.
    private func delayCommit(of session: LibpqSession, untilEndOf gate: LibpqSession) async throws {
        let lock = "pg_advisory_lock(hashtext('\(self.role)'))"
        _ = try await gate.send("SELECT \(lock)")
        _ = try await session.send(
            """
            CREATE TEMPORARY TABLE slow ();
            CREATE FUNCTION pg_temp.wait() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM \(lock); RETURN NULL; END $$;
            CREATE CONSTRAINT TRIGGER wait AFTER INSERT ON slow INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION pg_temp.wait();
            INSERT INTO slow DEFAULT VALUES
            """
        )
    }
}
