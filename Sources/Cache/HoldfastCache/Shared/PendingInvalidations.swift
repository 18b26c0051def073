// SPDX-License-Identifier: Apache-2.0

/// The removals and invalidations of a cache that have not reached its tier.
///
/// Each has a number. A call of the tier acknowledges only those that were pending when it began, because a later one may
/// concern a value that was written after the call. Too many are replaced by an invalidation of everything.
struct PendingInvalidations: Sendable {
    private(set) var keys: [String: UInt64] = [:]
    private(set) var scopes: [InvalidationScope: UInt64] = [:]
    /// The number of the last one that was added.
    private(set) var last: UInt64 = 0

    /// The number of keys, tags and prefixes.
    var count: Int { self.keys.count + self.scopes.count }

    /// Adds the removal of a key.
    mutating func add(key: String) {
        guard self.scopes[.all] == nil, self.keys.count < CacheLimits.maximumPendingKeys || self.keys[key] != nil else {
            return self.add(.all)
        }
        self.last += 1
        self.keys[key] = self.last
    }

    /// Adds an invalidation.
    mutating func add(_ scope: InvalidationScope) {
        self.last += 1
        self.scopes[scope] = self.last
        guard self.scopes[.all] != nil || self.scopes.count > CacheLimits.maximumPendingScopes else { return }
        (self.keys, self.scopes) = ([:], [.all: self.last])
    }

    /// Records that the tier has a change from a call that began after the given number.
    mutating func acknowledge(_ change: BusMessage.Change, upTo number: UInt64) {
        switch change {
        case .changed(let key, _) where self.keys[key, default: .max] <= number: self.keys[key] = nil
        case .invalidated(let scope, _) where self.scopes[scope, default: .max] <= number: self.scopes[scope] = nil
        default: break
        }
    }

    /// Returns an invalidation that concerns an entry of the tier.
    func scope(covering key: String, tags: [String]) -> InvalidationScope? {
        self.scopes.keys.first { scope in
            switch scope {
            case .all: true
            case .tag(let tag): tags.contains(tag) || tags.contains(CacheLimits.anyTag)
            case .prefix(let prefix): UnicodeNormalization.forms(prefix).contains { key.utf8.starts(with: $0.utf8) }
            }
        }
    }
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

    /// Those that the servers which were just read may lack.
    var unreached: [PendingInvalidations] {
        guard self.count > 0 else { return [] }
        return self.receipts.values.allSatisfy { $0.isAtMaster() } ? [self.unsent] : [self.unsent, self.unconfirmed]
    }

    /// Records that the master has removals or invalidations.
    mutating func hold(_ change: UnconfirmedChange, scopes: [InvalidationScope]) {
        self.receipts.merge(change.receipts) { $1 }
        for key in change.keys { self.unconfirmed.add(key: key) }
        for scope in scopes { self.unconfirmed.add(scope) }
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
