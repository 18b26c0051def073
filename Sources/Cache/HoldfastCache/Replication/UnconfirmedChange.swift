// SPDX-License-Identifier: Apache-2.0

/// The master of a tier answers, and too few of its replicas have confirmed a change.
///
/// It is the cause of an error with code ``CacheError/Code/tierUnavailable``, which does not count as an outage of the
/// tier: reads go on.
package struct UnconfirmedChange: Error {
    /// Follows the changes that one master has accepted.
    package struct Receipt: Sendable {
        /// Whether the last reads have gone to the server that has the changes.
        let isAtMaster: @Sendable () -> Bool
        /// Returns whether enough replicas have the changes now; `nil` if the master may have lost them.
        let isConfirmed: @Sendable () async -> Bool?

        /// Creates a receipt.
        package init(isAtMaster: @escaping @Sendable () -> Bool, isConfirmed: @escaping @Sendable () async -> Bool?) {
            (self.isAtMaster, self.isConfirmed) = (isAtMaster, isConfirmed)
        }
    }

    /// The keys that the master has removed, which behind a tier of several servers can be a part of those of the call.
    let keys: [String]
    /// The receipts by a name that those with the same answers share; none if the change may not have been made.
    let receipts: [String: Receipt]

    /// Creates the cause of an error.
    package init(keys: [String] = [], receipts: [String: Receipt] = [:]) {
        (self.keys, self.receipts) = (keys, receipts)
    }
}

extension CacheError {
    /// The change that too few replicas have confirmed, if that is the cause.
    var unconfirmed: UnconfirmedChange? { self.underlying as? UnconfirmedChange }
}

/// The removals and invalidations of a cache that are not done: the tier lacks them, or its replicas do.
///
/// What the master has is not repeated while it waits for replicas, because each repetition would discard the values that
/// were loaded since. It is repeated when the master may have lost it.
struct OutstandingInvalidations: Sendable {
    /// Those that the tier may lack.
    var unsent = PendingInvalidations()
    private var unconfirmed = PendingInvalidations()
    private var receipts: [String: UnconfirmedChange.Receipt] = [:]

    /// The number of keys, tags and prefixes.
    var count: Int { self.unsent.count + self.unconfirmed.count }

    /// The number of the last one that was added to ``unsent``.
    var last: UInt64 { self.unsent.last }

    /// Whether an entry that was just read from the tier is one of those that have to go.
    func covers(_ key: String, tags: [String]) -> Bool {
        self.unsent.covers(key, tags: tags)
            || self.unconfirmed.covers(key, tags: tags) && !self.receipts.values.allSatisfy { $0.isAtMaster() }
    }

    /// Records that the master has removals, or an invalidation, by calls that began after the given number.
    mutating func hold(_ changes: [UnconfirmedChange], scope: InvalidationScope?, upTo number: UInt64) {
        for change in changes {
            self.receipts.merge(change.receipts) { $1 }
            self.unsent.settle(keys: change.keys, upTo: number)
            for key in change.keys { self.unconfirmed.add(key: key) }
        }
        guard let scope else { return }
        self.unsent.settle(scope, upTo: number)
        self.unconfirmed.add(scope)
    }

    /// Returns whether the replicas have all that is held; `nil` if a master may have lost some of it.
    func areConfirmed() async -> Bool? {
        var areConfirmed = true
        for receipt in self.receipts.values {
            guard let isConfirmed = await receipt.isConfirmed() else { return nil }
            if !isConfirmed { areConfirmed = false }
        }
        return areConfirmed
    }

    /// Records the result of ``areConfirmed()``.
    mutating func conclude(areConfirmed: Bool?) {
        guard areConfirmed != false else { return }
        if areConfirmed == nil {
            for scope in self.unconfirmed.scopes.keys { self.unsent.add(scope) }
            for key in self.unconfirmed.keys.keys { self.unsent.add(key: key) }
        }
        (self.unconfirmed, self.receipts) = (PendingInvalidations(), [:])
    }
}
