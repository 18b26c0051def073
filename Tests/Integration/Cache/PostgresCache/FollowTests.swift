// SPDX-License-Identifier: Apache-2.0

import HoldfastKit
import HoldfastPostgresKit
import HoldfastTestSupport
import PostgresTestSupport
import Testing

@Suite("A service that follows tables", .timeLimit(.minutes(15)))
struct FollowTests {
    @Test func `a missing table is a failure until a migration creates it, and then its commits invalidate`()
        async throws
    {
        let server = try await SharedServers.postgres.value
        let schema = "s\(UInt64.random(in: 0 ... .max))"
        var configuration = HoldfastConfiguration()
        configuration.logsFailures = false
        let holdfast = try HoldfastService(
            url: await PostgresRoute.direct.url(schema: schema),
            configuration: configuration
        )
        let prices = try holdfast.caches.sharedCache("prices", of: Int.self, keyedBy: Int.self)
        try holdfast.follow(["\(schema).price"], invalidating: [prices])
        try await withHoldfast(holdfast) { _ in
            try await eventually {
                "\(holdfast.caches.failures[.feed] as Any)".contains("does not watch \(schema).price")
            }
            try await server.execute("CREATE TABLE \(schema).price (id integer PRIMARY KEY)", as: PostgresServer.role)
            try await eventually { holdfast.caches.failures[.feed] == nil }
            for id in 1...4 {
                _ = try await prices.value(for: id, tags: TableTags().row(id, of: "price")) { 0 }
                try await server.execute("INSERT INTO \(schema).price VALUES (\(id))")
                try await eventually { try await prices.get(id) == nil }
            }
            _ = try await prices.value(for: 9, tags: TableTags().row(9, of: "price")) { 0 }
            try await holdfast.invalidateFollowedTables()
            try await eventually { try await prices.get(9) == nil }
        }
        #expect(throws: LockError.self) { try holdfast.follow(["price"], invalidating: [prices]) }
    }

    @Test func `an entry follows the row of its primary key, whichever call has stored it`() async throws {
        let server = try await SharedServers.postgres.value
        let schema = "s\(UInt64.random(in: 0 ... .max))"
        let table = "\(schema).price"
        var configuration = HoldfastConfiguration()
        configuration.logsFailures = false
        let holdfast = try HoldfastService(
            url: await PostgresRoute.direct.url(schema: schema),
            configuration: configuration
        )
        let cache = try holdfast.caches.cache("prices", of: Int.self, keyedBy: Int.self)
        let prices = cache.withLoader { $0 }
        try holdfast.follow(table: table, byPrimaryKeyIn: prices)
        try await withHoldfast(holdfast) { _ in
            try await eventually { "\(holdfast.caches.failures[.feed] as Any)".contains("does not watch") }
            try await server.execute("CREATE TABLE \(table) (id integer PRIMARY KEY)", as: PostgresServer.role)
            try await eventually { holdfast.caches.failures[.feed] == nil }
            #expect(try await prices.value(for: 1) == 1)
            try cache.set(2, for: 2)
            for id in 1...2 {
                try await server.execute("INSERT INTO \(table) VALUES (\(id))")
                try await eventually { cache.cached(id) == nil }
            }
        }
    }

    enum Stores: CaseIterable {
        case cachesInMemory
        case tableBesideLocks
        case tableBesideCaches
        case tableElsewhere
        case tableAfterMissingOne
    }

    @Test(arguments: Stores.allCases)
    func `follow finds the database of its table`(stores: Stores) async throws {
        let server = try await SharedServers.postgres.value
        let schema = "s\(UInt64.random(in: 0 ... .max))"
        let table = "\(schema).price"
        try await server.execute(
            "CREATE SCHEMA \(schema); CREATE TABLE \(table) (id integer PRIMARY KEY)",
            as: PostgresServer.role
        )
        let url = server.url() + "&schema=\(schema)"
        let otherURL = server.url(as: "postgres", in: "postgres") + "&schema=\(schema)"
        let holdfast =
            switch stores {
            case .cachesInMemory: try HoldfastService(url: url, cachesURL: "memory:")
            case .tableBesideLocks, .tableAfterMissingOne: try HoldfastService(url: url, cachesURL: otherURL)
            case .tableBesideCaches: try HoldfastService(url: otherURL, cachesURL: url)
            case .tableElsewhere: try HoldfastService(url: "memory:")
            }
        let prices = try holdfast.caches.cache("prices", of: Int.self, keyedBy: Int.self).withLoader { $0 }
        if stores == .tableElsewhere {
            try holdfast.follow(table: table, byPrimaryKeyIn: prices, databaseURL: url)
        } else if stores == .tableAfterMissingOne {
            prices.addTags { TableTags().row($0, of: table) }
            try holdfast.follow(["later", table], invalidating: [prices])
        } else {
            try holdfast.follow(table: table, byPrimaryKeyIn: prices)
        }
        try await withHoldfast(holdfast) { _ in
            try await eventually {
                try await server.execute("SELECT 1 FROM pg_trigger WHERE tgrelid = '\(table)'::regclass").count > 0
            }
            // The second change cannot be covered by the invalidation at the start of the feed.
            for id in 1...2 {
                _ = try await prices.value(for: id)
                try await server.execute("INSERT INTO \(table) VALUES (\(id))")
                try await eventually { prices.cached(id) == nil }
            }
        }
    }

    @Test func `another store has no tables`() throws {
        try HoldfastService(postgres: "memory:").follow(["price"], invalidating: [])
        for cachesURL in [nil, "memory:"] {
            let holdfast = try HoldfastService(url: "sqlite:", cachesURL: cachesURL)
            let error = #expect(throws: LockError.self) { try holdfast.follow(["price"], invalidating: []) }
            #expect(error?.message.contains("databaseURL:") == true)
        }
    }

    @Test func `the variables of a Vapor service make a URL`() throws {
        var variables = ["DATABASE_HOST": "::1", "DATABASE_PASSWORD": "p@ss/ #%é", "DATABASE_NAME": "shop"]
        let url = HoldfastService.databaseURL { variables[$0] }
        #expect(url.uppercased() == "postgres://vapor_username:p%40ss%2F%20%23%25%C3%A9@[::1]:5432/shop".uppercased())
        #expect(try HoldfastService(postgres: url).locks.capabilities.name == "postgres")
        variables["DATABASE_URL"] = "memory:"
        #expect(HoldfastService.databaseURL { variables[$0] } == "memory:")
    }
}
