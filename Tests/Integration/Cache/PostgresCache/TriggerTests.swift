// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastPostgresCache
import HoldfastPostgresClient
import HoldfastTestSupport
import PostgresTestSupport
import Testing

@Suite("Triggers that remember the key of their table", .timeLimit(.minutes(15)))
final class TriggerTests: Sendable {
    private let schema = "s\(UInt64.random(in: 0 ... .max))"
    private let server: PostgresServer
    /// One session for all writes, which keeps its plans.
    private let writer: LibpqSession

    init() async throws {
        self.server = try await SharedServers.postgres.value
        self.writer = try await self.server.session(as: PostgresServer.role)
        try await self.execute(
            PostgresCacheTier.installationSQL(schema: self.schema) + """
                SET search_path = \(self.schema);
                CREATE TABLE item (note text, id integer PRIMARY KEY, code integer);
                INSERT INTO item VALUES ('a', 7, 9);
                SELECT watch_table('item')
                """
        )
    }

    deinit { self.writer.close() }

    @discardableResult
    private func execute(_ statements: String) async throws -> [String] { try await self.writer.send(statements) }

    /// Returns the messages of some statements, with spaces in place of NUL.
    private func messages(of statements: String) async throws -> [String] {
        try await self.execute(
            """
            DELETE FROM cache_messages; \(statements);
            SELECT replace(encode(payload, 'escape'), '\\000', ' ') FROM cache_messages ORDER BY sent_at
            """
        )
    }

    private func pool() throws -> PostgresPool { try PostgresPool(url: self.server.url() + "&schema=\(self.schema)") }

    private func findings() async throws -> [String] {
        try await PostgresCacheTier(self.pool()).diagnose().filter { $0.severity != .ok }.map(\.value)
    }

    /// Whether an update reads the catalog of indexes.
    private func looksUpKey() async throws -> Bool {
        let update = """
            UPDATE item SET code = 9;
            SELECT sum(pg_stat_get_xact_numscans(oid)) FROM unnest('{pg_index, pg_index_indrelid_index}'::regclass[]) AS oid
            """
        let counts = try await self.execute("BEGIN; \(update)") + self.execute(update)
        try await self.execute("COMMIT")
        return counts[0] != counts[1]
    }

    @Test(arguments: [1, 2, 64, 65, 1600])
    func `the key is found in any column`(position: Int) async throws {
        let columns = (1...1600).map { $0 == position ? "\"The key\" text PRIMARY KEY" : "c\($0) json" }
        try await self.execute("CREATE TABLE wide (\(columns.joined(separator: ", "))); SELECT watch_table('wide')")
        let writes =
            #"INSERT INTO wide ("The key") VALUES ('NULL'); UPDATE wide SET "The key" = '{a,"}'; DELETE FROM wide"#
        #expect(try await self.messages(of: writes) == ["wide NULL", #"wide NULL {a,"}"#, #"wide {a,"}"#])
    }

    @Test(arguments: [
        ("ALTER TABLE item DROP note", "item 7"),
        ("ALTER TABLE item DROP note, ADD key text, ADD keys text", "item 7"),
        ("ALTER TABLE item DROP CONSTRAINT item_pkey, ADD PRIMARY KEY (code)", "item 9"),
        ("ALTER TABLE item ALTER id TYPE text USING 'p' || id", "item p7"),
        ("ALTER TABLE item ALTER id TYPE numeric", "item"),
        ("ALTER TABLE item DROP note, DROP id", "item"),
    ])
    func `a change of the table is followed at once, and only the SQL of the owner renews the triggers`(
        change: String,
        message: String
    )
        async throws
    {
        // A change by another test can make the session read the catalog again.
        try await eventually(within: .seconds(60)) { try await !self.looksUpKey() }
        try await self.execute(change)
        #expect(try await self.messages(of: "UPDATE item SET code = 9") == [message])
        let canReplaceTriggers = try await self.execute(
            "SELECT current_setting('server_version_num')::integer >= 140000"
        )
        guard message != "item", canReplaceTriggers == ["t"] else { return }
        #expect(try await self.looksUpKey())
        #expect(try await self.findings().map { $0.contains("slows its writers") } == [true])
        // A program would have to lock the table.
        _ = try await PostgresCacheTier(self.pool()).read(["k"], in: "n")
        _ = try await PostgresChangeFeed(self.pool(), watching: ["\(self.schema).item"]).changes()
        #expect(try await self.findings().count == 1)
        try await eventually {
            try await self.execute(PostgresCacheTier.installationSQL(schema: self.schema))
            return try await !self.looksUpKey()
        }
        #expect(try await self.findings() == [])
        #expect(try await self.messages(of: "UPDATE item SET code = 9") == [message])
    }

    @Test(arguments: [(32, 64), (33, 0)])
    func `up to 32 UUIDs are named in both cases`(rows: Int, keys: Int) async throws {
        try await self.execute("CREATE TABLE u (id uuid PRIMARY KEY); SELECT watch_table('u')")
        let writes =
            "INSERT INTO u SELECT md5(n::text)::uuid FROM generate_series(1, \(rows)) AS n; UPDATE u SET id = id"
        #expect(try await self.messages(of: writes).map { Set($0.split(separator: " ")).count - 1 } == [keys, keys])
    }

    @Test func `disabled triggers are reported, and only the SQL of the owner enables them`() async throws {
        let changes = try await PostgresChangeFeed(self.pool(), watching: ["\(self.schema).item"]).changes()
        try await self.execute("ALTER TABLE item DISABLE TRIGGER USER")
        try #require(try await self.findings().map { $0.contains("are disabled") } == [true])
        let error = await #expect(throws: CacheError.self) { for try await _ in changes {} }
        #expect(error?.message.contains("ENABLE TRIGGER") == true)
        try await self.execute(PostgresCacheTier.installationSQL(schema: self.schema))
        #expect(try await self.messages(of: "DELETE FROM item") == ["item 7"])
    }

    @Test func `triggers that were disabled between two checks invalidate their table`() async throws {
        let layout = try await self.execute("SELECT cache_watch_v1('item')")
        #expect(try await self.execute("SELECT cache_watch_v1('item')") == layout)
        try await self.execute(
            "ALTER TABLE item DISABLE TRIGGER USER; DELETE FROM item; ALTER TABLE item ENABLE TRIGGER USER"
        )
        #expect(try await self.execute("SELECT cache_watch_v1('item')") != layout)
    }

    @Test func `a generated column, or one with a name that the trigger uses, fails no writer`() async throws {
        let isVirtual =
            try await self.execute("SELECT current_setting('server_version_num')::integer >= 180000") == ["t"]
        let generated = "ADD twice integer GENERATED ALWAYS AS (code * 2) \(isVirtual ? "VIRTUAL" : "STORED")"
        let wide = (1...64).map { "ADD c\($0) text, " }.joined() + "ADD hf_column_1 text"
        let writes = "UPDATE item SET code = 1; DELETE FROM item; INSERT INTO item (id) VALUES (7)"
        for change in [generated, wide] {
            try await self.execute("ALTER TABLE item \(change)")
            #expect(try await self.messages(of: writes) == ["item 7", "item 7", "item 7"])
        }
    }

    @Test func `a watched table that has become a partition keeps its name`() async throws {
        try await self.execute(
            """
            CREATE TABLE items (LIKE item INCLUDING ALL) PARTITION BY LIST (id);
            ALTER TABLE items ATTACH PARTITION item DEFAULT;
            SELECT watch_table('item')
            """
        )
        let changes = try await PostgresChangeFeed(self.pool(), watching: ["\(self.schema).item"]).changes()
        try await self.execute("UPDATE items SET code = 1")
        #expect(try await changes.first { _ in true }?.tables == ["items": .ids(["7"]), "item": .ids(["7"])])
    }
}
