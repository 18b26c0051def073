// SPDX-License-Identifier: Apache-2.0

/// A tier that can keep entries until they expire, even when it is full.
package protocol RetainingTier: Sendable {
    /// Throws `tierRefused` unless the tier will evict none of some keys.
    func retain(_ keys: [String], in namespace: String) async throws
}

extension CacheError {
    /// The error of a tier that could forget a payment.
    package static func evictsRecords(because cause: String) -> CacheError {
        CacheError(
            .tierRefused,
            """
            records of idempotency keys are refused, because \(cause); keep them in PostgreSQL, in a directory, or in a \
            Redis that answers INFO and has maxmemory-policy noeviction. For a store beside that of your caches, take \
            the driver or the middleware from a second service with that URL
            """,
            underlying: UnsafeStore()
        )
    }
}

/// The cause of a refusal that no retry changes: the store could lose what it is asked to keep.
package struct UnsafeStore: Error {
    package init() {}
}
