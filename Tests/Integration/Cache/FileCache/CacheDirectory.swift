// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastFileCache
import HoldfastSQLiteClient
import HoldfastTestSupport
import HoldfastTesting
import Testing

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// The directory of a test's cache, with a clock for its tiers.
final class CacheDirectory: Sendable {
    let path: String
    let time = FileCacheTime()

    init() throws { self.path = try TemporaryDirectory.make(prefix: "holdfast-cache-") }

    deinit { TemporaryDirectory.remove(self.path) }

    /// Another client of the tier, as in another process.
    func tier(_ change: (inout FileCacheConfiguration) -> Void = { _ in }) throws -> FileCacheTier {
        var configuration = FileCacheConfiguration(directory: self.path)
        change(&configuration)
        return try FileCacheTier(configuration, time: self.time)
    }

    /// The names of the files with large values.
    var values: [String] {
        let all = (try? FileManager.default.subpathsOfDirectory(atPath: self.path + "/values")) ?? []
        return all.filter { $0.contains("/") }
    }

    /// Runs a statement on the database, as another program could.
    func run(_ statement: String) throws {
        let database = try SQLiteDatabase(path: self.path + "/cache.db", busyTimeout: BusyTimeout(limit: .seconds(10)))
        try database.run(statement)
    }
}

extension CacheTier {
    /// Writes an entry without a condition.
    func write(_ key: String, _ payload: [UInt8], token: UInt64 = 0) async throws {
        let write = TierWrite(key: key, payload: payload, timeToLive: .seconds(3600), token: token)
        let replies = try await self.write([write], in: "test")
        guard case .written? = replies.first else { throw CacheError(.conflict, "refused") }
    }

    /// Reads an entry.
    func entry(_ key: String) async throws -> TierEntry {
        try #require(try await self.read([key], in: "test").entries.first)
    }
}
