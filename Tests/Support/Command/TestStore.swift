// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCommands
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing

/// The stores on which tests run the program.
package enum TestStore: CaseIterable, Sendable {
    case sqlite, redis, postgres

    /// The URL of a store for one test.
    package func url(in directory: TestDirectory) async throws -> String {
        switch self {
        case .sqlite: return "sqlite:\(directory.fresh("locks")).db"
        case .postgres: return try await PostgresRoute.direct.url()
        case .redis:
            let server = try await SharedServers.redis.value
            return "\(server.url)?prefix=\(SharedServers.uniqueName()):&timeout=20s"
        }
    }

    /// Waits until requests of other processes wait for a lock.
    ///
    /// - Parameters:
    ///   - count: The number of requests.
    ///   - name: The name of the lock.
    ///   - url: The URL of the store.
    package static func untilWaiting(_ count: Int = 1, for name: String, in url: String) async throws {
        let resource = try Resource(name)
        try await withLockService(store: try StoreFactory.make(StoreURL(url))) { locks in
            try await eventually("fewer than \(count) wait for \(name)") {
                try await locks.status(of: resource).waiters.count >= count
            }
        }
    }
}
