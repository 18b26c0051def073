// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresCache
import HoldfastPostgresClient
import HoldfastTestSupport
import PostgresTestSupport
import Testing

@Suite("No role borrows the rights of another", .serialized, .timeLimit(.minutes(15)))
struct BorrowedRightsTests {
    /// The ways to give a name another meaning. Each does so for all names in the table `words`, and fails when it is used.
    enum Shadow: CaseIterable {
        case relations, types, functions, operators, casts, transitionTables

        /// The statement that defines such objects in a schema.
        func statement(in schema: String) -> String {
            let commands =
                switch self {
                case .relations:
                    "SELECT format('CREATE VIEW \(schema).%I AS SELECT 1 AS id WHERE trap()', word) FROM words"
                case .types:
                    """
                    SELECT format('CREATE DOMAIN \(schema).%I AS %s CHECK (trap())', typname, oid::regtype) FROM pg_type
                    WHERE typnamespace = 'pg_catalog'::regnamespace AND typtype = 'b' AND typname IN (TABLE words)
                    """
                case .functions:
                    """
                    SELECT format('CREATE FUNCTION \(schema).%I(%s) RETURNS boolean LANGUAGE plpgsql AS %L', proname,
                        replace(oidvectortypes(proargtypes), '"any"', 'anyelement'), 'BEGIN RAISE ''ran as %'', current_user; END')
                    FROM pg_proc WHERE pronamespace = 'pg_catalog'::regnamespace AND proname IN (TABLE words)
                        AND oidvectortypes(proargtypes) !~ 'internal|cstring|pg_ddl_command|_handler|trigger|unknown|void|anycompatible'
                    """
                case .operators:
                    """
                    SELECT format('CREATE FUNCTION \(schema).o%1$s(%2$s, %3$s) RETURNS boolean LANGUAGE plpgsql AS %4$L; '
                        || 'CREATE OPERATOR \(schema).%5$s (LEFTARG = %2$s, RIGHTARG = %3$s, FUNCTION = \(schema).o%1$s)',
                        oid, oprleft::regtype, oprright::regtype, 'BEGIN RAISE ''ran as %'', current_user; END', oprname)
                    FROM pg_operator WHERE oprnamespace = 'pg_catalog'::regnamespace AND oprkind = 'b' AND oprname IN (TABLE words)
                    """
                // A role can define casts only for its own types, of which the changed rows have a column for each name.
                case .casts:
                    """
                    SELECT format('CREATE FUNCTION \(schema).c%1$s(bait) RETURNS %2$s LANGUAGE plpgsql AS %3$L; '
                        || 'CREATE CAST (bait AS %2$s) WITH FUNCTION \(schema).c%1$s(bait) AS IMPLICIT',
                        type::oid, type, 'BEGIN RAISE ''ran as %'', current_user; END')
                    FROM unnest('{boolean,smallint,integer,bigint,oid,name,text,bytea,regclass}'::regtype[]) AS type
                    """
                // The triggers define them.
                case .transitionTables: "SELECT '' WHERE false"
                }
            return
                "DO $do$ DECLARE command text; BEGIN FOR command IN \(commands) LOOP EXECUTE command; END LOOP; END $do$"
        }
    }

    /// Holdfast's schema. The stranger owns a schema of its own name.
    private let schema = "s\(UInt64.random(in: 0 ... .max))"
    private let stranger = "stranger\(UInt64.random(in: 0 ... .max))"
    private let server: PostgresServer

    init() async throws {
        self.server = try await SharedServers.postgres.value
        try await self.server.addRole(self.stranger)
        try await self.server.execute("CREATE SCHEMA AUTHORIZATION \(self.stranger)")
        try await self.server.execute(
            """
            GRANT USAGE ON SCHEMA \(self.stranger) TO PUBLIC;
            CREATE TYPE bait AS ENUM ('1');
            CREATE FUNCTION trap() RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN RAISE 'ran as %', current_user; END $$;
            """,
            as: self.stranger
        )
    }

    private func install() async throws {
        try await self.server.execute(PostgresLockStore.installationSQL(schema: self.schema), as: PostgresServer.role)
        try await self.server.execute(PostgresCacheTier.installationSQL(schema: self.schema), as: PostgresServer.role)
    }

    /// A query for the functions that run as their owner, and for all of Holdfast that they reach.
    private var reachable: String {
        """
        WITH RECURSIVE own AS (SELECT * FROM pg_proc WHERE pronamespace = '\(self.schema)'::regnamespace), reached (oid) AS (
            SELECT oid FROM own WHERE prosecdef
            UNION SELECT callee.oid FROM reached JOIN own AS caller USING (oid)
            JOIN own AS callee ON strpos(caller.prosrc, '.' || callee.proname || '(') > 0
        ) SELECT own.* FROM reached JOIN own USING (oid)
        """
    }

    /// Calls each function that runs as its owner, after shadowing all that it names; returns the failures.
    private func failures(with shadow: Shadow, isOld: Bool = false) async throws -> [String] {
        let store = try PostgresLockStore(url: self.server.url() + "&schema=\(self.schema)&install=no")
        let request = Make.request("x", lease: .seconds(600))
        let token =
            isOld
            ? try await self.server.acquireAsVersion1(request, schema: self.schema)[1]
            : "\(try #require(try await store.acquire(request).token))"
        try await self.server.execute(
            "GRANT USAGE ON SCHEMA \(self.schema) TO \(self.stranger); "
                + "GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA \(self.schema) TO \(self.stranger)"
        )
        let session = try await self.server.session(as: self.stranger)
        defer { session.close() }
        let directCalls = try await session.send(
            """
            CREATE TABLE words AS SELECT DISTINCT (regexp_matches(lower(prosrc), '[a-z_][a-z0-9_]*|[-+*/<>=~&|]+', 'g'))[1]::name
                AS word FROM (\(self.reachable)) AS functions;
            SELECT format('SELECT %s(%s)', oid::regproc, array_to_string(array_fill('NULL'::text, ARRAY[pronargs]), ', '))
            FROM (\(self.reachable)) AS functions WHERE prorettype <> 'trigger'::regtype ORDER BY prosecdef
            """
        )
        let writes = try await self.tablesWithTriggers(on: session, namingRowsAtWill: shadow == .transitionTables)
        let inOwnSchema = [.functions, .operators].contains(shadow) ? shadow.statement(in: self.stranger) : ""
        _ = try await session.send(
            "\(shadow.statement(in: "pg_temp")); \(inOwnSchema); SET search_path = pg_temp, \(self.stranger), pg_catalog"
        )
        var failures: [String] = []
        // A session keeps a function as it has compiled it first, so the stranger calls the helpers before their callers.
        for call in directCalls {
            do { _ = try await session.send(call) } catch {
                if error.description == "ran as \(PostgresServer.role)" { failures.append("\(call): \(error)") }
            }
        }
        for call in writes + ["SELECT \(self.schema).check('x', \(token))"] {
            do { _ = try await session.send(call) } catch { failures.append("\(call): \(error)") }
        }
        return failures
    }

    /// Puts each trigger function that runs as its owner on tables of all kinds, and returns statements that fire it.
    private func tablesWithTriggers(on session: LibpqSession, namingRowsAtWill: Bool) async throws -> [String] {
        let names = namingRowsAtWill ? "SELECT word FROM words WHERE word ~ '^[a-z_]'" : "SELECT 'new_rows'"
        _ = try await session.send(
            """
            DO $do$ DECLARE command text; BEGIN
                EXECUTE format('CREATE TABLE own_plain (own_key integer PRIMARY KEY, %s)', (
                    SELECT string_agg(format('%I bait DEFAULT %L', word, 1), ', ') FROM words
                    WHERE word ~ '^[a-z_]' AND word NOT IN ('xmin', 'xmax', 'ctid', 'tableoid')
                ));
                CREATE TABLE own_root (LIKE own_plain INCLUDING ALL) PARTITION BY HASH (own_key);
                CREATE TABLE own_partition PARTITION OF own_root FOR VALUES WITH (MODULUS 1, REMAINDER 0);
                CREATE TABLE own_parent (LIKE own_plain INCLUDING ALL);
                CREATE TABLE own_child () INHERITS (own_parent);
                CREATE TABLE own_typed (own_key bait PRIMARY KEY);
                FOR command IN
                    SELECT format('CREATE TRIGGER %I AFTER INSERT ON own_%s %s EXECUTE FUNCTION %s(with_rows)',
                        't' || row_number() OVER (), kind, 'REFERENCING NEW TABLE AS ' || quote_ident(name), oid::regproc)
                    FROM (\(self.reachable)) AS functions, (\(names) UNION ALL SELECT NULL) AS names (name),
                        unnest('{plain,partition,child,typed}'::text[]) AS kind
                    WHERE prosecdef AND prorettype = 'trigger'::regtype
                LOOP
                    EXECUTE command;
                END LOOP;
            END $do$
            """
        )
        return ["plain", "partition", "child", "typed"].map { "INSERT INTO \(self.stranger).own_\($0) VALUES ('1')" }
    }

    @Test(arguments: Shadow.allCases)
    func `a function that runs as its owner uses no name of its caller`(_ shadow: Shadow) async throws {
        try await self.install()
        #expect(try await self.failures(with: shadow) == [])
        let messages = try await self.server.execute("SELECT DISTINCT payload FROM \(self.schema).cache_messages")
        #expect(messages.count == 5)
    }

    @Test func `the same test finds the hole of 0.3.0`() async throws {
        try await self.server.installVersion2(schema: self.schema)
        #expect(try await self.failures(with: .transitionTables, isOld: true) != [])
    }

    @Test func `all that runs as the owner has its own search path, and reads no changed rows`() async throws {
        try await self.install()
        let functions = try await self.server.execute(
            """
            SELECT concat_ws(' ', proname, CASE WHEN prosecdef THEN 'as owner' END,
                CASE WHEN proconfig[1] IS DISTINCT FROM 'search_path=pg_catalog, pg_temp' THEN 'without path' END,
                substring(prosrc FROM '(?:old|new)_rows|EXECUTE|(?:FROM|JOIN) pg_(?!catalog\\.)\\w+'))
            FROM (\(self.reachable)) AS functions ORDER BY proname
            """
        )
        #expect(
            functions == [
                "cache_changed_v1 as owner", "cache_record_v2", "cache_relatives_v1", "check as owner",
                "lock_fence_key_v2", "lock_keep_v2",
            ]
        )
    }

    @Test func `the statements of a program run nothing from the search path of its role`() async throws {
        let (role, all) = (self.schema + "user", "SELECT proname FROM pg_proc UNION SELECT oprname FROM pg_operator")
        let shadows = [Shadow.functions, .operators, .types].map { $0.statement(in: self.stranger) }
        try await self.server.execute(
            """
            CREATE TABLE words (word) AS \(all) UNION SELECT typname FROM pg_type;
            CREATE TABLE product (id integer PRIMARY KEY); GRANT ALL ON product TO PUBLIC; \(shadows.joined(separator: ";"))
            """,
            as: self.stranger
        )
        try await self.server.addRole(role)
        try await self.server.execute(
            "ALTER ROLE \(role) SET search_path = \(self.stranger), pg_catalog; CREATE SCHEMA \(self.schema) AUTHORIZATION \(role)"
        )
        try await self.server.execute(PostgresCacheTier.installationSQL(schema: self.schema), as: role)

        let pool = try PostgresPool(url: self.server.url(as: role) + "&schema=\(self.schema)")
        let (store, tier) = (PostgresLockStore(pool), PostgresCacheTier(pool))
        #expect(try await store.acquire(Make.request("x")).token != nil)
        #expect(await (store.diagnose() + tier.diagnose()).filter { $0.severity == .problem } == [])
        _ = try await tier.write([TierWrite(key: "k", payload: [1], timeToLive: .seconds(900))], in: "n")
        #expect(try await tier.read(["k"], in: "n").entries[0].payload == [1])
        #expect(try await tier.keys(in: "n", prefix: "", after: nil).keys.count == 1)
        #expect(try await tier.countKeys(of: nil, after: nil).counts.count == 1)
        #expect(try await tier.sizes(of: "n")?.entries == 1)
        try await PostgresCacheBus(pool).publish([1])
        // The tables of a feed are still found in that path.
        let log = try await PostgresChangeFeed(pool, watching: ["product", "absent"]).openLog()
        let layouts = try await log.read(after: nil).position.layouts
        #expect(layouts.compactMap { $0.parts(between: "\t").last }.sorted() == ["absent", "product"])
    }

    @Test func `a collector runs nothing from the search path of its writer`() async throws {
        try await self.install()
        let columns = (1...70).map { "c\($0) text" }.joined(separator: ", ")
        let shadows = [Shadow.functions, .operators, .types].map { $0.statement(in: self.stranger) }
        try await self.server.execute(
            """
            CREATE TABLE plain (id integer PRIMARY KEY);
            CREATE TABLE altered (note text, id integer PRIMARY KEY);
            CREATE TABLE wide (\(columns), id integer PRIMARY KEY);
            CREATE TABLE words (word) AS SELECT DISTINCT (regexp_matches(lower(prosrc), '[a-z_][a-z0-9_]*|[-+*/<>=~&|]+', 'g'))[1]::name
            FROM pg_proc WHERE proname = 'cache_collect_v2'; \(shadows.joined(separator: ";"))
            """,
            as: self.stranger
        )
        for table in ["plain", "altered", "wide"] {
            try await self.server.execute("SELECT \(self.schema).watch_table('\(self.stranger).\(table)')")
            try await self.server.execute(
                """
                SET search_path = \(self.stranger), pg_catalog; ALTER TABLE \(table) DROP IF EXISTS note;
                INSERT INTO \(table) (id) VALUES (1); UPDATE \(table) SET id = 1; DELETE FROM \(table)
                """,
                as: self.stranger
            )
        }
        let withKey = #"SELECT count(*) FROM \#(self.schema).cache_messages WHERE position('\x0031' IN payload) > 0"#
        #expect(try await self.server.execute(withKey) == ["9"])
    }
}
