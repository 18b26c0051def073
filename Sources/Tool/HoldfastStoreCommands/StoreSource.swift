// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
package import Holdfast
package import HoldfastCore

/// Where the commands of this module find their store: in the options of `holdfast`, or in an application.
package protocol StoreSource: ParsableArguments, Sendable {
    /// The versions of the libraries that the stores use.
    static var libraries: [(name: String, version: String)] { get }

    /// The store's name for output, without secrets.
    func name() throws -> String

    /// Runs a lock service while the work asks it something, and says so if work that waits only for the store takes long.
    func withExistingStore<Result: Sendable>(
        waitsOnlyForStore: Bool,
        _ work: @escaping @Sendable (LockService, any LockStore) async throws -> Result
    ) async throws -> Result

    /// Lets a doctor examine what the store has.
    func examine(by doctor: Doctor) async throws -> Doctor.Examination
}

extension StoreSource {
    /// Runs a lock service for work that waits only for the store.
    package func withExistingStore<Result: Sendable>(
        _ work: @escaping @Sendable (LockService, any LockStore) async throws -> Result
    ) async throws -> Result {
        try await self.withExistingStore(waitsOnlyForStore: true, work)
    }
}

/// A command that works on a store.
package protocol StoreCommand<Storage>: AsyncParsableCommand, Sendable {
    associatedtype Storage: StoreSource

    /// The store.
    var storage: Storage { get set }
}
