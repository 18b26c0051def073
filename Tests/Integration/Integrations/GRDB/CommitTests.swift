// SPDX-License-Identifier: Apache-2.0

import Dispatch
import GRDB
import HoldfastGRDB
import Testing

/// A change to the database, and a query whose result depends on it.
struct Change: Sendable, CustomTestStringConvertible {
    let testDescription: String
    let write: String
    let query: String

    init(_ description: String, write: String, query: String) {
        self.testDescription = description
        self.write = write
        self.query = query
    }

    static let all = [
        Change("insert", write: "INSERT INTO team VALUES (3, 'Green')", query: "SELECT name FROM team"),
        Change("update", write: "UPDATE team SET name = 'Rot' WHERE id = 1", query: "SELECT name FROM team"),
        Change("delete", write: "DELETE FROM player WHERE id = 1", query: "SELECT name FROM player"),
        Change("delete all", write: "DELETE FROM player", query: "SELECT name FROM player"),
        Change("upper case", write: "DELETE FROM PLAYER", query: "SELECT NAME FROM Player"),
        Change("foreign key", write: "DELETE FROM team WHERE id = 1", query: "SELECT name FROM player"),
        Change("count", write: "DELETE FROM player WHERE id = 1", query: "SELECT count(*) FROM player"),
        Change(
            "subquery",
            write: "DELETE FROM team WHERE id = 2",
            query: "SELECT count(*) + (SELECT count(*) FROM team) FROM news"
        ),
        Change("view", write: "UPDATE player SET name = 'Eve' WHERE id = 1", query: "SELECT name FROM roster"),
        Change("table behind a view", write: "DELETE FROM team WHERE id = 2", query: "SELECT name FROM roster"),
        Change(
            "replaced row",
            write: "INSERT OR REPLACE INTO player (id, name, number) VALUES (9, 'Zoe', 10)",
            query: "SELECT name FROM player WHERE id = 1"
        ),
        Change(
            "trigger",
            write: """
                CREATE TRIGGER news_of_team AFTER INSERT ON team BEGIN INSERT INTO news (text) VALUES (new.name); END;
                INSERT INTO team VALUES (3, 'Green')
                """,
            query: "SELECT text FROM news"
        ),
        Change("without rowid", write: "UPDATE score SET points = 6", query: "SELECT points FROM score"),
        Change("full text", write: "INSERT INTO article VALUES ('second')", query: "SELECT text FROM article"),
        Change(
            "full text search",
            write: "INSERT INTO article VALUES ('second')",
            query: "SELECT text FROM article WHERE article MATCH 'second'"
        ),
    ]
}

@Suite("Commits", .timeLimit(.minutes(15)))
struct CommitTests {
    @Test("write returns after entries of the changed tables are invalid", arguments: Change.all)
    func commit(change: Change) async throws {
        try await withStage { stage in
            let old = try await stage.read(change.query)
            try #require(stage.cache.cached(change.query) == old)
            try await stage.write(change.write)
            #expect(stage.cache.cached(change.query) == nil)
            let present = try await stage.pool.read { db in
                try String.fetchAll(db, sql: change.query).joined(separator: " ")
            }
            let new = try await stage.read(change.query)
            #expect(new == present)
            #expect(new != old)
        }
    }

    @Test("a transaction that is rolled back invalidates no entries, and does not affect the next commit")
    func rollback() async throws {
        struct Failure: Error {}
        try await withStage { stage in
            let query = "SELECT name FROM player"
            try await stage.read(query)
            await #expect(throws: Failure.self) {
                try await stage.pool.write { db in
                    try db.execute(sql: "DELETE FROM player")
                    throw Failure()
                }
            }
            try await stage.pool.write { db in
                try db.inSavepoint {
                    try db.execute(sql: "DELETE FROM player")
                    return .rollback
                }
                try db.execute(sql: "INSERT INTO news (text) VALUES ('a')")
            }
            #expect(stage.cache.cached(query) == "Ann Bob Cid")
        }
    }

    @Test("a change to another table does not invalidate an entry")
    func otherTable() async throws {
        try await withStage { stage in
            try await stage.read("SELECT name FROM team")
            try await stage.write("UPDATE player SET name = 'Eve'")
            #expect(stage.cache.cached("SELECT name FROM team") == "Red Blue")
        }
    }

    @Test("all changes in a transaction invalidate entries, including those in a savepoint")
    func savepoint() async throws {
        try await withStage { stage in
            try await stage.read("SELECT name FROM player")
            try await stage.read("SELECT name FROM team")
            try await stage.pool.write { db in
                try db.inSavepoint {
                    try db.execute(sql: "UPDATE player SET name = 'Eve'")
                    return .commit
                }
                try db.execute(sql: "UPDATE team SET name = 'Green'")
            }
            #expect(stage.cache.cached("SELECT name FROM player") == nil)
            #expect(stage.cache.cached("SELECT name FROM team") == nil)
        }
    }

    @Test("a value that a loader read before a commit is not stored after the commit", arguments: [true, false])
    func loadInProgress(isCommitted: Bool) async throws {
        try await withStage { stage in
            let gate = Gate()
            let load = Task {
                try await stage.cache.value(for: "names") { context in
                    context.tags = TableTags().table("player")
                    let names = try await stage.pool.read { try String.fetchAll($0, sql: "SELECT name FROM player") }
                    await gate.pass()
                    return names.joined(separator: " ")
                }
            }
            await gate.arrived()
            try await stage.pool.writeWithoutTransaction { db in
                try db.inTransaction {
                    try db.execute(sql: "UPDATE player SET name = 'Eve' WHERE id = 1")
                    return isCommitted ? .commit : .rollback
                }
            }
            gate.open()
            let value = try await load.value
            #expect(value == "Ann Bob Cid")
            #expect(stage.cache.cached("names") == (isCommitted ? nil : "Ann Bob Cid"))
        }
    }

    @Test("a value that a closure of the database reader read before a commit is not stored after the commit")
    func readInProgress() async throws {
        try await withStage { stage in
            let (gate, isWritten) = (Gate(), DispatchSemaphore(value: 0))
            let load = Task {
                try await stage.cache.value(for: "names", from: stage.database) { db in
                    let players = try db.fetchAll(Player.all())
                    gate.arrive()
                    // The closure runs on a queue of the database, where blocking is allowed.
                    isWritten.wait()
                    return players.map(\.name).joined(separator: " ")
                }
            }
            await gate.arrived()
            try await stage.write("UPDATE player SET name = 'Eve' WHERE id = 1")
            isWritten.signal()
            let value = try await load.value
            #expect(value == "Ann Bob Cid")
            #expect(stage.cache.cached("names") == nil)
        }
    }

    @Test("notifyChanges and invalidateAll invalidate entries after changes that GRDB does not report")
    func unreported() async throws {
        try await withStage { stage in
            try await stage.read("SELECT name FROM player")
            try await stage.pool.write { try $0.notifyChanges(in: Table("player")) }
            #expect(stage.cache.cached("SELECT name FROM player") == nil)
            try await stage.read("SELECT name FROM player")
            stage.database.invalidateAll()
            #expect(stage.cache.cached("SELECT name FROM player") == nil)
        }
    }

    @Test("a table that is created after the observation began is observed")
    func newTable() async throws {
        try await withStage { stage in
            try await stage.write(
                "CREATE TABLE late (id TEXT PRIMARY KEY) WITHOUT ROWID; INSERT INTO late VALUES ('a')"
            )
            try await stage.read("SELECT id FROM late")
            try await stage.write("INSERT INTO late VALUES ('b')")
            let value = try await stage.read("SELECT id FROM late")
            #expect(value == "a b")
        }
    }

    @Test("the observation lasts until the database is closed")
    func released() async throws {
        try await withStage { stage in
            let teams = try stage.caches.cache("teams", of: String.self, keyedBy: Int.self)
            _ = try await ObservedDatabase(stage.pool, invalidating: [teams])
            try teams.set("Red", for: 1, options: CacheOptions().with { $0.tags = TableTags().table("team") })
            try await stage.write("UPDATE team SET name = 'Green'")
            #expect(teams.cached(1) == nil)
        }
    }
}
