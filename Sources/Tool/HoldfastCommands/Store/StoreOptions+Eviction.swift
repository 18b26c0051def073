// SPDX-License-Identifier: Apache-2.0

import Holdfast
package import HoldfastCore
import HoldfastKit

extension StoreOptions {
    /// How long each of two checks may take; a store that is down is reported by what follows.
    private static let timeOfCheck: Duration = .seconds(2)

    /// Opens the store for reading if it is a Redis that evicts keys, and so holds caches but refuses locks.
    ///
    /// - Returns: A store that accepts eviction; `nil` for any other store.
    /// - Throws: ``CommandFailure`` or `LockError` if the URL is wrong.
    package func openIfEvicting() async throws -> (any LockStore)? {
        let url = try self.url()
        guard case .redis = url, let strict = try url.shared.lockStore(),
            let lenient = try url.shared.lockStore(forCaches: true),
            await Self.error(of: strict)?.code == .storeRefused, await Self.error(of: lenient) == nil
        else { return nil }
        return try url.shared.lockStore(forCaches: true)
    }

    private static func error(of store: any LockStore) async -> LockError? {
        do {
            try await withLockService(store: store) { try await $0.probe(within: Self.timeOfCheck) }
            return nil
        } catch {
            return error as? LockError ?? LockError(.storeUnavailable, "\(error)")
        }
    }
}
