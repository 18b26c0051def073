// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
package import HoldfastCore

/// The executor for the workers of a measurement.
package enum BenchExecutor: String, Sendable, CaseIterable, ExpressibleByArgument {
    /// Swift's thread pool, as in most programs.
    case pool
    /// The event loop of the store.
    case loop

    /// Opens a store that supports the executor.
    ///
    /// - Parameter url: The URL of the store.
    /// - Returns: The store.
    /// - Throws: ``CommandFailure`` if the store has no event loop, or `LockError`.
    package func store(_ url: StoreURL) throws -> any LockStore {
        switch self {
        case .pool: try StoreFactory.make(url)
        case .loop: try StoreFactory.makeRunningCallers(url)
        }
    }
}
