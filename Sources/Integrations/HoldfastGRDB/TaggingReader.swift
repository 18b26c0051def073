// SPDX-License-Identifier: Apache-2.0

public import GRDB

/// A database reader that tags a cache entry with the tables from which the entry is loaded.
///
/// ```swift
/// let page = try await pages.value(for: id, from: database) { db in
///     guard let team = try db.fetchOne(Team.filter(id: id)) else { throw NotFound() }
///     return Page(team: team, players: try db.fetchAll(team.players))
/// }
/// ```
///
/// All requests in one closure read the same snapshot of the database.
public struct TaggingReader {
    let tracker: ReadTracker

    /// Reads the database with any function of GRDB.
    ///
    /// ```swift
    /// let count = try db.read(Player.all()) { db in try Player.fetchCount(db) }
    /// ```
    ///
    /// - Parameters:
    ///   - regions: Requests, tables, or a `DatabaseRegion`. The entry is tagged with their tables and with all
    ///     tables that the closure reads. If there is none, it is tagged with all tables.
    ///   - body: Reads the database.
    /// - Returns: The result of the closure.
    /// - Throws: `CacheError` with code `invalidArgument` if a table is not observed, or the error of the closure.
    public func read<Result>(
        _ regions: any DatabaseRegionConvertible...,
        body: (Database) throws -> Result
    ) throws -> Result {
        var region = regions.isEmpty ? DatabaseRegion.fullDatabase : DatabaseRegion()
        for one in regions { region.formUnion(try one.databaseRegion(self.tracker.db)) }
        try self.tracker.report(region)
        return try body(self.tracker.db)
    }
}

// These methods correspond to the fetching methods of GRDB's requests. There is one for each kind of result: records,
// values, and values that are read directly from the statement.
extension TaggingReader {
    /// Fetches all records of a request.
    ///
    /// - Parameter request: The request.
    /// - Returns: The records.
    /// - Throws: The same errors as ``read(_:body:)``.
    public func fetchAll<Request: FetchRequest>(_ request: Request) throws -> [Request.RowDecoder]
    where Request.RowDecoder: FetchableRecord {
        try self.tracker.fetch(request) { try request.fetchAll($0) }
    }

    /// Fetches the first record of a request.
    ///
    /// - Parameter request: The request.
    /// - Returns: The record, or `nil` if there is none.
    /// - Throws: The same errors as ``read(_:body:)``.
    public func fetchOne<Request: FetchRequest>(_ request: Request) throws -> Request.RowDecoder?
    where Request.RowDecoder: FetchableRecord {
        try self.tracker.fetch(request) { try request.fetchOne($0) }
    }

    /// Fetches the first column of all rows of a request.
    ///
    /// - Parameter request: The request.
    /// - Returns: The values.
    /// - Throws: The same errors as ``read(_:body:)``.
    public func fetchAll<Request: FetchRequest>(_ request: Request) throws -> [Request.RowDecoder]
    where Request.RowDecoder: DatabaseValueConvertible {
        try self.tracker.fetch(request) { try request.fetchAll($0) }
    }

    /// Fetches the first column of the first row of a request.
    ///
    /// - Parameter request: The request.
    /// - Returns: The value, or `nil` if there is no row or the value is `NULL`.
    /// - Throws: The same errors as ``read(_:body:)``.
    public func fetchOne<Request: FetchRequest>(_ request: Request) throws -> Request.RowDecoder?
    where Request.RowDecoder: DatabaseValueConvertible {
        try self.tracker.fetch(request) { try request.fetchOne($0) }
    }

    /// Fetches the first column of all rows of a request.
    ///
    /// - Parameter request: The request.
    /// - Returns: The values.
    /// - Throws: The same errors as ``read(_:body:)``.
    public func fetchAll<Request: FetchRequest>(_ request: Request) throws -> [Request.RowDecoder]
    where Request.RowDecoder: DatabaseValueConvertible & StatementColumnConvertible {
        try self.tracker.fetch(request) { try request.fetchAll($0) }
    }

    /// Fetches the first column of the first row of a request.
    ///
    /// - Parameter request: The request.
    /// - Returns: The value, or `nil` if there is no row or the value is `NULL`.
    /// - Throws: The same errors as ``read(_:body:)``.
    public func fetchOne<Request: FetchRequest>(_ request: Request) throws -> Request.RowDecoder?
    where Request.RowDecoder: DatabaseValueConvertible & StatementColumnConvertible {
        try self.tracker.fetch(request) { try request.fetchOne($0) }
    }

    /// Returns the number of rows of a request.
    ///
    /// - Parameter request: The request.
    /// - Returns: The number of rows.
    /// - Throws: The same errors as ``read(_:body:)``.
    public func fetchCount(_ request: some FetchRequest) throws -> Int {
        try self.tracker.fetch(request) { try request.fetchCount($0) }
    }
}
