// SPDX-License-Identifier: Apache-2.0

import GRDB
import HoldfastGRDB
import Testing

@testable import HoldfastGRDB

@Suite("Requests", .timeLimit(.minutes(15)))
struct RequestTests {
    @Test("a change to any table of a request with associations invalidates the entry", arguments: ["team", "player"])
    func associations(table: String) async throws {
        try await withStage { stage in
            @Sendable func read() async throws -> String {
                try await stage.cache.value(for: "squads", from: stage.database) { db in
                    let squads = try db.fetchAll(Team.including(all: Team.players).asRequest(of: Squad.self))
                    return squads.map { "\($0.team.name) \($0.players.count)" }.joined(separator: " ")
                }
            }
            #expect(try await read() == "Red 2 Blue 1")
            try await stage.write("INSERT INTO news (text) VALUES ('a')")
            #expect(stage.cache.cached("squads") != nil)
            try await stage.write("DELETE FROM \(table) WHERE id = 2")
            #expect(try await read() == (table == "team" ? "Red 2" : "Red 1 Blue 1"))
        }
    }

    @Test("a change to any table that a closure reads by requests or regions invalidates the entry")
    func severalRequests() async throws {
        try await withStage { stage in
            @Sendable func read() async throws -> String {
                try await stage.cache.value(for: "counts", from: stage.database) { db in
                    let players = try db.fetchCount(Player.all())
                    let team = try db.fetchOne(Team.order(Column("id"))).map(\.name) ?? "none"
                    let first = try db.fetchOne(Player.select(Column("name"), as: String.self)) ?? "nobody"
                    let news = try db.read(Table("news")) {
                        try Int.fetchOne($0, sql: "SELECT count(*) FROM news") ?? 0
                    }
                    return "\(players) \(team) \(first) \(news)"
                }
            }
            #expect(try await read() == "3 Red Ann 0")
            try await stage.write("INSERT INTO news (text) VALUES ('a')")
            #expect(try await read() == "3 Red Ann 1")
            try await stage.write("UPDATE team SET name = 'Green' WHERE id = 1")
            #expect(try await read() == "3 Green Ann 1")
            try await stage.write("INSERT INTO player (id, name) VALUES (4, 'Dan')")
            #expect(try await read() == "4 Green Ann 1")
            try await stage.write("UPDATE score SET points = 6")
            #expect(stage.cache.cached("counts") != nil)
        }
    }

    @Test("a change to any table invalidates an entry that was read without a region")
    func noRegion() async throws {
        try await withStage { stage in
            let count = try await stage.cache.value(for: "news", from: stage.database) { db in
                try db.read { try String.fetchOne($0, sql: "SELECT count(*) FROM news") ?? "" }
            }
            #expect(count == "0")
            try await stage.write("INSERT INTO news (text) VALUES ('a')")
            #expect(stage.cache.cached("news") == nil)
        }
    }

    @Test("a missing row is cached until the row is inserted", arguments: [[], ["player"]] as [Set<String>])
    func missingRow(byRow: Set<String>) async throws {
        try await withStage {
            $0.tablesByRow = byRow
        } _: { stage in
            await #expect(throws: NotFound.self) { try await stage.name(of: 4) }
            await #expect(throws: NotFound.self) { try await stage.name(of: 4) }
            #expect(stage.cache.statistics().loads == 1)
            try await stage.write("INSERT INTO player (id, name) VALUES (4, 'Dan')")
            #expect(try await stage.name(of: 4) == "Dan")
        }
    }

    // MARK: - Rows

    @Test("with tablesByRow, a changed row invalidates only entries of that row and of the whole table")
    func rows() async throws {
        try await withStage {
            $0.tablesByRow = ["Player"]
        } _: { stage in
            try await stage.name(of: 1)
            try await stage.name(of: 2)
            try await stage.read("SELECT name FROM player")
            try await stage.pool.write { try Player(id: 2, name: "Eve", teamID: 1).update($0) }
            #expect(stage.cache.cached("player 1") == "Ann")
            #expect(stage.cache.cached("player 2") == nil)
            #expect(stage.cache.cached("SELECT name FROM player") == nil)
            #expect(try await stage.name(of: 2) == "Eve")
        }
    }

    @Test("without tablesByRow, a changed row invalidates the entries of all rows")
    func rowsTogether() async throws {
        try await withStage { stage in
            try await stage.name(of: 1)
            try await stage.write("UPDATE player SET name = 'Eve' WHERE id = 2")
            #expect(stage.cache.cached("player 1") == nil)
        }
    }

    @Test("a changed rowid invalidates the entry of the old rowid", arguments: ["id", "rowid", "_ROWID_"])
    func changedID(column: String) async throws {
        try await withStage {
            $0.tablesByRow = ["player"]
        } _: { stage in
            try await stage.name(of: 1)
            try await stage.write("UPDATE player SET \(column) = 7 WHERE id = 1")
            await #expect(throws: NotFound.self) { try await stage.name(of: 1) }
        }
    }

    @Test("a change to more than 64 rows of a table invalidates the entries of all rows", arguments: [64, 65])
    func manyRows(count: Int) async throws {
        try await withStage {
            $0.tablesByRow = ["player"]
        } _: { stage in
            try await stage.name(of: 1)
            try await stage.pool.write { db in
                for id in 0..<count { try Player(id: 100 + Int64(id), name: "new", teamID: nil).insert(db) }
            }
            #expect((stage.cache.cached("player 1") == nil) == (count > TableChanges.maximumRows))
        }
    }

    @Test("an entry of more than 8 rows is invalidated by a change to any row", arguments: [8, 9])
    func manyIDs(count: Int64) async throws {
        try await withStage {
            $0.tablesByRow = ["player"]
        } _: { stage in
            let ids = Array(1...count)
            _ = try await stage.cache.value(for: "some", from: stage.database) { db in
                try db.fetchAll(Player.filter(ids: ids)).map(\.name).joined()
            }
            try await stage.write("INSERT INTO player (id, name) VALUES (100, 'new')")
            #expect((stage.cache.cached("some") == nil) == (count > 8))
            try await stage.write("UPDATE player SET name = 'Eve' WHERE id = 3")
            #expect(stage.cache.cached("some") == nil)
        }
    }

    @Test(
        "rowids are parsed from the description of a region, and other texts result in none",
        arguments: [
            ("player(*)[1]", ["player": ["1"]]),
            ("player(id,name)[-1,2],team(*)", ["player": ["-1", "2"]]),
            ("a b(*),team(*)[3]", ["team": ["3"]]),
            ("player(*)", [:]),
            ("full database", [:]),
            ("empty", [:]),
            ("", [:]),
            ("player", [:]),
            ("player(*)[x]", [:]),
            ("player(*)[1", [:]),
            ("player(*)[1]x", [:]),
            ("a(b)(*)[1]", [:]),
        ] as [(String, [String: Set<String>])]
    )
    func description(text: String, ids: [String: Set<String>]) { #expect(RegionRows.ids(in: text) == ids) }
}
