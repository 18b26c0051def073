// SPDX-License-Identifier: Apache-2.0

import GRDB
import HoldfastGRDB
import Testing

@Suite("Rejected configurations and requests", .timeLimit(.minutes(15)))
struct RefusalTests {
    /// An invalid configuration, and a part of the error message.
    struct Mistake: Sendable, CustomTestStringConvertible {
        let testDescription: String
        let configure: @Sendable (inout ObservedDatabase.Configuration) -> Void

        init(_ message: String, configure: @escaping @Sendable (inout ObservedDatabase.Configuration) -> Void) {
            self.testDescription = message
            self.configure = configure
        }
    }

    @Test(
        "an invalid configuration is rejected with a message that names the mistake",
        arguments: [
            Mistake("pollInterval must be above zero") { $0.pollInterval = .zero },
            Mistake("the database has no table players") { $0.tables = ["player", "players"] },
            Mistake("the database has no table roster") { $0.tables = ["roster"] },
            Mistake("the database has no table players") { $0.tablesByRow = ["players"] },
            Mistake("does not report changed rows of the table score") { $0.tablesByRow = ["score"] },
            Mistake("does not report changed rows of the table article") { $0.tablesByRow = ["article"] },
            Mistake("tablesByRow names the table player, which is not in tables") {
                $0.tables = ["team"]
                $0.tablesByRow = ["player"]
            },
        ]
    )
    func configuration(mistake: Mistake) async throws {
        let error = await #expect(throws: CacheError.self) { _ = try await Stage(configure: mistake.configure) }
        #expect(error?.code.description == "invalidArgument")
        #expect(error?.message.contains(mistake.testDescription) == true)
    }

    @Test("a request that reads a table which is not observed throws an error and is not cached")
    func unobservedTable() async throws {
        try await withStage {
            $0.tables = ["PLAYER"]
        } _: { stage in
            #expect(try await stage.read("SELECT name FROM player") == "Ann Bob Cid")
            let error = await #expect(throws: CacheError.self) { try await stage.read("SELECT name FROM roster") }
            #expect(error?.message.contains("reads the table team, which is not observed") == true)
            try await stage.write("UPDATE player SET name = 'Eve' WHERE id = 1")
            #expect(try await stage.read("SELECT name FROM player") == "Eve Bob Cid")
        }
    }

    @Test("a read through a cache that the database does not invalidate throws an error")
    func otherCache() async throws {
        try await withStage { stage in
            let other = try stage.caches.cache("other", of: Int.self, keyedBy: Int.self)
            let error = await #expect(throws: CacheError.self) {
                try await other.value(for: 1, from: stage.database) { try $0.fetchCount(Player.all()) }
            }
            #expect(error?.message.contains("do not invalidate the cache other") == true)
        }
    }
}
