// SPDX-License-Identifier: Apache-2.0

import HoldfastHummingbird
import HoldfastKit
import Hummingbird
import ShopAPI

extension Shop.Page: Hummingbird.ResponseEncodable, Hummingbird.ResponseGenerator {}

/// Ten shared caches with a tag for each row, as in Docs/Cache/Cache.md and Invalidation.md.
struct Catalogue {
    let caches: [Shop.Table: SharedCache<Int, Shop.Row>]
    private let database: Database
    private let hasSummaries: Bool

    init(_ holdfast: HoldfastService, database: Database, release: Int) throws {
        var caches: [Shop.Table: SharedCache<Int, Shop.Row>] = [:]
        for table in Shop.Table.allCases {
            caches[table] = try holdfast.caches.sharedCache(table.rawValue, of: Shop.Row.self, keyedBy: Int.self) {
                Self.configure(&$0.options)
            }
        }
        self.caches = caches
        self.database = database
        self.hasSummaries = !release.isMultiple(of: 2)
    }

    static func configure(_ options: inout CacheOptions) {
        options.timeToLive = .seconds(Shop.timeToLive)
        options.staleWhileRevalidate = .seconds(Shop.staleTime / 2)
        options.staleIfError = .seconds(Shop.staleTime)
        options.hardTimeout = .seconds(Shop.loadTimeout)
    }

    func addRoutes(to router: Router<BasicRequestContext>) {
        for (table, cache) in self.caches {
            router.get("\(table.rawValue)/:id") { _, context in
                let ids = try context.parameters.require("id").split(separator: ",").compactMap { Int($0) }
                return try await Shop.Page(
                    rows: ids.count == 1 ? [self.row(ids[0], of: table)] : self.rows(ids, of: table)
                )
            }
            guard !table.isWatched else { continue }
            router.put("\(table.rawValue)/:id/:version") { _, context in
                let id = try context.parameters.require("id", as: Int.self)
                let version = try context.parameters.require("version", as: Int.self)
                _ = try await self.database.query(
                    "UPDATE \(table) SET version = greatest(version, \(version)) WHERE id = \(id)"
                )
                try await cache.remove(id)
                return HTTPResponse.Status.ok
            }
        }
    }

    func row(_ id: Int, of table: Shop.Table) async throws -> Shop.Row {
        guard let cache = self.caches[table] else { throw HTTPError(.notFound) }
        let options = cache.options.with { $0.tags = TableTags().row(id, of: table.rawValue) }
        return try await cache.value(for: id, options: options) { context in
            let row = try await self.load([id], of: table)[id] ?? Shop.Row(id, of: table)
            if context.stale?.entityTag == "\(row.version)" { return try context.notModified() }
            context.entityTag = "\(row.version)"
            return row
        }
    }

    private func rows(_ ids: [Int], of table: Shop.Table) async throws -> [Shop.Row] {
        guard let cache = self.caches[table] else { throw HTTPError(.notFound) }
        let rows = cache.withBatchLoader { missing, context in
            for id in missing { try context.set(tags: TableTags().row(id, of: table.rawValue), for: id) }
            return try await self.load(missing, of: table)
        }
        let found = try await rows.values(for: ids)
        return ids.compactMap { found[$0] }
    }

    /// Queries the database: images and reviews as streams, and a report takes 0.3 s to compute.
    private func load(_ ids: [Int], of table: Shop.Table) async throws -> [Int: Shop.Row] {
        let statement = """
            SELECT id, version, line FROM \(table), unnest(lines) AS line\(table == .report ? ", pg_sleep(0.3)" : "") \
            WHERE id IN (\(ids.map(String.init).joined(separator: ",")))
            """
        var rows: [Int: Shop.Row] = [:]
        func add(_ columns: [String]) {
            guard let id = Int(columns[0]), let version = Int(columns[1]) else { return }
            rows[id, default: Shop.Row(id, of: table)].lines.append(columns[2])
            rows[id]?.version = version
            if self.hasSummaries { rows[id]?.summary = columns[2] }
        }
        if [.image, .review].contains(table) {
            for try await columns in self.database.stream(statement) { add(columns) }
        } else {
            for columns in try await self.database.query(statement) { add(columns) }
        }
        return rows
    }
}
