// SPDX-License-Identifier: Apache-2.0

/// The removals and invalidations of a cache that have not reached its tier.
///
/// Each has a number. A call of the tier acknowledges only those that were pending when it began, because a later one may
/// concern a value that was written after the call. Too many are replaced by one that covers them.
package struct PendingInvalidations: Sendable {
    package private(set) var keys: [String: UInt64] = [:]
    package private(set) var scopes: [InvalidationScope: UInt64] = [:]
    /// The prefixes among the scopes, so that a read need not look at all tags.
    private var prefixes: Set<String> = []
    /// The number of the last one that was added.
    private(set) var last: UInt64 = 0

    /// The number of keys, tags and prefixes.
    var count: Int { self.keys.count + self.scopes.count }

    /// Adds the removal of a key.
    package mutating func add(key: String) {
        guard self.scopes[.all] == nil else { return self.add(.all) }
        self.last += 1
        self.keys[key] = self.last
        guard self.keys.count > CacheLimits.maximumPendingKeys else { return }
        let prefix = exchange(&self.keys, with: [:]).keys.reduce(key) { $0.prefix(sharedWith: $1) }
        self.add(prefix.isEmpty ? .all : .prefix(prefix))
    }

    /// Adds an invalidation.
    package mutating func add(_ scope: InvalidationScope) {
        self.last += 1
        self.scopes[scope] = self.last
        if case .prefix(let prefix) = scope { self.prefixes.insert(prefix) }
        guard self.scopes[.all] != nil || self.scopes.count > CacheLimits.maximumPendingScopes else { return }
        self.keys = [:]
        self.prefixes = []
        self.scopes = [.all: self.last]
    }

    /// Records that the tier has a change from a call that began after the given number.
    package mutating func acknowledge(_ change: BusMessage.Change, upTo number: UInt64) {
        switch change {
        case .changed(let key, _) where self.keys[key, default: .max] <= number: self.keys[key] = nil
        case .invalidated(let scope, _) where self.scopes[scope, default: .max] <= number:
            self.scopes[scope] = nil
            if case .prefix(let prefix) = scope { self.prefixes.remove(prefix) }
        default: break
        }
    }

    /// Returns an invalidation that concerns an entry of the tier.
    package func scope(covering key: String, tags: [String]) -> InvalidationScope? {
        let candidates = [InvalidationScope.all] + tags.map { .tag($0) }
        if let scope = candidates.first(where: { self.scopes[$0] != nil }) { return scope }
        if tags.contains(CacheLimits.anyTag), self.scopes.count > self.prefixes.count {
            return .tag(CacheLimits.anyTag)
        }
        let prefix = self.prefixes.first { UnicodeNormalization.forms($0).contains { key.utf8.starts(with: $0.utf8) } }
        return prefix.map { .prefix($0) }
    }
}

/// The removals and invalidations of a cache that are not done: the tier lacks them, or its replicas do.
///
/// What the master has is not repeated while it waits for replicas, because each repetition would discard the values that
/// were loaded since. It is repeated when the master may have lost it.
package struct OutstandingInvalidations: Sendable {
    /// Those that the tier may lack.
    package var unsent = PendingInvalidations()
    private var unconfirmed = PendingInvalidations()
    private var receipts: [String: UnconfirmedChange.Receipt] = [:]

    /// The number of keys, tags and prefixes.
    package var count: Int { self.unsent.count + self.unconfirmed.count }

    /// The number of the last one that was added to ``unsent``.
    package var last: UInt64 { self.unsent.last }

    /// Creates an empty list.
    package init() {}

    /// Those that the servers which were just read may lack.
    package var unreached: [PendingInvalidations] {
        guard self.count > 0 else { return [] }
        return self.receipts.values.allSatisfy { $0.isAtMaster() } ? [self.unsent] : [self.unsent, self.unconfirmed]
    }

    /// Records that the master has removals or invalidations.
    package mutating func hold(_ change: UnconfirmedChange, scopes: [InvalidationScope]) {
        self.receipts.merge(change.receipts) { $1 }
        for key in change.keys { self.unconfirmed.add(key: key) }
        for scope in scopes { self.unconfirmed.add(scope) }
    }

    /// Returns whether the replicas have all that is held; `nil` if a master may have lost some of it.
    package func areConfirmed() async -> Bool? {
        var areConfirmed = true
        for receipt in self.receipts.values {
            guard let isConfirmed = await receipt.isConfirmed() else { return nil }
            if !isConfirmed { areConfirmed = false }
        }
        return areConfirmed
    }

    /// Records the result of ``areConfirmed()``.
    package mutating func conclude(areConfirmed: Bool?) {
        guard areConfirmed != false else { return }
        if areConfirmed == nil {
            for scope in self.unconfirmed.scopes.keys { self.unsent.add(scope) }
            for key in self.unconfirmed.keys.keys { self.unsent.add(key: key) }
        }
        (self.unconfirmed, self.receipts) = (PendingInvalidations(), [:])
    }
}
