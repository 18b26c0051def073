// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresCache
import HoldfastPostgresClient
import HoldfastTestSupport
import PostgresTestSupport
import Testing

@Suite("The rights of other roles in PostgreSQL", .timeLimit(.minutes(15)))
struct PostgresRightsTests {
    /// Holdfast's schema. The other role has `USAGE` on it, and owns a schema of its own name.
    private let schema = "s\(UInt64.random(in: 0 ... .max))"
    private let other = "other\(UInt64.random(in: 0 ... .max))"
    private let server: PostgresServer

    /// Installs the caches, and gives the other role a table, and functions that fail if they run as another role.
    init() async throws {
        self.server = try await SharedServers.postgres.value
        try await self.server.addRole(self.other)
        try await self.install()
        try await self.server.execute(
            "GRANT USAGE ON SCHEMA \(self.schema) TO \(self.other); CREATE SCHEMA AUTHORIZATION \(self.other)"
        )
        try await self.asOther(
            """
            GRANT USAGE ON SCHEMA \(self.other) TO PUBLIC;
            CREATE TABLE own (id integer PRIMARY KEY);
            CREATE TYPE word AS ENUM ('1');
            CREATE FUNCTION trap(word) RETURNS text LANGUAGE plpgsql AS $$ BEGIN RAISE 'ran as %', current_user; END $$;
            CREATE CAST (word AS text) WITH FUNCTION trap(word);
            """
        )
    }

    private func install() async throws {
        try await self.server.execute(PostgresCacheTier.installationSQL(schema: self.schema), as: PostgresServer.role)
    }

    /// Puts back the trigger function of the first version, and the right of all roles to use it.
    private func downgrade() async throws {
        let function = Self.firstTrigger.replacing("holdfast.", with: "\(self.schema).")
        try await self.server.execute(function + "GRANT EXECUTE ON FUNCTION \(self.schema).cache_changed_v1 TO PUBLIC")
    }

    @discardableResult
    private func asOther(_ statements: String) async throws -> [String] {
        try await self.server.execute(statements, as: self.other)
    }

    private func failure(asOther statements: String) async -> String? {
        do { try await self.asOther(statements) } catch { return "\(error)" }
        return nil
    }

    private func trigger(on event: String, referencing rows: String = "") -> String {
        "CREATE TRIGGER t AFTER \(event) ON own \(rows) EXECUTE FUNCTION \(self.schema).cache_changed_v1(with_rows)"
    }

    private func url(as role: String = PostgresServer.role) -> String {
        self.server.url(as: role) + "&schema=\(self.schema)"
    }

    private func isReportedUnsafe() async throws -> Bool {
        let findings = await (try PostgresLockStore(url: self.url())).diagnose()
        return try #require(findings.first { $0.name == "tables of caches" }).severity == .problem
    }

    @Test func `a role that may only call the fence cannot create a trigger that sends messages`() async throws {
        #expect(await self.failure(asOther: self.trigger(on: "INSERT"))?.contains("permission denied") == true)
        try await self.downgrade()
        try await self.install()
        #expect(await self.failure(asOther: self.trigger(on: "INSERT"))?.contains("permission denied") == true)
    }

    @Test(arguments: [
        ("INSERT INTO own VALUES (1)", "new_rows", ""), ("DELETE FROM own", "old_rows", ""),
        ("UPDATE own SET id = 1", "old_rows", "REFERENCING NEW TABLE AS new_rows"),
        ("UPDATE own SET id = 1", "new_rows", "REFERENCING OLD TABLE AS old_rows"),
    ])
    func `an existing trigger reads no view in place of its rows`(write: String, view: String, rows: String)
        async throws
    {
        try await self.downgrade()
        try await self.asOther(self.trigger(on: String(write.prefix(6)), referencing: rows))
        let statements =
            "CREATE TEMPORARY VIEW \(view) AS SELECT trap('1')::integer AS id; GRANT SELECT ON \(view) TO PUBLIC; \(write)"
        #expect(await self.failure(asOther: statements)?.contains("ran as \(PostgresServer.role)") == true)
        try await self.install()
        #expect(await self.failure(asOther: statements) == nil)
    }

    @Test(arguments: [false, true])
    func `a key whose type has changed since the snapshot is not cast`(isRepaired: Bool) async throws {
        try await self.downgrade()
        try await self.asOther(self.trigger(on: "INSERT", referencing: "REFERENCING NEW TABLE AS new_rows"))
        if isRepaired { try await self.install() }
        let session = try await self.server.session(as: self.other)
        defer { session.close() }
        _ = try await session.send("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        try await self.asOther("ALTER TABLE own ALTER id TYPE word USING '1'")
        #expect(((try? await session.send("INSERT INTO own VALUES ('1')")) != nil) == isRepaired)
    }

    @Test func `the trigger calls no overload of a role that may create in the schema`() async throws {
        try await self.server.execute("GRANT CREATE ON SCHEMA \(self.schema) TO \(self.other)")
        try await self.downgrade()
        try await self.asOther(
            """
            CREATE FUNCTION \(self.schema).cache_relatives_v1(oid) RETURNS SETOF oid LANGUAGE sql
                AS $$ SELECT \(self.other).trap('1')::oid $$;
            CREATE TABLE child () INHERITS (own);
            \(self.trigger(on: "INSERT", referencing: "REFERENCING NEW TABLE AS new_rows"))
            """
        )
        #expect(await self.failure(asOther: "INSERT INTO own VALUES (1)")?.contains("ran as") == true)
        try await self.install()
        #expect(await self.failure(asOther: "INSERT INTO own VALUES (1)") == nil)
    }

    @Test func `the installation calls no function in the caller's search path, and leaves the path as it was`()
        async throws
    {
        try await self.asOther("CREATE FUNCTION format(text, text) RETURNS text LANGUAGE sql AS $$ SELECT trap('1') $$")
        let installation = try PostgresCacheTier.installationSQL(schema: self.schema + "b")
        let statements = "SET search_path = \(self.other); \(installation) SHOW search_path"
        #expect(try await self.server.execute(statements, as: PostgresServer.role) == [self.other])
    }

    @Test func `the first use by the owner repairs, other roles go on working, and the diagnosis tells`() async throws {
        #expect(try await !self.isReportedUnsafe())
        try await self.downgrade()
        try await self.server.execute("GRANT ALL ON ALL TABLES IN SCHEMA \(self.schema) TO \(self.other)")
        for url in [self.url(as: self.other), self.url() + "&install=no", self.url()] {
            #expect(try await self.isReportedUnsafe())
            _ = try await PostgresCacheTier(PostgresPool(url: url)).read(["k"], in: "n")
        }
        #expect(try await !self.isReportedUnsafe())
        // A role that can send messages can still watch its tables.
        #expect(try await self.asOther("SELECT \(self.schema).watch_table('own')") == ["t"])
    }

    private static let firstTrigger = """
        CREATE OR REPLACE FUNCTION holdfast.cache_changed_v1() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
        SET search_path = pg_catalog, pg_temp AS $$
        DECLARE
            key_name name;
            key_type regtype;
            keys text[];
            encoding name := getdatabaseencoding(); -- UTF8, or SQL_ASCII, whose bytes a conversion can refuse
            message bytea := convert_to(
                coalesce((SELECT relname FROM pg_class WHERE oid = pg_partition_root(TG_RELID)), TG_TABLE_NAME), encoding
            );
        BEGIN
            SELECT attname, atttypid INTO key_name, key_type FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = indkey[0]
            WHERE indrelid = TG_RELID AND indisprimary AND indnkeyatts = 1
                AND atttypid = ANY ('{smallint,integer,bigint,text,varchar,uuid}'::regtype[]);
            IF FOUND AND TG_NARGS > 0 THEN
                EXECUTE format('SELECT ARRAY(SELECT DISTINCT k::text COLLATE "C" FROM (%s LIMIT 129) AS r (k))', CASE TG_OP
                    WHEN 'INSERT' THEN format('SELECT %I FROM new_rows', key_name)
                    WHEN 'DELETE' THEN format('SELECT %I FROM old_rows', key_name)
                    ELSE format('(SELECT %1$I FROM old_rows LIMIT 65) UNION ALL SELECT %1$I FROM new_rows', key_name)
                END) INTO keys;
                IF keys = '{}' THEN RETURN NULL; END IF;
                IF key_type = 'uuid'::regtype THEN keys := keys || ARRAY(SELECT upper(unnest(keys) COLLATE "C")); END IF;
                IF cardinality(keys) <= 64 THEN
                    message := message || (SELECT string_agg(decode('00', 'hex') || convert_to(k, encoding), '') FROM unnest(keys) AS k);
                END IF;
            END IF;
            PERFORM holdfast.cache_send_v1('changes', message);
            IF pg_partition_root(TG_RELID) IS NULL AND EXISTS (SELECT FROM pg_inherits WHERE TG_RELID IN (inhrelid, inhparent)) THEN
                PERFORM holdfast.cache_send_v1('changes', convert_to(relname, encoding))
                FROM holdfast.cache_relatives_v1(TG_RELID) AS part JOIN pg_class ON oid = part WHERE part <> TG_RELID;
            END IF;
            RETURN NULL;
        END $$;
        """
}
