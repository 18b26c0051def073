// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient

/// The SQL statements, each of which is prepared once per connection.
extension LockTransaction {
    /// Returns all grants of a resource, ordered by token.
    func grants(of resource: String) throws -> [GrantRow] {
        try self.database.rows(Self.selectGrants, binding: [resource]) { try GrantRow($0) }
    }

    /// Returns the grants that decide whether another request can be granted, ordered by token.
    ///
    /// These are the grants whose leases end first, and the one in update mode. They decide for all, because the grants
    /// of a resource are either a single exclusive one, or only permits, or shared ones with at most one in update
    /// mode.
    func decidingGrants(of resource: String) throws -> [GrantRow] {
        guard
            let first = try self.database.first(Self.selectFirstGrant, binding: [resource], read: { try GrantRow($0) })
        else {
            return []
        }
        if first.mode == .exclusive { return [first] }
        var grants = try self.database.rows(Self.selectSoonestGrants, binding: [resource, Entry.mostGrants]) {
            try GrantRow($0)
        }
        if grants.count == Entry.mostGrants, !first.mode.isPermit, !grants.contains(where: { $0.mode == .update }) {
            grants += try self.database.rows(Self.selectUpdater, binding: [resource]) { try GrantRow($0) }
        }
        return grants.sorted { $0.token < $1.token }
    }

    func grant(_ id: RequestID, of resource: String) throws -> GrantRow? {
        try self.database.first(Self.selectGrant, binding: [resource] + Self.words(of: id)) { try GrantRow($0) }
    }

    /// Returns the number of granted permits and of waiting requests of a resource.
    func counts(of resource: String) throws -> (permits: Int, waiters: Int) {
        try self.database.first("SELECT permits, waiters FROM crowds WHERE resource = ?", binding: [resource]) {
            (permits: Int($0.integer(0)), waiters: Int($0.integer(1)))
        } ?? (permits: 0, waiters: 0)
    }

    /// Returns the number of requests ahead of a waiting one.
    ///
    /// The function counts from the nearer end of the queue if one is near. Most calls are for new requests, which are
    /// last, and for those that are next.
    func position(of waiter: WaiterRow, of resource: String) throws -> Int {
        let before = try self.integer(Self.countBefore, binding: [resource, waiter.rank, waiter.arrival, Self.nearEnd])
        if before < Self.nearEnd { return Int(before) }
        let behind = try self.integer(Self.countBehind, binding: [resource, waiter.rank, waiter.arrival])
        return try self.counts(of: resource).waiters - 1 - Int(behind)
    }

    /// The number of places that count as near the front of the queue.
    private static let nearEnd = 16

    func waiters(of resource: String) throws -> [WaiterRow] {
        try self.database.rows(Self.selectWaiters, binding: [resource]) { try WaiterRow($0) }
    }

    func firstWaiter(of resource: String) throws -> WaiterRow? {
        try self.database.first(Self.selectFirstWaiter, binding: [resource]) { try WaiterRow($0) }
    }

    func firstFairWaiter(of resource: String, before rank: Int64, arrival: Int64) throws -> WaiterRow? {
        try self.database.first(Self.selectFairWaiter, binding: [resource, rank, arrival]) { try WaiterRow($0) }
    }

    func waiter(of resource: String, behind other: WaiterRow) throws -> WaiterRow? {
        try self.database.first(Self.selectNextWaiter, binding: [resource, other.rank, other.arrival]) {
            try WaiterRow($0)
        }
    }

    func waiter(_ id: RequestID, of resource: String) throws -> WaiterRow? {
        try self.database.first(
            Self.selectWaiter,
            binding: [resource, Int64(bitPattern: id.high), Int64(bitPattern: id.low)]
        ) {
            try WaiterRow($0)
        }
    }

    /// Returns the token for the next grant; storing the grant raises the counter.
    func nextToken() throws -> Int64 { try self.integer("SELECT token + 1 FROM meta") }

    /// Raises the counter and returns the new token, for a grant that is changed in place.
    func takeToken() throws -> Int64 { try self.integer("UPDATE meta SET token = token + 1 RETURNING token") }

    /// Raises the counter to at least a given value, because the log with the latest tokens can have been lost.
    func raiseTokens(above least: Int64) throws {
        try self.database.run("UPDATE meta SET token = ?1 WHERE token < ?1", binding: [least])
    }

    /// Stores the changed mode, token and upgrade request of a grant.
    func update(_ grant: GrantRow, of resource: String, was token: Int64) throws {
        try self.database.run(
            """
            UPDATE grants SET mode = ?1, token = ?2, upgrade = ?3, holding = ?4 WHERE resource = ?5 AND token = ?6
            """,
            binding: [
                grant.mode.description, grant.token, grant.upgradingSince?.nanoseconds,
                References.text(grant.upgradeHolding), resource, token,
            ]
        )
    }

    /// Returns the resources that an owner waits for.
    func waits(of owner: OwnerID) throws -> [Resource] {
        try self.database.rows(
            """
            SELECT resource FROM waiters WHERE instance = ?1 AND serial = ?2
            UNION SELECT resource FROM grants WHERE upgrade IS NOT NULL AND instance = ?1 AND serial = ?2
            """,
            binding: [Int64(bitPattern: owner.process.instance), Int64(bitPattern: owner.serial)]
        ) { $0.text(0) }.compactMap { try? Resource($0) }
    }

    func insert(_ grant: GrantRow, for resource: String) throws {
        try self.database.run(Self.insertGrant) { parameters in
            parameters.append(resource)
            grant.bind(to: &parameters)
        }
    }

    /// Returns the token for a request that can be granted without reading the queue or expired entries.
    ///
    /// - Returns: The token; `nil` if the file has an entry for the request, or any for the resource besides compatible
    ///   holders.
    func uncontendedToken(for request: LockRequest) throws -> Int64? {
        let key = Self.values(of: request.key)
        if let token = try self.database.integer(Self.tokenIfIdle, binding: key) { return token }
        return switch request.mode {
        case .shared: try self.database.integer(Self.tokenOfReader, binding: key + [self.now.nanoseconds])
        case .permit(of: let count):
            try self.database.integer(Self.tokenOfPermit, binding: key + [self.now.nanoseconds, count])
        case .exclusive, .update: nil
        }
    }

    func hasEnded(_ id: RequestID) throws -> Bool {
        try self.database.integer("SELECT 1 FROM ended WHERE high = ? AND low = ?", binding: Self.words(of: id)) != nil
    }

    func insert(_ waiter: WaiterRow, for resource: String) throws {
        try self.database.run(Self.insertWaiter) { parameters in
            parameters.append(resource)
            waiter.bind(to: &parameters)
        }
    }

    func delete(_ grant: GrantRow, of resource: String) throws {
        try self.database.run("DELETE FROM grants WHERE resource = ? AND token = ?", binding: [resource, grant.token])
    }

    func delete(_ waiter: WaiterRow, of resource: String) throws {
        try self.database.run(
            "DELETE FROM waiters WHERE resource = ? AND rank = ? AND place = ?",
            binding: [resource, waiter.rank, waiter.arrival]
        )
    }

    /// Records that a request ended, and occasionally removes the oldest records.
    func remember(_ id: RequestID) throws {
        try self.database.run(
            "INSERT OR REPLACE INTO ended (high, low, since) VALUES (?, ?, ?)",
            binding: Self.words(of: id) + [self.now.nanoseconds]
        )
        // Request IDs are random, so this happens for one in 1024 requests, whichever process ends them.
        guard id.low & 0x3FF == 0 else { return }
        try self.database.run(
            """
            DELETE FROM ended WHERE since <= (SELECT since FROM ended ORDER BY since DESC LIMIT 1 OFFSET ?)
            """,
            binding: [Limits.rememberedRequests]
        )
    }

    // MARK: - Running statements

    static func values(of key: GrantKey) -> [(any SQLiteValue)?] {
        [key.resource.name, Int64(bitPattern: key.id.high), Int64(bitPattern: key.id.low)]
    }

    static func words(of id: RequestID) -> [(any SQLiteValue)?] {
        [Int64(bitPattern: id.high), Int64(bitPattern: id.low)]
    }

    /// Returns the first column of the first row of a statement that always returns one.
    func integer(_ sql: String, binding values: [(any SQLiteValue)?] = []) throws -> Int64 {
        guard let value = try self.database.integer(sql, binding: values) else {
            throw LockError(.storeCorrupted, "the lock file is damaged: its table meta is empty; move the file away")
        }
        return value
    }

    private static let selectGrants =
        "SELECT \(GrantRow.allColumns) FROM grants WHERE resource = ? ORDER BY token"
    private static let selectFirstGrant = selectGrants + " LIMIT 1"
    private static let selectSoonestGrants =
        """
        SELECT \(GrantRow.allColumns) FROM grants INDEXED BY crowd_ends WHERE resource = ? AND mode <> 'exclusive'
        ORDER BY expires LIMIT ?
        """
    private static let selectUpdater =
        "SELECT \(GrantRow.allColumns) FROM grants INDEXED BY updating WHERE resource = ? AND mode = 'update'"
    private static let selectGrant =
        """
        SELECT \(GrantRow.allColumns) FROM grants
        WHERE resource = ?1 AND token = \(ContentionIndexes.token(resource: "?1", high: "?2", low: "?3"))
        """
    private static let countBefore =
        """
        SELECT count(*) FROM (SELECT 1 FROM waiters WHERE resource = ? AND (rank, place) < (?, ?) LIMIT ?)
        """
    private static let countBehind =
        "SELECT count(*) FROM waiters WHERE resource = ? AND (rank, place) > (?, ?)"
    private static let selectWaiters =
        "SELECT \(WaiterRow.columns) FROM waiters WHERE resource = ? ORDER BY rank, place"
    private static let selectFirstWaiter =
        "SELECT \(WaiterRow.columns) FROM waiters WHERE resource = ? ORDER BY rank, place LIMIT 1"
    private static let selectFairWaiter =
        """
        SELECT \(WaiterRow.columns) FROM waiters WHERE resource = ? AND (rank, place) < (?, ?) AND barging = 0
        ORDER BY rank, place LIMIT 1
        """
    private static let selectNextWaiter =
        """
        SELECT \(WaiterRow.columns) FROM waiters WHERE resource = ? AND (rank, place) > (?, ?)
        ORDER BY rank, place LIMIT 1
        """
    private static let selectWaiter =
        """
        SELECT \(WaiterRow.columns) FROM waiters INDEXED BY waiter_ids WHERE resource = ? AND high = ? AND low = ?
        """
    private static let insertGrant = LockTransaction.insertion(into: "grants", columns: GrantRow.columns)
    private static let insertWaiter = LockTransaction.insertion(into: "waiters", columns: WaiterRow.columns)

    private static let tokenIfIdle = token(
        where:
            "NOT EXISTS (SELECT 1 FROM grants WHERE resource = ?1)"
    )
    private static let tokenOfReader = token(
        beside:
            "(SELECT mode FROM grants WHERE resource = ?1 ORDER BY token LIMIT 1) IN ('shared', 'update')"
    )
    private static let tokenOfPermit = token(
        beside:
            """
            (SELECT mode FROM grants WHERE resource = ?1 ORDER BY token LIMIT 1) GLOB 'permit:*'
                AND (SELECT permits FROM crowds WHERE resource = ?1) < ?5
            """
    )

    /// Returns a query for the token of a further holder: ?1 is the resource, ?2 and ?3 are the ID, ?4 is the time.
    ///
    /// The query finds nothing if a lease has expired, because a lock delay can follow it.
    private static func token(beside condition: String) -> String {
        token(
            where:
                """
                \(condition)
                    AND NOT EXISTS (SELECT 1 FROM grants INDEXED BY crowd_ends
                        WHERE resource = ?1 AND mode <> 'exclusive' AND expires <= ?4)
                    AND NOT EXISTS (SELECT 1 FROM grants INDEXED BY updating
                        WHERE resource = ?1 AND mode = 'update' AND upgrade IS NOT NULL)
                    AND NOT EXISTS (SELECT 1 FROM grants INDEXED BY crowd_ids
                        WHERE low = ?3 AND high = ?2 AND mode <> 'exclusive')
                """
        )
    }

    /// Returns a query for the next token under a condition: ?1 is the resource, ?2 and ?3 are the ID.
    ///
    /// An `INSERT … SELECT … RETURNING` could also store the grant, but SQLite builds two temporary tables for that.
    private static func token(where condition: String) -> String {
        """
        SELECT token + 1 FROM meta
        WHERE NOT EXISTS (SELECT 1 FROM ended WHERE high = ?2 AND low = ?3)
            AND \(condition)
            AND NOT EXISTS (SELECT 1 FROM waiters WHERE resource = ?1)
            AND NOT EXISTS (SELECT 1 FROM rests WHERE resource = ?1)
        """
    }

    private static func insertion(into table: String, columns: String) -> String {
        let parameters = String(repeating: ", ?", count: columns.split(separator: ",").count)
        return "INSERT INTO \(table) (resource, \(columns)) VALUES (?\(parameters))"
    }
}
