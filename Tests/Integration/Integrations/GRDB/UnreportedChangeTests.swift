// SPDX-License-Identifier: Apache-2.0

import GRDB
import HoldfastGRDB
import Testing

@Suite("Reads and changes that GRDB does not report", .timeLimit(.minutes(15)))
struct UnreportedChangeTests {
    @Test(
        "a change of the schema invalidates entries",
        arguments: [
            "DROP VIEW roster; CREATE VIEW roster AS SELECT 'nobody' AS name",
            "ALTER TABLE player RENAME name TO old; ALTER TABLE player ADD name DEFAULT 'x'",
        ]
    )
    func schema(change: String) async throws {
        try await withStage { stage async throws in
            try await stage.read("SELECT name FROM roster")
            try await stage.write(change)
            #expect(stage.cache.cached("SELECT name FROM roster") == nil)
        }
    }

    @Test("a table that is replaced by one without a rowid is still observed")
    func replacedTable() async throws {
        try await withStage {
            $0.tablesByRow = ["news"]
        } _: { stage async throws in
            try await stage.write("DROP TABLE news; CREATE TABLE news (text TEXT PRIMARY KEY) WITHOUT ROWID")
            #expect(try await stage.read("SELECT text FROM news") == "")
            try await stage.write("INSERT INTO news VALUES ('a')")
            #expect(try await stage.read("SELECT text FROM news") == "a")
        }
    }

    @Test(
        "a row that REPLACE deletes because of another unique column invalidates its entry",
        arguments: [
            "INSERT OR REPLACE INTO player (id, name, number) VALUES (9, 'Zoe', 10)",
            "update or replace player SET number = 10 WHERE id = 2",
            "INSERT INTO news (text) VALUES ('Zoe')",
        ]
    )
    func replacedRow(change: String) async throws {
        try await withStage {
            $0.tablesByRow = ["player"]
        } _: { stage async throws in
            if change.contains("news") {
                try await stage.write(
                    """
                    CREATE TRIGGER hire AFTER INSERT ON news
                    BEGIN REPLACE INTO player (id, name, number) VALUES (9, new.text, 10); END
                    """
                )
            }
            try await stage.name(of: 1)
            try await stage.write(change)
            await #expect(throws: NotFound.self) { try await stage.name(of: 1) }
        }
    }

    @Test("a statement outside of a transaction invalidates entries although it fails or is not read to its end")
    func unfinishedStatement() async throws {
        try await withStage { stage async throws in
            let query = "SELECT name FROM team"
            try await stage.read(query)
            try? await stage.pool.writeWithoutTransaction {
                try $0.execute(sql: "INSERT OR FAIL INTO team VALUES (3, 'Green'), (3, 'Green')")
            }
            #expect(try await stage.read(query) == "Red Blue Green")
            _ = try await stage.pool.writeWithoutTransaction {
                try Int.fetchOne($0, sql: "DELETE FROM team WHERE id = 3 RETURNING id")
            }
            #expect(try await stage.read(query) == "Red Blue")
        }
    }

    @Test("a missing row that was asked for with a string is cached until the row is inserted")
    func missingRow() async throws {
        try await withStage { stage async throws in
            @Sendable func read() async throws -> String {
                try await stage.cache.value(for: "4", from: stage.database) { db in
                    guard let player = try db.fetchOne(Player.filter(key: "4")) else { throw NotFound() }
                    return player.name
                }
            }
            await #expect(throws: NotFound.self) { try await read() }
            try await stage.write("INSERT INTO player (id, name) VALUES (4, 'Dan')")
            #expect(try await read() == "Dan")
        }
    }

    @Test("a join with a table that is not observed throws an error, also if no column of it is selected")
    func unobservedTable() async throws {
        try await withStage {
            $0.tables = ["player", "article"]
        } _: { stage async throws in
            #expect(try await stage.read("SELECT text FROM article WHERE article MATCH 'first'") == "first")
            await #expect(throws: CacheError.self) {
                try await stage.read("SELECT name FROM player JOIN news USING (id)")
            }
        }
    }

    @Test("invalidateAll invalidates an entry that has read no table")
    func noTable() async throws {
        try await withStage { stage async throws in
            try await stage.read("SELECT 1")
            stage.database.invalidateAll()
            #expect(stage.cache.cached("SELECT 1") == nil)
        }
    }

    @Test("an entry depends on all tables if its closure turns on tracing, which ends the recording of statements")
    func tracing() async throws {
        try await withStage { stage async throws in
            _ = try await stage.cache.value(for: "news", from: stage.database) { db in
                try db.read(Table("team")) { db in
                    db.trace { _ in }
                    return try String.fetchAll(db, sql: "SELECT text FROM news").joined()
                }
            }
            try await stage.write("INSERT INTO news (text) VALUES ('a')")
            #expect(stage.cache.cached("news") == nil)
        }
    }

    @Test("requests for rows keep their rows with joins, counts and further conditions")
    func certainRows() async throws {
        try await withStage {
            $0.tablesByRow = ["player"]
        } _: { stage async throws in
            _ = try await stage.cache.value(for: "rows", from: stage.database) { db in
                _ = try db.fetchOne(Player.filter(id: 1).joining(required: Player.belongsTo(Team.self)))
                _ = try db.fetchAll(Player.filter(id: 2).filter(Column("name") == "Bob"))
                return try "\(db.fetchCount(Player.filter(ids: [1, 2])))"
            }
            try await stage.write("UPDATE player SET name = 'Eve' WHERE id = 3")
            #expect(stage.cache.cached("rows") == "2")
        }
    }
}
