// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastPostgresCache
import HoldfastPostgresClient
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing

@Suite("The change feed of PostgreSQL", .timeLimit(.minutes(15)))
struct ChangeFeedTests {
    private let schema = "s\(UInt64.random(in: 0 ... .max))"
    private let server: PostgresServer

    init() async throws {
        self.server = try await SharedServers.postgres.value
        try await self.execute(
            """
            CREATE SCHEMA \(self.schema);
            CREATE TABLE product (id integer PRIMARY KEY, price integer);
            INSERT INTO product SELECT generate_series(1, 100), 1;
            CREATE TABLE "Odd ' name" (id uuid PRIMARY KEY);
            CREATE TABLE pair (a integer, b integer, PRIMARY KEY (a, b));
            CREATE TABLE log (day text PRIMARY KEY) PARTITION BY LIST (day);
            CREATE TABLE log_a PARTITION OF log FOR VALUES IN (E'a\\n');
            """
        )
    }

    private func execute(_ statements: String, as role: String = PostgresServer.role) async throws {
        try await self.server.execute("SET search_path = \(self.schema); \(statements)", as: role)
    }

    private func feed(
        _ route: PostgresRoute = .direct,
        watching names: [String] = ["product", #""Odd ' name""#, "pair", "log"]
    ) async throws -> PostgresChangeFeed {
        let tables = names.map { "\(self.schema).\($0)" }
        return PostgresChangeFeed(try PostgresPool(url: await route.url(schema: self.schema)), watching: tables)
    }

    /// Returns a feed that has only the messages of triggers, because it does not check the tables for `ALTER TABLE`.
    private func feedOfTriggers(_ route: PostgresRoute = .direct) async throws -> PostgresChangeFeed {
        _ = try await self.feed().changes()
        return try await self.feed(route, watching: [])
    }

    @Test(arguments: PostgresRoute.allCases)
    func `each kind of statement is reported with its rows, or with its table`(_ route: PostgresRoute) async throws {
        let uuid = "0a0a0a0a-0000-0000-0000-00000000000b"
        let cases: [(String, TableChanges)] = [
            ("INSERT INTO product VALUES (101, 1)", TableChanges(table: "product", rows: ["101"])),
            ("UPDATE product SET id = 102 WHERE id = 101", TableChanges(table: "product", rows: ["101", "102"])),
            ("DELETE FROM log; DELETE FROM product WHERE id > 101", TableChanges(table: "product", rows: ["102"])),
            (
                "UPDATE product SET price = 2 WHERE id <= 64",
                TableChanges(table: "product", rows: Set((1...64).map { "\($0)" }))
            ),
            ("UPDATE product SET price = 3 WHERE id <= 65", TableChanges(table: "product")),
            (
                "ALTER TABLE product RENAME id TO key; DELETE FROM product WHERE key = 1",
                TableChanges(table: "product", rows: ["1"])
            ),
            ("TRUNCATE product", TableChanges(table: "product")),
            (
                #"INSERT INTO "Odd ' name" VALUES ('\#(uuid)')"#,
                TableChanges(table: "Odd ' name", rows: [uuid, uuid.uppercased()])
            ),
            ("INSERT INTO pair VALUES (1, 2)", TableChanges(table: "pair")),
            ("INSERT INTO log_a VALUES (E'a\\n')", TableChanges(table: "log", rows: ["a\n"])),
        ]
        var changes = try await self.feedOfTriggers(route).changes().makeAsyncIterator()
        for (statement, expected) in cases {
            try await self.execute(statement)
            #expect(try await changes.next() == expected, "\(statement)")
        }
    }

    @Test(arguments: [("RENAME id TO \"New id\"", true), ("DROP id", false)])
    func `a writer whose snapshot is older than a change of the key does not fail`(change: String, hasKey: Bool)
        async throws
    {
        var changes = try await self.feedOfTriggers().changes().makeAsyncIterator()
        let writer = try await self.server.session(as: PostgresServer.role)
        defer { writer.close() }
        _ = try await writer.send("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        try await self.execute("ALTER TABLE product \(change)")
        _ = try await writer.send("INSERT INTO \(self.schema).product VALUES (200); COMMIT")
        #expect(
            try await changes.next()
                == (hasKey ? TableChanges(table: "product", rows: ["200"]) : TableChanges(table: "product"))
        )
    }

    @Test func `a commit after a later transaction is reported, and a rollback is not`() async throws {
        var changes = try await self.feed().changes().makeAsyncIterator()
        let slow = try await self.server.session()
        defer { slow.close() }
        _ = try await slow.send("BEGIN ISOLATION LEVEL SERIALIZABLE; DELETE FROM \(self.schema).product WHERE id = 1")
        try await self.execute(
            "BEGIN; SAVEPOINT s; DELETE FROM product WHERE id = 2; ROLLBACK TO s; DELETE FROM product WHERE id = 3; COMMIT"
        )
        #expect(try await changes.next() == TableChanges(table: "product", rows: ["3"]))
        _ = try await slow.send("COMMIT")
        #expect(try await changes.next() == TableChanges(table: "product", rows: ["1"]))
    }

    @Test func `a write of a role without rights to our tables invalidates an entry`() async throws {
        let role = "orm\(UInt32.random(in: 0 ... .max))"
        try await self.server.addRole(role)
        try await self.execute("GRANT USAGE ON SCHEMA \(self.schema) TO \(role); GRANT ALL ON product TO \(role)")
        let service = try CacheService()
        let cache = try service.cache("prices", of: Int.self, keyedBy: Int.self)
        let feed = try await self.feed()
        _ = try await feed.changes()
        let running = Task { await ChangeFeedInvalidator(feed, invalidating: [cache]).run() }
        defer { running.cancel() }
        try await withCacheService(service) { _ in
            // The first round may end by the invalidation with which a feed begins.
            for _ in 0..<2 {
                _ = try await cache.value(for: 1) { context in
                    context.tags.formUnion(TableTags().row(1, of: "product"))
                    return 1
                }
                try await self.execute("UPDATE product SET price = price + 1 WHERE id = 1", as: role)
                try await eventually { cache.cached(1) == nil }
            }
        }
    }

    @Test func `messages do not pile up while nobody reads, and end with unwatch_table`() async throws {
        var changes = try await self.feed().changes().makeAsyncIterator()
        // Room for one page instead of 8 MB.
        try await self.execute("SELECT setval('cache_change_limit', 8192)")
        try await self.execute(Self.updates(count: 500))
        #expect(try await self.server.execute("SELECT pg_relation_size('\(self.schema).cache_messages')") == ["16384"])
        while try await changes.next() != .unknown { try Task.checkCancellation() }
        try await self.execute("DELETE FROM product WHERE id = 2")
        #expect(try await changes.next() == TableChanges(table: "product", rows: ["2"]))
        try await self.execute("SELECT unwatch_table('product'); TRUNCATE cache_messages; DELETE FROM product")
        #expect(try await self.server.execute("SELECT count(*) FROM \(self.schema).cache_messages") == ["0"])
    }

    private static func updates(count: Int) -> String {
        "DO $$ BEGIN FOR i IN 1..\(count) LOOP UPDATE product SET price = i WHERE id = 1 + i % 3; END LOOP; END $$"
    }

    @Test(arguments: ["READ COMMITTED", "SERIALIZABLE"])
    func `a dropped change is reported after its commit too`(level: String) async throws {
        var changes = try await self.feed().changes().makeAsyncIterator()
        try await self.execute("SELECT setval('cache_change_limit', 1)")
        let open = try await self.server.session()
        defer { open.close() }
        _ = try await open.send(
            "BEGIN ISOLATION LEVEL \(level); SAVEPOINT s; DELETE FROM \(self.schema).product WHERE id = 1; RELEASE s"
        )
        #expect(try await changes.next() == .unknown)
        try await self.execute("DELETE FROM product WHERE id = 2")
        #expect(try await changes.next() == TableChanges(table: "product", rows: ["2"]))
        _ = try await open.send("COMMIT")
        #expect(try await changes.next() == .unknown)
    }

    @Test(arguments: [3, 2001])
    func `an import that began before the first reader is reported, also after sweeps`(statements: Int) async throws {
        try await self.execute(PostgresCacheTier.installationSQL(schema: self.schema) + "SELECT watch_table('product')")
        let open = try await self.server.session()
        defer { open.close() }
        _ = try await open.send("BEGIN; SET search_path = \(self.schema); \(Self.updates(count: statements))")
        var changes = try await self.feed().changes().makeAsyncIterator()
        for _ in 0..<3 {
            try await self.execute("UPDATE cache_topics SET swept_at = now() - interval '1 day'; TRUNCATE pair")
            #expect(try await changes.next() == TableChanges(table: "pair"))
        }
        #expect(try await self.server.execute("SELECT count(*) FROM \(self.schema).cache_messages") == ["1"])
        _ = try await open.send("COMMIT")
        #expect(
            try await changes.next() == TableChanges(table: "product", rows: statements == 3 ? ["1", "2", "3"] : nil)
        )
    }

    @Test func `a trigger inserts one row, reads none, and leaves lastval alone`() async throws {
        _ = try await self.feed().changes()
        let work = try await self.server.execute(
            """
            SET search_path = \(self.schema); CREATE SEQUENCE own START 7; SELECT nextval('own'); \(Self.updates(count: 10));
            SELECT setval('cache_change_limit', 1); DELETE FROM product;
            SELECT concat_ws(' ', sum(n_tup_ins), sum(n_tup_upd + n_tup_del + seq_scan + idx_scan), lastval())
            FROM pg_stat_xact_user_tables WHERE relname LIKE 'cache%'
            """
        )
        #expect(work == ["10 0 7"])
    }

    /// A transaction that has sent a notification cannot be prepared.
    @Test func `a prepared transaction is reported at its commit, also after a crash`() async throws {
        let server = try await PostgresServer(settings: ["fsync=off", "max_prepared_transactions=1"])
        let table = "CREATE TABLE t (id integer PRIMARY KEY); SELECT holdfast.watch_table('t')"
        try await server.execute(PostgresCacheTier.installationSQL() + table, as: PostgresServer.role)
        try await server.execute("BEGIN; INSERT INTO t VALUES (1); PREPARE TRANSACTION 'p'")
        server.process.kill()
        try await server.process.start()
        var changes = try await PostgresChangeFeed(PostgresPool(url: server.url())).changes().makeAsyncIterator()
        try await server.execute("COMMIT PREPARED 'p'")
        #expect(try await changes.next() == .unknown)
    }

    @Test func `triggers that another session is adding are not added again`() async throws {
        try await self.execute(PostgresCacheTier.installationSQL(schema: self.schema))
        let watch = "SELECT \(self.schema).watch_table('\(self.schema).product')"
        let first = try await self.server.session()
        defer { first.close() }
        let pid = try await first.send("BEGIN; \(watch); SELECT pg_backend_pid()")[0]
        async let second = self.server.execute(watch)
        try await self.server.waitUntilSession(pid, blocks: "watch_table")
        try await self.execute("SELECT cache_watch_v1('product')")
        var changes = try await self.feed().changes().makeAsyncIterator()
        _ = try await first.send("COMMIT")
        #expect(try await second == ["f"])
        #expect(try await changes.next() == TableChanges(table: "product"))
    }

    @Test func `the session of a writer follows changes of the key`() async throws {
        var changes = try await self.feedOfTriggers().changes().makeAsyncIterator()
        let writer = try await self.server.session()
        defer { writer.close() }
        let steps = [
            ("ADD key integer", "1"), ("ALTER id TYPE text USING 'p' || id", "p1"),
            ("DROP id, ADD PRIMARY KEY (price)", "7"),
        ]
        try await self.execute("DELETE FROM product WHERE id > 1")
        _ = try await changes.next()
        for (step, row) in steps {
            try await self.execute("ALTER TABLE product \(step)")
            _ = try await writer.send("UPDATE \(self.schema).product SET price = 7")
            #expect(try await changes.next() == TableChanges(table: "product", rows: [row]))
        }
    }

    @Test func `an open transaction makes the feed give up on a table before it keeps other writers out`() async throws
    {
        let open = try await self.server.session()
        defer { open.close() }
        _ = try await open.send("BEGIN; DELETE FROM \(self.schema).product WHERE id = 1")
        let error = await #expect(throws: CacheError.self) { for try await _ in try await self.feed().changes() {} }
        #expect((error?.underlying as? PostgresFailure)?.state == "55P03")
    }

    @Test func `a table that is created anew is reported, and watched again`() async throws {
        var changes = try await self.feed().changes().makeAsyncIterator()
        try await self.execute("DROP TABLE product; CREATE TABLE product (id integer PRIMARY KEY)")
        #expect(try await changes.next() == TableChanges(table: "product"))
        try await self.execute("INSERT INTO product VALUES (1)")
        #expect(try await changes.next() == TableChanges(table: "product", rows: ["1"]))
    }

    @Test func `the rows of many statements between two reads stay apart`() async throws {
        var changes = try await self.feed().changes().makeAsyncIterator()
        try await self.execute((1...100).map { "DELETE FROM product WHERE id = \($0);" }.joined())
        #expect(try await changes.next()?.tables == ["product": .ids(Set((1...100).map { "\($0)" }))])
    }

    @Test func `thousands of statements on one table leave the rows of another one apart`() async throws {
        var changes = try await self.feed().changes().makeAsyncIterator()
        let burst =
            "DO $$ BEGIN FOR i IN 1..1100 LOOP INSERT INTO log VALUES (E'a\\n'); DELETE FROM log; END LOOP; END $$"
        try await self.execute("DELETE FROM product WHERE id = 1; DELETE FROM log; \(burst)")
        #expect(try await changes.next()?.tables == ["product": .ids(["1"]), "log": .unknown])
    }

    @Test func `a table that is watched as a whole needs no temporary file, whatever a feed names`() async throws {
        _ = try await self.feed().changes()
        try await self.execute("INSERT INTO product SELECT generate_series(101, 5000), 1")
        let update = "SET work_mem = 64; SET temp_file_limit = 0; UPDATE product SET price = 2"
        await #expect(throws: (any Error).self) { try await self.execute(update, as: "postgres") }
        try await self.execute("SELECT watch_whole_table('product'), watch_whole_table('log_a')")
        try await self.execute("CREATE TABLE log_b PARTITION OF log FOR VALUES IN ('b')")
        var changes = try await self.feed().changes().makeAsyncIterator()
        try await self.execute(update, as: "postgres")
        #expect(try await changes.next() == TableChanges(table: "product"))
        try await self.execute("INSERT INTO log_b VALUES ('b')")
        #expect(try await changes.next() == TableChanges(table: "log"))
    }

    @Test func `partitions get their triggers in steps, each partition all of them`() async throws {
        try await self.execute(PostgresCacheTier.installationSQL(schema: self.schema))
        let step = "SELECT \(self.schema).cache_add_triggers_v3('\(self.schema).log', interval '0')"
        let count = "SELECT count(*) FROM pg_trigger WHERE starts_with(tgname, '\(self.schema)')"
        for (isComplete, triggers) in [("f", "7"), ("t", "14")] {
            #expect(try await self.server.execute(step) == [isComplete])
            #expect(try await self.server.execute(count) == [triggers])
        }
    }

    @Test func `a partition is watched with its root`() async throws {
        var changes = try await self.feed(watching: ["log_a"]).changes().makeAsyncIterator()
        try await self.execute("INSERT INTO log VALUES (E'a\\n')")
        #expect(try await changes.next()?.tables == ["log": .ids(["a\n"]), "log_a": .ids(["a\n"])])
    }

    @Test func `messages from the dump of another server are not reported again and again`() async throws {
        var changes = try await self.feed().changes().makeAsyncIterator()
        try await self.execute(
            "INSERT INTO cache_messages (xid, topic, payload) VALUES ('9000000000', 'changes', 'pair')"
        )
        #expect(try await changes.next() == .unknown)
        try await self.execute("DELETE FROM product WHERE id = 1")
        #expect(try await changes.next() == TableChanges(table: "product", rows: ["1"]))
    }

    @Test func `a key that is not UTF-8 does not make its writer fail`() async throws {
        try await self.server.execute("CREATE DATABASE \(self.schema) TEMPLATE template0 ENCODING 'SQL_ASCII'")
        let statements =
            #"CREATE TABLE t (k text PRIMARY KEY); SELECT holdfast.watch_table('t'); "#
            + #"INSERT INTO t VALUES (convert_from('\xe9', 'SQL_ASCII')); SELECT payload::text FROM holdfast.cache_messages"#
        try await self.server.execute(PostgresCacheTier.installationSQL(), in: self.schema)
        #expect(try await self.server.execute(statements, in: self.schema) == [#"\x74"#, #"\x7400e9"#])
    }

    @Test(arguments: ["nothing", "cheap"])
    func `a missing table or a view is named, and the other tables are followed`(name: String) async throws {
        try await self.execute("CREATE VIEW cheap AS TABLE product")
        let feed = try await self.feed(watching: [name, "product"])
        // A busy machine can need the whole time of a subscription for the statement.
        try await eventually {
            var changes = try await feed.changes().makeAsyncIterator()
            try await self.execute("UPDATE product SET price = 2 WHERE id = 1")
            return (try? await changes.next()) == TableChanges(table: "product", rows: ["1"])
        }
        let error = await #expect(throws: CacheError.self) { for try await _ in try await feed.changes() {} }
        #expect(error?.message.contains(name) == true)
    }

    @Test func `a table that cannot be watched invalidates no other one at the next subscription`() async throws {
        let feed = try await self.feed(watching: ["absent", "product"])
        // A busy machine can need the whole time of a subscription for a read.
        try await eventually {
            guard let position = try? await feed.openLog().read(after: nil).position else { return false }
            return (try? await feed.openLog().read(after: position).changes) == TableChanges(table: "absent")
        }
    }

    @Test func `a dropped partition is reported, also while another one is locked`() async throws {
        try await self.execute("CREATE TABLE log_b PARTITION OF log FOR VALUES IN ('b')")
        var changes = try await self.feed().changes().makeAsyncIterator()
        try await self.execute("DROP TABLE log_b")
        let open = try await self.server.session()
        defer { open.close() }
        _ = try await open.send("BEGIN; LOCK \(self.schema).log_a")
        #expect(try await changes.next() == TableChanges(table: "log"))
    }

    @Test(arguments: [("product", "book"), ("book", "product")])
    func `a write through inheritance is reported`(watched: String, written: String) async throws {
        try await self.execute("CREATE TABLE book () INHERITS (product); INSERT INTO book VALUES (200, 1)")
        var changes = try await self.feed(watching: [watched]).changes().makeAsyncIterator()
        try await self.execute("UPDATE \(written) SET price = 2 WHERE id = 200")
        #expect(try await changes.next()?.tables[watched] == .unknown)
    }

    @Test func `a watched table can be written after a failover`() async throws {
        let old = try await PostgresServer(settings: ["fsync=off"])
        let new = try await PostgresServer(settings: ["fsync=off"], following: old)
        let table = "CREATE TABLE t (id integer PRIMARY KEY); SELECT holdfast.watch_table('t')"
        try await old.execute(PostgresCacheTier.installationSQL() + table, as: PostgresServer.role)
        try await eventually { (try? await new.execute("TABLE t")) == [] }
        old.process.kill()
        try await new.promote()
        var changes = try await PostgresChangeFeed(PostgresPool(url: new.url())).changes().makeAsyncIterator()
        try await new.execute("INSERT INTO t VALUES (1)")
        #expect(try await changes.next() == TableChanges(table: "t", rows: ["1"]))
    }

    @Test func `a foreign child does not make writers fail`() async throws {
        _ = try await self.feed().changes()
        try await self.execute(
            """
            CREATE EXTENSION postgres_fdw;
            CREATE SERVER archive FOREIGN DATA WRAPPER postgres_fdw
                OPTIONS (host '127.0.0.1', port '\(self.server.port)', dbname 'shop');
            CREATE USER MAPPING FOR PUBLIC SERVER archive OPTIONS (user 'app', password 'app-secret');
            CREATE TABLE sold AS SELECT 200 AS id, 1 AS price;
            CREATE FOREIGN TABLE remote () INHERITS (product) SERVER archive OPTIONS (table_name 'sold');
            GRANT ALL ON sold, remote TO app;
            """,
            as: "postgres"
        )
        var changes = try await self.feed().changes().makeAsyncIterator()
        try await self.execute("UPDATE product SET price = 2 WHERE id = 200")
        #expect(try await changes.next()?.tables["product"] == .unknown)
    }
}
