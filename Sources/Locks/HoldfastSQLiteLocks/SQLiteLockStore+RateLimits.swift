// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastSQLiteClient

extension SQLiteLockStore: RateLimitingStore {
    /// Takes permits of a rate limit by the machine's time since boot; see `RateLimitingStore`.
    ///
    /// A reboot frees all permits.
    ///
    /// - Parameters:
    ///   - permits: The number of permits, 0 to the capacity of the limit.
    ///   - resource: The name.
    ///   - limit: The limit.
    /// - Returns: The decision.
    /// - Throws: `LockError`.
    public func takePermits(
        _ permits: Int,
        of resource: Resource,
        within limit: RateLimit
    ) async throws -> RateLimitDecision {
        try limit.check(permits)
        return try await self.perform(isShort: true) { try $0.takePermits(permits, of: resource, within: limit) }
    }
}

/// The table of rate limits.
///
/// It is not part of the schema version: programs that do not know it ignore it. It is created when it is first needed.
extension LockTransaction {
    func takePermits(_ permits: Int, of resource: Resource, within limit: RateLimit) throws -> RateLimitDecision {
        let name = resource.name
        let old = try self.arrival(of: name)
        let (arrival, decision) = limit.take(permits, at: self.now, arrival: old)
        guard arrival != old else { return decision }
        if let arrival {
            try self.database.run(Self.saveArrival, binding: [name, arrival.nanoseconds])
            if old == nil { try self.database.run(Self.deleteOldest, binding: [self.now.nanoseconds]) }
        } else {
            try self.database.run("DELETE FROM rate_limits WHERE resource = ?", binding: [name])
        }
        return decision
    }

    private func arrival(of name: String) throws -> Timestamp? {
        let select = "SELECT arrival FROM rate_limits WHERE resource = ?"
        do {
            return try self.database.integer(select, binding: [name]).map { Timestamp(nanoseconds: $0) }
        } catch let error as SQLiteError where error.kind == .schema {
            // The table is missing, unless the file is damaged.
            try self.database.runOnce(Self.rateLimitTable)
            return nil
        }
    }

    private static let saveArrival =
        """
        INSERT INTO rate_limits VALUES (?, ?) ON CONFLICT (resource) DO UPDATE SET arrival = excluded.arrival
        """

    /// Removes two names whose permits are all free, for each new name, so that the table does not grow forever.
    private static let deleteOldest =
        """
        DELETE FROM rate_limits WHERE resource IN
            (SELECT resource FROM rate_limits WHERE arrival <= ? ORDER BY arrival LIMIT 2)
        """

    /// The definition of the table.
    ///
    /// All times belong to one boot, so the trigger deletes them when any program, also an older one, prepares the file
    /// for another boot.
    private static let rateLimitTable = """
        CREATE TABLE rate_limits (resource TEXT PRIMARY KEY, arrival INTEGER NOT NULL) STRICT, WITHOUT ROWID;
        CREATE INDEX rate_limit_ends ON rate_limits (arrival);
        CREATE TRIGGER rate_limits_of_boot AFTER UPDATE OF boot ON meta BEGIN DELETE FROM rate_limits; END;
        """
}
