// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
package import Holdfast
package import HoldfastCache
package import HoldfastCore
import HoldfastSystem
import HoldfastTerminal

/// Where the commands of this module find their store: in the options of `holdfast`, or in an application.
package protocol StoreSource: ParsableArguments, Sendable {
    /// The versions of the libraries that the stores use.
    static var libraries: [(name: String, version: String)] { get }

    /// The store's name for output, without secrets.
    func name() throws -> String

    /// The same together with the name of the caches' store, if that is another one.
    func names() throws -> String

    /// Runs a lock service while the work asks it something, and says so if work that waits only for the store takes long.
    func withExistingStore<Result: Sendable>(
        waitsOnlyForStore: Bool,
        _ work: @escaping @Sendable (LockService, any LockStore) async throws -> Result
    ) async throws -> Result

    /// Opens the tier of shared caches, if there is one; nothing is sent or created.
    func sharedTier() throws -> (any CacheTier)?

    /// Lets a doctor examine what the store has.
    func examine(by doctor: Doctor) async throws -> Doctor.Examination
}

extension StoreSource {
    package func names() throws -> String { try self.name() }

    /// Runs a lock service for work that waits only for the store.
    package func withExistingStore<Result: Sendable>(
        _ work: @escaping @Sendable (LockService, any LockStore) async throws -> Result
    ) async throws -> Result {
        try await self.withExistingStore(waitsOnlyForStore: true, work)
    }

    /// Returns the claims that stand for the locks of loads in the tier, and says so if they cannot be read.
    func claims(_ read: (ClaimLocator) async throws -> [ResourceStatus]) async throws -> [ResourceStatus] {
        do {
            guard let tier = try self.sharedTier(), try await tier.traits.servers.first?.counter?.exists() ?? true
            else { return [] }
            return try await read(ClaimLocator(tier: tier))
        } catch let error as CacheError {
            Output.note("the loads of shared caches may be missing: \(TerminalText.escaped(error.message))")
            return []
        } catch let failure as CommandFailure where failure.status == ExitStatus.unavailable {
            // A directory that does not exist has no claims.
            return []
        }
    }
}

/// A command that works on a store.
package protocol StoreCommand<Storage>: AsyncParsableCommand, Sendable {
    associatedtype Storage: StoreSource

    /// The store.
    var storage: Storage { get set }
}
