// SPDX-License-Identifier: Apache-2.0

import GRDB
import HoldfastCore
import HoldfastGRDB
import HoldfastTestSupport
import HoldfastTesting

struct Player: Codable, Identifiable, FetchableRecord, PersistableRecord, Sendable, Hashable {
    static let databaseTableName = "player"

    var id: Int64
    var name: String
    var teamID: Int64?
}

struct Team: Codable, Identifiable, FetchableRecord, PersistableRecord, Sendable, Hashable {
    static let databaseTableName = "team"
    static let players = hasMany(Player.self)

    var id: Int64
    var name: String
}

/// A team with its players.
struct Squad: Decodable, FetchableRecord, Sendable {
    var team: Team
    var players: [Player]
}

/// A database with two teams and three players, and a cache that is invalidated by its commits.
final class Stage: Sendable {
    private static let schema = """
        CREATE TABLE team (id INTEGER PRIMARY KEY, name TEXT NOT NULL);
        CREATE TABLE player (
            id INTEGER PRIMARY KEY,
            name TEXT NOT NULL,
            teamID INTEGER REFERENCES team(id) ON DELETE CASCADE,
            number INTEGER UNIQUE
        );
        CREATE TABLE score (player TEXT PRIMARY KEY, points INTEGER) WITHOUT ROWID;
        CREATE TABLE news (id INTEGER PRIMARY KEY, text TEXT);
        CREATE VIRTUAL TABLE article USING fts5(text);
        CREATE VIEW roster AS SELECT player.name AS name FROM player JOIN team ON team.id = player.teamID;
        INSERT INTO team (id, name) VALUES (1, 'Red'), (2, 'Blue');
        INSERT INTO player (id, name, teamID, number) VALUES (1, 'Ann', 1, 10), (2, 'Bob', 1, 20), (3, 'Cid', 2, 30);
        INSERT INTO score VALUES ('Ann', 5);
        INSERT INTO article VALUES ('first');
        """

    private let directory: String
    let pool: DatabasePool
    let caches: CacheService
    let cache: Cache<String, String>
    let database: ObservedDatabase

    init(configure: (inout ObservedDatabase.Configuration) -> Void = { _ in }) async throws {
        self.directory = try TemporaryDirectory.make(prefix: "holdfast-grdb-")
        self.pool = try DatabasePool(path: self.directory + "/test.sqlite")
        try await self.pool.write { try $0.execute(sql: Self.schema) }
        self.caches = try CacheService()
        self.cache = try self.caches.cache("texts", of: String.self, keyedBy: String.self)
        self.database = try await ObservedDatabase(self.pool, invalidating: [self.cache], configure: configure)
    }

    deinit {
        try? self.pool.close()
        TemporaryDirectory.remove(self.directory)
    }

    var file: String { self.pool.path }

    /// Executes SQL in one transaction.
    func write(_ sql: String) async throws { try await self.pool.write { try $0.execute(sql: sql) } }

    /// Returns the first column of a query through the cache, with the query as the key.
    @discardableResult
    func read(_ sql: String) async throws -> String {
        try await self.cache.value(for: sql, from: self.database) { db in
            try db.fetchAll(SQLRequest<String>(sql: sql)).joined(separator: " ")
        }
    }

    /// Returns the name of a player through the cache.
    @discardableResult
    func name(of id: Int64) async throws -> String {
        try await self.cache.value(for: "player \(id)", from: self.database) { db in
            guard let player = try db.fetchOne(Player.filter(id: id)) else { throw NotFound() }
            return player.name
        }
    }
}

/// Runs a test with a database and a cache.
func withStage(
    configure: (inout ObservedDatabase.Configuration) -> Void = { _ in },
    _ body: (Stage) async throws -> Void
) async throws {
    let stage = try await Stage(configure: configure)
    try await withCacheService(stage.caches) { _ in try await body(stage) }
}

/// A gate at which a loader waits until the test opens it.
struct Gate: Sendable {
    private let arrival = AsyncStream.makeStream(of: Void.self)
    private let opening = AsyncStream.makeStream(of: Void.self)

    /// Records that a loader has reached the gate.
    func arrive() { self.arrival.continuation.finish() }

    /// Records that a loader has reached the gate, and waits until the gate is open.
    func pass() async {
        self.arrive()
        for await _ in self.opening.stream {}
    }

    /// Waits until a loader has reached the gate.
    func arrived() async { for await _ in self.arrival.stream {} }

    /// Opens the gate.
    func open() { self.opening.continuation.finish() }
}
