// SPDX-License-Identifier: Apache-2.0

import GRDB
import HoldfastGRDB
import HoldfastTestSupport
import HoldfastTesting
import Testing

private struct Shelf: TableRecord {
    static let parent = belongsTo(Shelf.self, key: "above")
    static let children = hasMany(Shelf.self, key: "below")
    static let items = hasMany(Item.self)
}

private struct Item: TableRecord { static let shelf = belongsTo(Shelf.self) }

/// All values of a row and of its associations.
private struct Line: FetchableRecord {
    let text: String

    init(row: Row) {
        let scopes = row.scopes.sorted { $0.name < $1.name }.map(\.row)
        let prefetched = row.prefetchedRows.keys.sorted().flatMap { row.prefetchedRows[$0] ?? [] }
        self.text = ([row] + scopes + prefetched).map { "\(Array($0.databaseValues))" }.joined()
    }
}

/// A way to read the database, through the cache and directly.
private struct Query: Sendable {
    let name: String
    let cached: @Sendable (TaggingReader) throws -> String
    let direct: @Sendable (Database) throws -> String

    init(_ name: String, _ request: some FetchRequest<Line> & Sendable) {
        self.name = name
        self.cached = { try Self.text($0.fetchAll(request)) }
        self.direct = { try Self.text(request.fetchAll($0)) }
    }

    init<Record>(_ name: String, rows request: QueryInterfaceRequest<Record>) {
        self.init(name, request.asRequest(of: Line.self))
    }

    init(_ sql: String) { self.init(sql, SQLRequest<Line>(sql: sql)) }

    init(_ name: String, count request: some FetchRequest & Sendable) {
        self.name = name
        self.cached = { try "\($0.fetchCount(request))" }
        self.direct = { try "\(request.fetchCount($0))" }
    }

    init(_ sql: String, naming region: any DatabaseRegionConvertible) {
        let direct: @Sendable (Database) throws -> String = { try Self.text(Line.fetchAll($0, sql: sql)) }
        self.name = "read: \(sql)"
        self.cached = { try $0.read(region, body: direct) }
        self.direct = direct
    }

    private static func text(_ lines: [Line]) -> String { lines.map(\.text).sorted().joined(separator: " ") }
}

/// A schema with few rows and values, so that random queries and changes often meet.
private struct Shop {
    static let schema = """
        CREATE TABLE shelf (id INTEGER PRIMARY KEY, name TEXT, shelfId INTEGER REFERENCES shelf ON DELETE SET NULL);
        CREATE TABLE item (
            id INTEGER PRIMARY KEY, sku INTEGER UNIQUE, name TEXT,
            shelfId INTEGER REFERENCES shelf ON DELETE CASCADE ON UPDATE CASCADE
        );
        CREATE TABLE seat (id INTEGER PRIMARY KEY, sku INTEGER UNIQUE ON CONFLICT REPLACE);
        CREATE TABLE featured (sku INTEGER);
        CREATE TABLE price (sku INTEGER PRIMARY KEY, cents INTEGER) WITHOUT ROWID;
        CREATE TABLE "Odd (name)" (sku INTEGER);
        CREATE TABLE log (id INTEGER PRIMARY KEY AUTOINCREMENT, sku INTEGER);
        CREATE TABLE scratch (sku INTEGER);
        CREATE TABLE other.stock (sku INTEGER);
        CREATE TABLE other.featured (sku INTEGER PRIMARY KEY) WITHOUT ROWID;
        CREATE TEMP TABLE basket (sku INTEGER);
        CREATE VIRTUAL TABLE note USING fts5(name);
        CREATE VIRTUAL TABLE word USING fts5vocab(note, row);
        CREATE VIRTUAL TABLE search USING fts5(name, content = shelf, content_rowid = id);
        CREATE VIEW offer AS SELECT name FROM item JOIN featured USING (sku);
        CREATE TRIGGER logged AFTER UPDATE ON price BEGIN INSERT INTO log (sku) VALUES (new.sku); END;
        INSERT INTO shelf VALUES (1, 'n1', NULL), (2, 'n2', 1), (3, 'n3', 2), (4, 'n4', 1);
        INSERT INTO item SELECT id, id, name, id FROM shelf;
        INSERT INTO seat SELECT id, id FROM shelf;
        INSERT INTO price SELECT id, id FROM shelf;
        INSERT INTO featured VALUES (1);
        """

    var generator: SeededGenerator

    private mutating func number() -> Int { Int.random(in: 1...4, using: &self.generator) }

    mutating func queries() -> [Query] {
        let (a, b, id) = (self.number(), self.number(), Column("id"))
        let keys: [any DatabaseValueConvertible] = [a, "\(b)"]
        let sum = [a.sqlExpression, SQL(sql: "\(b) + 0").sqlExpression]
        let total = SQL("(SELECT group_concat(name) FROM shelf)").sqlExpression
        let joined = ["featured", "price", "\"ODD (name)\"", "log", "scratch", "stock", "other.featured", "basket"]
        let requests = [
            Query("key", rows: Item.filter(key: a)),
            Query("keys", rows: Item.filter(keys: [a, b])),
            Query("seat", rows: Table("SEAT").filter(id == a)),
            Query("text", rows: Item.filter(key: "\(a)")),
            Query("padded text", rows: Shelf.filter(key: " \(a).0")),
            Query("real", rows: Shelf.filter(key: Double(a))),
            Query("mixed keys", rows: Shelf.filter(keys.map(\.databaseValue).contains(id))),
            Query("number or text", rows: Shelf.filter(id == a || id == "\(b)")),
            Query("expression", rows: Shelf.filter(sum.contains(id))),
            Query("parent", rows: Shelf.filter(key: a).including(optional: Shelf.parent)),
            Query("children", rows: Shelf.filter(key: a).including(all: Shelf.children)),
            Query("text with items", rows: Shelf.filter(key: "\(a)").including(all: Shelf.items)),
            Query("shelf", rows: Item.filter(key: a).including(required: Item.shelf)),
            Query("subquery", rows: Shelf.filter(key: a).annotated(with: total)),
            Query(
                "offers",
                rows: Shelf.including(all: Shelf.items.filter(sql: "name IN (SELECT name FROM offer)"))
            ),
            Query("count of text", count: Item.filter(key: "\(b)")),
            Query("count with parent", count: Shelf.filter(key: b).joining(required: Shelf.parent)),
            Query("SELECT * FROM price", naming: Table("item")),
            Query("SELECT * FROM shelf WHERE id = \(b)", naming: Shelf.filter(key: a)),
            Query("SELECT * FROM offer", naming: Table("offer")),
        ]
        let texts = [
            "SELECT name FROM item NATURAL JOIN featured",
            "SELECT item.id FROM item JOIN note USING (name)",
            "SELECT count(*) FROM ITEM",
            "SELECT EXISTS (SELECT 1 FROM featured)",
            "SELECT count(*) FROM offer",
            "SELECT value FROM json_each('[1, 2]') WHERE value IN featured",
            "SELECT name FROM note WHERE note MATCH 'n\(a)'",
            "SELECT term FROM word",
            "SELECT name FROM search",
            "SELECT seq FROM sqlite_sequence",
            "SELECT * FROM scratch",
            """
            WITH RECURSIVE up(id) AS (SELECT \(a) UNION SELECT shelfId FROM shelf JOIN up USING (id)) SELECT * FROM up
            """,
        ]
        return requests + (texts + joined.map { "SELECT name FROM item JOIN \($0) USING (sku)" }).map { Query($0) }
    }

    /// Returns one to three statements, which may violate constraints.
    mutating func change() -> String {
        let (a, b, c) = (self.number(), self.number(), self.number())
        let tables = ["featured", "\"odd (NAME)\"", "scratch", "stock", "other.featured", "basket"]
        let table = tables.randomElement(using: &self.generator) ?? ""
        let changes = [
            "UPDATE shelf SET name = 'n\(b)\(c)' WHERE id = \(a)",
            "UPDATE shelf SET name = 'n\(c)' WHERE id = \(a)",
            "UPDATE shelf SET shelfId = \(b) WHERE id = \(a)",
            "UPDATE OR REPLACE shelf SET id = \(b) WHERE id = \(a)",
            "DELETE FROM shelf WHERE id = \(a)",
            "INSERT OR IGNORE INTO shelf VALUES (\(a), 'n\(b)', NULL), (\(c), 'n\(a)', \(a))",
            "UPDATE item SET name = 'n\(b)' WHERE id = \(a)",
            "UPDATE OR REPLACE item SET sku = \(b) WHERE id = \(a)",
            "REPLACE INTO item VALUES (\(a), \(b), 'n\(c)', NULL)",
            "INSERT INTO item VALUES (\(a), \(b), 'n\(c)', \(c)) ON CONFLICT (sku) DO UPDATE SET id = excluded.id",
            "INSERT OR IGNORE INTO item SELECT id, id, name, id FROM shelf",
            "INSERT OR FAIL INTO item (id, sku) VALUES (\(a), \(b)), (\(a), \(b))",
            "INSERT INTO seat VALUES (\(a), \(b))",
            "UPDATE seat SET sku = \(b) WHERE id = \(a)",
            "UPDATE price SET cents = \(b) WHERE sku = \(a)",
            "DELETE FROM price WHERE sku = \(a); INSERT OR IGNORE INTO price VALUES (\(b), \(c))",
            "INSERT INTO \(table) (sku) VALUES (\(a))",
            "INSERT INTO \(table) (sku) VALUES (\(b))",
            "INSERT INTO \(table) (sku) SELECT * FROM featured LIMIT 2",
            "DELETE FROM \(table)",
            "INSERT INTO note VALUES ('n\(a)')",
            "DELETE FROM note WHERE name = 'n\(a)'",
            "SAVEPOINT s; UPDATE item SET name = 'n\(b)' WHERE id = \(a); RELEASE s",
            "SAVEPOINT s; DELETE FROM item; ROLLBACK TO s; UPDATE shelf SET name = 'n\(b)' WHERE id = \(a); RELEASE s",
            "DROP TABLE scratch; CREATE TABLE scratch (sku INTEGER, c\(a) DEFAULT \(b))",
        ]
        return changes.randomElement(using: &self.generator) ?? ""
    }
}

@Suite("Random queries and commits", .timeLimit(.minutes(15)))
struct DifferentialTests {
    @Test("a cached result equals the direct result", arguments: [[], ["shelf", "item", "seat"]] as [Set<String>])
    func cachedAndDirect(byRow: Set<String>) async throws {
        for seed in 0..<Trials.count(quick: UInt64(4), thorough: 40) {
            let differences = try await self.differences(seed: seed, byRow: byRow)
            #expect(differences.count == 0, "seed \(seed), \(differences.first ?? "")")
        }
    }

    /// Returns a description of each step after which a cached result was wrong.
    private func differences(seed: UInt64, byRow: Set<String>) async throws -> [String] {
        let queue = try DatabaseQueue()
        try await queue.writeWithoutTransaction { try $0.execute(sql: "ATTACH ':memory:' AS other; \(Shop.schema)") }
        return try await withCacheService { caches in
            let cache = try caches.cache("results", of: String.self, keyedBy: String.self)
            let database = try await ObservedDatabase(queue, invalidating: [cache]) { $0.tablesByRow = byRow }
            var shop = Shop(generator: SeededGenerator(seed: seed))
            let (queries, steps) = (shop.queries(), 40)
            var (differences, change) = ([String](), "nothing")
            for step in 0..<steps {
                let direct = try await queue.read { db in try queries.map { try $0.direct(db) } }
                var wrong: [String] = []
                for (query, expected) in zip(queries, direct) {
                    let cached = try await cache.value(for: query.name, from: database, fetch: query.cached)
                    guard cached != expected else { continue }
                    wrong.append(query.name)
                    cache.remove(query.name)
                }
                if !wrong.isEmpty { differences.append("step \(step), after \(change): \(wrong)") }
                change = shop.change()
                do {
                    if Bool.random(using: &shop.generator) {
                        try await queue.write { [change] in try $0.execute(sql: change) }
                    } else {
                        try await queue.writeWithoutTransaction { [change] in try $0.execute(sql: change) }
                    }
                } catch DatabaseError.SQLITE_CONSTRAINT {}
            }
            #expect(cache.statistics().loads < steps * queries.count / 2, "most results come from the cache")
            return differences
        }
    }
}
