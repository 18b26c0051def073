// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import ShopAPI

/// The servers of `make chaos` under the service: PostgreSQL with its tables, and Redis and ZooKeeper if used.
///
/// No fault loses what the store as a whole has logged, or the judge could not tell whose loss it is.
final class Servers {
    /// A fault of some of the shop's tables, which leaves Holdfast's alone.
    enum SourceFault: String, CaseIterable {
        case catalogueHangs = "half of the catalogue hangs"
        case catalogueFails = "half of the catalogue fails"
        case accountsHang = "the accounts hang"
    }

    /// The rows of each table; clients read the first ``readRows`` of them.
    static let rows = 20_000
    static let readRows = 2000
    static let accounts = 24
    /// The further rows that the clients of a rush read; their lists begin after the rows that other programs change.
    static let longTail = rows + 8...2 * rows
    /// A further account, which the usual payers do not use.
    static let lockedAccount = accounts + 1

    let database: Administrator
    /// The way to the store; PostgreSQL is behind proxies only on the day of pressure.
    let network: StoreNetwork
    private let days: Soak.Days
    private let postgres: PostgresDeployment
    /// What stands before PostgreSQL on the orderly day, if that day fails it over.
    let pooler: PausingPooler?
    private let redis: DistantRedis?
    let zookeeper: DistantZooKeeper?

    init(for store: StoreKind, days: Soak.Days) async throws {
        let settings = [
            "shared_preload_libraries=pg_stat_statements", "log_line_prefix=%n ", "log_parameter_max_length=0",
            "pg_stat_statements.max=100000", "max_connections=150",
        ]
        self.postgres = try await PostgresDeployment(isPooled: false, settings: settings)
        self.pooler = store == .postgres && days == .orderly ? try await PausingPooler(before: self.postgres) : nil
        self.redis = store == .postgres ? nil : try await DistantRedis(isRedlock: store == .majority)
        self.zookeeper = store == .zookeeper ? try await DistantZooKeeper() : nil
        let proxied = days == .pressure ? self.postgres.ports : []
        let network = try self.redis?.network ?? StoreNetwork(to: proxied, roundTrip: .zero)
        self.network = StoreNetwork(network, and: self.zookeeper?.network)
        self.days = days
        self.database = Administrator(
            url: Self.url(at: self.postgres.hosts(self.postgres.ports), as: "postgres") + "&timeout=60s"
        )
        try await self.settle()
        try await self.database.run(Self.schema(rows: days == .pressure ? Self.longTail.upperBound : Self.rows))
    }

    /// The shop's tables, and its role as Docs/Operations/Production.md advises; the log has all of its queries.
    private static func schema(rows: Int) -> String {
        let catalogue = Shop.Table.allCases.map { table in
            """
            CREATE TABLE \(table) AS SELECT id, 0::bigint AS version,
                array_fill('\(table)/' || id, ARRAY[\(Shop.linesOfRow)]) AS lines FROM generate_series(1, \(rows)) AS id;
            ALTER TABLE \(table) ADD PRIMARY KEY (id);
            """
        }
        return """
            CREATE EXTENSION pg_stat_statements;
            CREATE ROLE shop LOGIN PASSWORD 'shop-secret';
            ALTER ROLE shop SET statement_timeout = '30s';
            ALTER ROLE shop SET idle_in_transaction_session_timeout = '10s';
            ALTER ROLE shop SET log_statement = 'all';
            SET LOCAL ROLE app;
            CREATE SCHEMA holdfast;
            GRANT USAGE ON SCHEMA holdfast TO shop;
            ALTER DEFAULT PRIVILEGES IN SCHEMA public, holdfast GRANT ALL ON TABLES TO shop;
            \(catalogue.joined())
            CREATE TABLE account (id int PRIMARY KEY, paid int NOT NULL DEFAULT 0);
            INSERT INTO account SELECT generate_series(1, \(Self.lockedAccount));
            CREATE TABLE booking (key text, request bigint, at timestamptz DEFAULT clock_timestamp());
            CREATE TABLE result (job text, time bigint, at timestamptz DEFAULT clock_timestamp());
            CREATE TABLE repeat (job text, time bigint);
            CREATE TABLE heartbeat (token bigint, at timestamptz DEFAULT clock_timestamp());
            CREATE TABLE fence (name text PRIMARY KEY, token bigint);
            CREATE TABLE sale (id serial PRIMARY KEY);
            CREATE TABLE cart (id int PRIMARY KEY);
            CREATE TABLE delivery (at timestamptz DEFAULT clock_timestamp());
            CREATE TABLE lost_connection (has_happened boolean DEFAULT false);
            """
    }

    private static func url(at hosts: String, as role: String) -> String {
        "postgres://\(role):\(role)-secret@\(hosts)/shop?target_session_attrs=primary"
    }

    /// Returns the variables of a process, whose name its connections to PostgreSQL show.
    func environment(of process: String, installs: Bool = true) -> [String] {
        let portsOfShop = self.pooler.map { [$0.server.port] } ?? self.postgres.ports
        let ports = self.hasLocksInDatabase && self.days == .pressure ? self.network.ports : portsOfShop
        let feed =
            "postgres://app:app-secret@\(self.postgres.hosts(ports))/shop?application_name=\(process)"
            + (installs ? "" : "&install=no")
        let url = self.redis?.url ?? feed
        let stores = self.zookeeper?.url.map { ["HOLDFAST_STORE=\($0)", "HOLDFAST_CACHES_STORE=\(url)"] }
        return (stores ?? ["HOLDFAST_STORE=\(url)"]) + [
            "FEED=\(feed)", "DAYS=\(self.days.rawValue)",
            "DATABASE=\(Self.url(at: self.postgres.hosts(portsOfShop), as: "shop"))",
        ]
    }

    /// Whether the locks are in the database of the shop.
    var hasLocksInDatabase: Bool { self.redis == nil }
    var redlock: MajorityDeployment? { self.redis?.redlock }
    var logs: [String] { self.postgres.logs }

    var faultsOfStore: [ServerFault] {
        guard let redis = self.redis else {
            return self.postgres.faults.filter { $0.loss == nil } + [self.postgres.switchover]
        }
        return redis.faults + (self.zookeeper?.faultsOfFollower ?? [])
    }

    /// What an operator does to take a primary or a leader out of service; Redlock has neither.
    var plannedFailovers: [ServerFault] {
        guard let redis = self.redis else { return [self.pooler?.switchover ?? self.postgres.switchover] }
        return (self.zookeeper?.restartsOfLeader ?? []) + (redis.redlock == nil ? [redis.handOver] : [])
    }

    /// Causes a fault in the tables that a number chooses, and returns the tables whose loads it makes fail.
    func cause(_ fault: SourceFault, for duration: Duration, choice: Int) async throws -> [Shop.Table] {
        let half = Shop.Table.allCases.pick(5, by: choice)
        let names = half.map(\.rawValue).joined(separator: ", ")
        switch fault {
        case .catalogueHangs:
            try await self.database.hold("LOCK \(names)") { try await Task.sleep(for: duration) }
            // The queries that wait take all connections of the catalogue.
            return Shop.Table.allCases
        case .catalogueFails:
            try await self.database.run("REVOKE SELECT ON \(names) FROM shop")
            try await Task.sleep(for: duration)
            try await self.database.run("GRANT SELECT ON \(names) TO shop")
            return half
        case .accountsHang:
            try await self.database.hold("LOCK account") { try await Task.sleep(for: duration) }
            return []
        }
    }

    func settle() async throws {
        _ = try await self.postgres.settle()
        try await self.redis?.settle()
        try await self.zookeeper?.settle()
    }

    /// Returns the bytes of each kind of key in Redis, or of the rows in each of Holdfast's tables.
    func sizesInStore() async throws -> [String: Int] {
        if var sizes = try self.redis?.sizes() {
            sizes["the nodes of ZooKeeper"] = try self.zookeeper?.size()
            return sizes
        }
        var sizes: [String: Int] = [:]
        for table in try await self.database.run("SELECT tablename FROM pg_tables WHERE schemaname = 'holdfast'") {
            sizes[table] = try await self.database.number("SELECT sum(pg_column_size(t)) FROM holdfast.\(table) AS t")
        }
        return sizes
    }

    /// Returns the time of some work, and what Holdfast has asked of the servers meanwhile.
    func measure(_ work: () async throws -> Void) async throws -> History.Period {
        let before = try await self.workOfPostgres()
        let commands = try self.commands()
        let start = History.now
        try await work()
        var period = History.Period(time: start...History.now)
        period.commands = try self.commands() - commands
        let after = try await self.workOfPostgres()
        period.statements = after.statements - before.statements
        period.pages = after.pages - before.pages
        return period
    }

    /// Returns Holdfast's statements, without the settings that go with each, and the pages that they have read.
    private func workOfPostgres() async throws -> (statements: Int, pages: Int) {
        let sums = try await self.database.rows(
            "coalesce(sum(calls), 0), coalesce(sum(shared_blks_hit + shared_blks_read), 0)",
            from: """
                pg_stat_statements
                WHERE userid = 'app'::regrole AND query !~ '^(/[^/]*/ )?(SET |SELECT pg_catalog.set_config)'
                """
        )[0].map { Int($0) ?? 0 }
        return (sums[0], sums[1])
    }

    /// Returns how many commands Redis has run, including those within scripts, and the requests to ZooKeeper.
    private func commands() throws -> Int { try (self.redis?.commands() ?? 0) + (self.zookeeper?.requests() ?? 0) }

    /// Reads the shop's tables, and the queries of its loaders from the logs.
    func addTablesAndLoads(to history: inout History) async throws {
        let time = "extract(epoch FROM at)"
        history.bookings = try await self.database.rows("key, request, \(time)", from: "booking ORDER BY at").map {
            History.Booking(key: $0[0], call: Int($0[1]) ?? 0, time: Double($0[2]) ?? 0)
        }
        history.heartbeats = try await self.database.rows("token, \(time)", from: "heartbeat ORDER BY at").map {
            History.Heartbeat(token: Double($0[0]) ?? 0, time: Double($0[1]) ?? 0)
        }
        for row in try await self.database.rows("job, time, \(time)", from: "result") {
            let due = Double(row[1]) ?? 0
            history.results[row[0], default: []].append(due)
            history.commits[row[0], default: [:]][due] = Double(row[2])
        }
        for row in try await self.database.rows("job, time", from: "repeat") {
            history.repeatedRuns[row[0], default: []].append(Double(row[1]) ?? 0)
        }
        for row in try await self.database.rows("id, paid", from: "account") {
            history.paid[Int(row[0]) ?? 0] = Int(row[1])
        }
        history.loads = try self.logs.flatMap { try lines(of: $0).compactMap(Self.load) }.sorted { $0.time < $1.time }
    }

    /// Reads a line such as `1798623005.123 LOG:  execute <unnamed>: SELECT id, version, line FROM brand, … IN (7,8)`.
    ///
    /// A query that is refused has `STATEMENT:` in place of the three words after the time.
    private static func load(in line: String) -> History.Load? {
        let words = line.split(separator: " ")
        guard let index = words.firstIndex(of: "FROM"), words[..<index].suffix(2) == ["version,", "line"],
            let time = Double(words[0]), let table = Shop.Table(rawValue: String(words[index + 1].dropLast()))
        else { return nil }
        let ids = words[words.count - 1].split { !$0.isNumber }.compactMap { Int($0) }
        return History.Load(time: time, rows: ids.map { History.RowID(table: table, id: $0) })
    }
}
