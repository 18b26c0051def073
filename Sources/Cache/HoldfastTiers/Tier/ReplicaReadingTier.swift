// SPDX-License-Identifier: Apache-2.0

/// A tier that can read copies of its entries which follow with a delay.
package protocol ReplicaReadingTier: CacheTier {
    /// Prepares a read from replicas that have all changes up to a time, and all that were made through this tier.
    ///
    /// The replicas may lack invalidations of tags, which ``CacheTier/marks(of:in:)`` reports.
    ///
    /// - Returns: The read, or `nil` if there is no such replica. The read returns `nil` if it fails, and reports the
    ///   keys that it could not read as absent. It writes nothing.
    func replicaRead(of keys: [String], in namespace: String, withChangesUpTo time: ContinuousClock.Instant)
        -> ReplicaRead?
}

/// A read from replicas; see ``ReplicaReadingTier``.
package typealias ReplicaRead = @Sendable () async -> TierReading?
