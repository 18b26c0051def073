// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastConsole
package import HoldfastCore
import HoldfastKit
import HoldfastPostgres
import HoldfastPostgresClient
import HoldfastRedis
import HoldfastSQLiteClient
import HoldfastSQLiteLocks
import HoldfastSystem
import HoldfastZooKeeper

/// Creates the store for a URL; it adds those that `HoldfastKit` lacks.
package enum StoreFactory {
    /// Creates a store.
    ///
    /// - Parameter url: The URL of the store.
    /// - Returns: The store.
    /// - Throws: ``CommandFailure`` or `LockError`.
    package static func make(_ url: StoreURL) throws -> any LockStore {
        if case .postgres(let url) = url { return PostgresLockStore(PostgresPool(url)) }
        if case .zookeeper(let url) = url { return try ZooKeeperLockStore(url: url) }
        guard let store = try url.shared.lockStore() else {
            let message = "\(url) keeps entries of caches and no locks; use \(StoreKind.with(.locks).forms)"
            throw CommandFailure(ExitStatus.configuration, message: message)
        }
        if store is RedisLockStore {
            if StoreURL.namesNoHost(url.text) {
                Output.note("the store's URL names no host; using Redis on this machine, which no other one shares")
            }
        } else if let store = store as? RedisQuorumLockStore {
            store.onClockAlarm { alarm in
                let what = alarm.isJump ? "jumped by" : "differs from the others by"
                Output.note(
                    "the clock of Redis server \(alarm.server) \(what) \(alarm.by.brief); its leases can end too early or too late"
                )
            }
        }
        return store
    }

    /// Creates a store that can run its callers on its own thread.
    ///
    /// - Parameter url: The URL of the store.
    /// - Returns: The store.
    /// - Throws: ``CommandFailure`` if the store has no such thread, or `LockError`.
    package static func makeRunningCallers(_ url: StoreURL) throws -> any LockStore {
        switch url.locks {
        case .sqlite(let path): return SQLiteLockStore(path: path, offersExecutor: true)
        case .redis(let text) where !RedisQuorumConfiguration.names(severalIn: text):
            return try RedisLockStore(url: "\(text)\(text.contains("?") ? "&" : "?")executor=loop")
        case .memory, .redis, .postgres, .zookeeper, .directory, .cacheServer:
            throw CommandFailure(
                ExitStatus.configuration,
                message: "--executor loop needs \(StoreKind.with(.executor).names)"
            )
        }
    }

    /// The executor on the thread of the store; `nil` if it has none.
    package static func executor(of store: any LockStore) -> (any TaskExecutor)? {
        (store as? RedisLockStore)?.executor ?? (store as? SQLiteLockStore)?.executor
    }

    /// The session timeout, after which the locks of a dead holder are free; `nil` for stores that use leases.
    ///
    /// - Throws: `LockError` if the URL is not valid.
    package static func session(of url: StoreURL) throws -> Duration? {
        guard case .zookeeper(let text) = url else { return nil }
        return try ZooKeeperConfiguration(url: text).sessionTimeout
    }

    /// The name of a store for output, without credentials and with the path of the default file.
    package static func name(of url: StoreURL) -> String {
        guard url == .sqlite(path: nil), let path = SQLiteLockStore(path: nil).path else { return url.description }
        return "sqlite:\(path)"
    }

    /// The path of a lock file that nobody made yet; `nil` for a store that exists or has no file.
    package static func missingFile(of url: StoreURL) -> String? {
        guard case .sqlite(let path) = url.locks, let file = SQLiteLockStore(path: path).path else { return nil }
        var files: [String] = [file]
        // A session with `XDG_STATE_HOME` also uses the default file that cron has made without it.
        if path == nil, let home = Environment.process["HOME"], let usual = LockFilePath.defaultFile(["HOME": home]) {
            files.append(usual)
        }
        let isMissing = files.allSatisfy { (file: String) in access(file, F_OK) != 0 && errno == ENOENT }
        return isMissing ? file : nil
    }

    /// The versions of the libraries that the stores use.
    package static var libraries: [(name: String, version: String)] {
        [
            ("hiredis", HiredisVersion.text), ("SQLite", SQLiteVersion.linked.description),
            ("libpq", Libpq.version), ("ZooKeeper client", ZooKeeperClientVersion.text),
        ]
    }
}
