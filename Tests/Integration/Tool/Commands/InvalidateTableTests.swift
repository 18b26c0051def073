// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCache
import HoldfastPostgresCache
import HoldfastTestSupport
import PostgresTestSupport
import Testing

@Suite("holdfast cache invalidate-table", .timeLimit(.minutes(15)))
struct InvalidateTableTests {
    @Test func `the feed reports a watched table, and any other name is refused`() async throws {
        let directory = try TestDirectory()
        let server = try await SharedServers.postgres.value
        let schema = "s\(UInt64.random(in: 0 ... .max))"
        let url = server.url() + "&schema=\(schema)"
        try await server.execute(
            "CREATE SCHEMA \(schema) CREATE TABLE \"It's\" (id integer PRIMARY KEY) CREATE TABLE other ()",
            as: PostgresServer.role
        )
        let feed = try PostgresChangeFeed(PostgresPool(url: url), watching: ["\(schema).\"It's\""])
        var changes = try await feed.changes().makeAsyncIterator()
        for (table, status) in [("other", 78), ("absent", 78), ("\"It's\"", 0)] {
            let arguments = ["cache", "invalidate-table", "\(schema).\(table)", "--store", url]
            let result = try await HoldfastProcess.run(arguments, in: directory)
            try #require(Int(result.status) == status, "\(result.errors)")
        }
        #expect(try await changes.next() == TableChanges(table: "It's"))
    }
}
