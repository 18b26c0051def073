// SPDX-License-Identifier: Apache-2.0

import HoldfastTestSupport
import HoldfastTesting

/// A lasting change of the servers under a running service.
enum WorldChange: String, Sendable, CaseIterable {
    /// The data is gone.
    case wiped
    /// The data is that of an earlier backup.
    case restored
    /// The same, but the files are written in place, and stay open.
    case restoredInPlace = "restored-in-place"
    /// ZooKeeper's `maxSessionTimeout` is below the default session.
    case shorterSessions = "shorter-sessions"
    /// The names of the servers have other addresses.
    case newAddresses = "new-addresses"
    /// The server restarts, and it serves one of the two addresses of its name.
    case twoAddresses = "two-addresses"
    /// The endpoint leads to another primary, and the old one stays up without accepting writes.
    case demoted
    /// The endpoint leads to another primary, and the old one stays up and accepts writes.
    case leftAlone = "left-alone"
    case scriptsFlushed = "scripts-flushed"
    /// The rights of the user are taken, and given back.
    case rights
    case resharded
    case nodeReplaced = "node-replaced"
    /// The address of a dead master belongs to another cluster.
    case foreignNode = "foreign-node"
    /// The schema of Holdfast is dropped, and a new process installs it again.
    case schemaDropped = "schema-dropped"
}

/// The servers of one run of the workload `recovery`, which end with this value.
protocol World {
    var url: String { get }
    /// The second URL of the service, if it has one.
    var cachesURL: String? { get }
    /// The database with the products, if it is the store.
    var database: String? { get }
    /// Further environment variables of the service, as `NAME=VALUE`.
    var environment: [String] { get }
    /// Makes the backup that the change may need.
    func backUp() async throws
    /// Makes the change, and returns when the servers have settled.
    func change() async throws
}

extension World {
    var cachesURL: String? { nil }
    var database: String? { nil }
    var environment: [String] { [] }

    func backUp() {}
}

extension StoreKind {
    /// The changes that are tried on this store.
    var worldChanges: [WorldChange] {
        switch self {
        case .zookeeper: [.wiped, .restored, .shorterSessions, .newAddresses, .twoAddresses]
        case .redis, .majority, .sentinel: [.demoted, .leftAlone, .restored, .scriptsFlushed, .rights]
        case .cluster: [.resharded, .nodeReplaced, .foreignNode]
        case .postgres: [.demoted, .leftAlone, .restored, .schemaDropped]
        case .sqlite: [.wiped, .restored, .restoredInPlace]
        case .pgbouncer, .own: []
        }
    }

    /// Starts the servers for one of those changes.
    func world(for change: WorldChange, in directory: String) async throws -> any World {
        switch self {
        case .zookeeper: try await ZooKeeperWorld(change, in: directory)
        case .redis: try await RedisWorld(change, primaries: 1)
        case .majority: try await RedisWorld(change, primaries: 3)
        case .sentinel: try await SentinelWorld(change)
        case .cluster: try await ClusterWorld(change)
        case .postgres, .pgbouncer: try await PostgresWorld(change, in: directory)
        case .sqlite: DirectoryWorld(kind: change, parent: directory)
        case .own: throw Failure("the workload recovery does not run on STORE")
        }
    }
}

/// A directory with the SQLite files of locks and caches.
struct DirectoryWorld: World {
    /// Copies both databases from one directory to another one with SQLite's backup API.
    private static let copy = """
        import sqlite3, sys
        for name in ("locks.db", "cache.db"):
            sqlite3.connect(f"{sys.argv[1]}/{name}").backup(sqlite3.connect(f"{sys.argv[2]}/{name}"))
        """

    let kind: WorldChange
    let parent: String

    var url: String { "file:\(self.store)" }
    private var store: String { "\(self.parent)/store" }
    private var backup: String { "\(self.parent)/backup" }

    func backUp() async throws {
        try await ChildProcess.shell(
            "mkdir -m 700 \(self.backup); python3 -c '\(Self.copy)' \(self.store) \(self.backup)"
        )
    }

    func change() async throws {
        switch self.kind {
        case .restored:
            // The service creates the directory again as soon as it is gone.
            try await ChildProcess.shell(
                "until mv -T \(self.backup) \(self.store); do mv -T \(self.store) $(mktemp -d -p \(self.parent)); done"
            )
        case .restoredInPlace: try await ChildProcess.shell("python3 -c '\(Self.copy)' \(self.backup) \(self.store)")
        default: try await ChildProcess.shell("until rm -r \(self.store); do :; done")
        }
        // The running service gets to the feed's restored position first; a new process would mend the old entry for it.
        try await Task.sleep(for: .seconds(2))
    }
}
