// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastPostgres
import HoldfastRedis
import HoldfastSQLiteLocks
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import HoldfastZooKeeper

/// A store that a run can use.
enum StoreKind: String, Sendable, CaseIterable {
    case sqlite, redis, majority, sentinel, cluster, postgres, pgbouncer, zookeeper
    /// The user's own server, which gets no faults.
    case own

    static let withFaults = allCases.filter { $0 != .own }

    /// Starts the servers.
    func deploy(in directory: String) async throws -> any Deployment {
        switch self {
        case .sqlite:
            SQLiteDeployment(directory: directory, disk: SQLiteDisk.isAvailable ? try await SQLiteDisk() : nil)
        case .redis: try await RedisDeployment(persistence: .snapshots)
        case .majority: try await MajorityDeployment(restartGuard: JobWork.lease, persistence: .snapshots)
        case .sentinel: try await SentinelDeployment()
        case .cluster: try await ClusterDeployment()
        case .postgres, .pgbouncer: try await PostgresDeployment.withTables(isPooled: self == .pgbouncer)
        case .zookeeper: try await ZooKeeperDeployment()
        case .own: OwnDeployment()
        }
    }

    /// Creates the store for a URL; `nil` is the user's own.
    static func connect(to url: String?) throws -> any LockStore {
        let url = URLText.trimmed(url ?? Settings.ownStore ?? "")
        if url.hasPrefix("sqlite:/") { return SQLiteLockStore(path: String(url.dropFirst(7))) }
        if url.hasPrefix("zookeeper:") || url.hasPrefix("zk:") { return try ZooKeeperLockStore(url: url) }
        if url.hasPrefix("postgres") { return try PostgresLockStore(url: url) }
        guard url.hasPrefix("redis") || url.hasPrefix("unix:") else {
            throw Failure("STORE is the URL of Redis, PostgreSQL or ZooKeeper, or sqlite: with an absolute path")
        }
        return try RedisQuorumConfiguration.names(severalIn: url)
            ? RedisQuorumLockStore(url: url) : RedisLockStore(url: url)
    }
}

/// A fault of the servers.
struct ServerFault {
    /// What the documentation of the store allows it to lose.
    enum Loss {
        /// A majority loses the record of a job when its servers restart empty in turn.
        case records
        /// The server starts empty, or with its last snapshot.
        case everything
        /// A replica takes over, which can also bring removed cache entries back.
        case recentWrites
    }

    let name: String
    var loss: Loss?
    /// Causes the fault for a time, and ends it; the number chooses among the servers.
    let cause: (_ duration: Duration, _ choice: Int) async throws -> Void
}

extension ServerFault {
    /// Whether a server starts again, or another one takes its place.
    var isRestart: Bool { self.loss != nil || self.name.contains(/restart|crash|killed/) }

    /// A state that is switched on, and off again.
    static func state(_ name: String, set: @escaping (_ isOn: Bool) async throws -> Void) -> ServerFault {
        ServerFault(name: name) { duration, _ in
            try await set(true)
            try await Task.sleep(for: duration)
            try await set(false)
        }
    }
}

/// The servers of one run, which end with this value.
protocol Deployment {
    /// The name in the table.
    var title: String { get }
    /// The ports of the servers if workers can reach them through proxies.
    var ports: [UInt16] { get }
    /// The faults of the servers.
    var faults: [ServerFault] { get }
    /// The files to keep after a violation.
    var logs: [String] { get }
    /// Returns the URL for a client that reaches the servers at these ports; `nil` for the user's own.
    func url(through ports: [UInt16]) -> String?
    /// Returns the URL or the directory of a shared cache, if the store has one.
    func tier(through ports: [UInt16]) -> String?
    /// Waits until all servers work, and returns the ports of the masters if replicas can take their place.
    func settle() async throws -> Set<UInt16>
    /// Describes what the servers keep and should not, after all clients have ended.
    func leftovers(of order: Order) async throws -> [String]
}

extension Deployment {
    var ports: [UInt16] { [] }
    var faults: [ServerFault] { [] }
    var logs: [String] { [] }

    func tier(through ports: [UInt16]) -> String? { nil }
    func settle() async throws -> Set<UInt16> { [] }
    func leftovers(of order: Order) throws -> [String] { [] }

    func hosts(_ ports: [UInt16]) -> String { ports.map { "127.0.0.1:\($0)" }.joined(separator: ",") }
}

/// A lock file and a cache directory.
struct SQLiteDeployment: Deployment {
    let title = "SQLite"
    let directory: String
    /// The disk of the lock file; without it, only the workers fail.
    let disk: SQLiteDisk?

    var faults: [ServerFault] {
        guard let disk = self.disk else { return [] }
        return [
            .state("the disk is full", set: disk.setFull), .state("the files are read-only", set: disk.setReadOnly),
        ]
    }

    func url(through ports: [UInt16]) -> String? { "sqlite:" + (self.disk?.file ?? "\(self.directory)/locks.db") }
    func tier(through ports: [UInt16]) -> String? { "\(self.directory)/cache" }
}

/// The user's own server; it gets no cache, whose keys would stay for a month.
struct OwnDeployment: Deployment {
    let title = "`STORE`, without faults"

    func url(through ports: [UInt16]) -> String? { nil }
}

/// A server process that can fail.
protocol Server {
    func kill()
    func pause()
    func resume()
    /// Starts the server with the data that it had.
    func startAgain() async throws
}

extension Sequence where Element: Server {
    /// Kills the servers, and starts them again after some work.
    func down(during work: () async throws -> Void) async throws {
        for server in self { server.kill() }
        try await work()
        for server in self { try await server.startAgain() }
    }

    /// Stops the servers during some work.
    func paused(during work: () async throws -> Void) async throws {
        for server in self { server.pause() }
        try await work()
        for server in self { server.resume() }
    }
}

extension Array {
    /// Returns neighbouring elements, from a position that a random number chooses.
    func pick(_ count: Int, by choice: Int) -> [Element] { (0..<count).map { self[(choice + $0) % self.count] } }
}
