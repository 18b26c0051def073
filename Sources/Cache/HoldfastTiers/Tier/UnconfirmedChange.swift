// SPDX-License-Identifier: Apache-2.0

/// The master of a tier answers, and too few of its replicas have confirmed a change.
///
/// It is the cause of an error with code ``CacheError/Code/tierUnavailable``, which does not count as an outage of the
/// tier: reads go on.
package struct UnconfirmedChange: Error {
    /// Follows the changes that one master has accepted.
    package struct Receipt: Sendable {
        /// Whether the last reads have gone to the server that has the changes.
        package let isAtMaster: @Sendable () -> Bool
        /// Returns whether enough replicas have the changes now; `nil` if the master may have lost them.
        package let isConfirmed: @Sendable () async -> Bool?

        /// Creates a receipt.
        package init(isAtMaster: @escaping @Sendable () -> Bool, isConfirmed: @escaping @Sendable () async -> Bool?) {
            (self.isAtMaster, self.isConfirmed) = (isAtMaster, isConfirmed)
        }
    }

    /// The keys that the master has removed, which behind a tier of several servers can be a part of those of the call.
    package let keys: [String]
    /// The receipts by a name that those with the same answers share; none if the change may not have been made.
    package let receipts: [String: Receipt]

    /// Creates the cause of an error.
    package init(keys: [String] = [], receipts: [String: Receipt] = [:]) {
        (self.keys, self.receipts) = (keys, receipts)
    }
}

extension CacheError {
    /// The change that too few replicas have confirmed, if that is the cause.
    package var unconfirmed: UnconfirmedChange? { self.underlying as? UnconfirmedChange }
}
