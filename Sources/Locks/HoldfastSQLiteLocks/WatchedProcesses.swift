// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem

/// The processes ahead of waiting requests, which are read again only when the file has changed.
///
/// If a lock has many holders, only those whose leases end first are included.
struct WatchedProcesses: Sendable {
    /// The maximum number of resources to watch; requests for others rely on their own periodic checks.
    private static let maximumResources = 256
    /// The number of waiters to watch at the front of each queue; a dead one behind them is found when it gets there.
    private static let maximumWaiters = 16

    private var version: Int64 = -1
    private var changes = -1
    private var resources: Set<Resource> = []
    private var processes: [ProcessKey: Set<String>] = [:]

    /// Reads the processes ahead of the waiting requests, if the file has changed since the last call.
    ///
    /// - Parameters:
    ///   - database: The database.
    ///   - waiting: The waiting requests of this store object.
    /// - Returns: Those of the requests that were granted but have not claimed the grant yet.
    /// - Throws: An error of the database.
    mutating func refresh(_ database: SQLiteDatabase, waiting: [Resource: Set<RequestID>]) throws -> [RequestID] {
        let resources = Set(waiting.keys.prefix(Self.maximumResources))
        // `data_version` changes with commits of other connections, `total_changes` with those of this one.
        let version = try database.integer("PRAGMA data_version") ?? 0
        let changes = database.totalChanges
        guard version != self.version || changes != self.changes || resources != self.resources else { return [] }
        self.version = version
        self.changes = changes
        self.resources = resources
        self.processes = [:]
        var granted: [RequestID] = []
        for resource in resources {
            let found = try database.rows(
                Self.query,
                binding: [resource.name, Limits.maximumBlockers, Self.maximumWaiters]
            ) {
                row in
                (
                    id: RequestID(high: UInt64(bitPattern: row.integer(0)), low: UInt64(bitPattern: row.integer(1))),
                    process: ProcessKey(pid: row.integer(2), started: row.integer(3), namespace: row.text(4)),
                    isHandedOver: row.integer(5) != 0
                )
            }
            for request in found {
                self.processes[request.process, default: []].insert(resource.name)
                if request.isHandedOver, waiting[resource]?.contains(request.id) == true { granted.append(request.id) }
            }
        }
        return granted
    }

    /// Returns the resources for which a dead process holds a lock or waits.
    func resourcesOfDeadProcesses() -> Set<String> {
        self.processes.reduce(into: []) { if $1.key.isDead { $0.formUnion($1.value) } }
    }

    private static let query = """
        SELECT high, low, pid, started, namespace, accepted = 0 FROM (
            SELECT * FROM grants WHERE resource = ?1 ORDER BY token LIMIT 1
        ) WHERE mode = 'exclusive'
        UNION ALL
        SELECT * FROM (
            SELECT high, low, pid, started, namespace, accepted = 0 FROM grants INDEXED BY crowd_ends
            WHERE resource = ?1 AND mode <> 'exclusive' ORDER BY expires LIMIT ?2
        )
        UNION ALL
        SELECT * FROM (
            SELECT high, low, pid, started, namespace, 0 FROM waiters WHERE resource = ?1 ORDER BY rank, place LIMIT ?3
        )
        """
}
