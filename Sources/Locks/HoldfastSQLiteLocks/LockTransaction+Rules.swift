// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem

/// The removal of expired entries, and the grants that follow from it.
extension LockTransaction {
    /// The grants of a resource that decide about other requests, and its lock delay.
    ///
    /// The queue is not included, because it can be long.
    struct Entry {
        /// The maximum number of grants to read: those that a reply names, and the requester's own.
        static let mostGrants = Limits.maximumBlockers + 1

        var resource: String
        /// The result of ``LockTransaction/decidingGrants(of:)``.
        var grants: [GrantRow] = []
        /// The number of granted permits that are not in ``grants``.
        var otherPermits = 0
        var lockDelayEnd: Timestamp?

        init(resource: String) { self.resource = resource }

        /// Whether there can be more holders than those in ``grants``.
        var hasManyGrants: Bool { self.grants.count >= Self.mostGrants }

        /// Returns whether the holders and the lock delay permit another grant, regardless of the queue.
        func fits(_ mode: LockMode) -> Bool {
            self.lockDelayEnd == nil && self.grants.allSatisfy { $0.upgradingSince == nil } && self.admit(mode)
        }

        /// Applies `LockMode.isCompatible(with:)` to the modes of all holders.
        func admit(_ mode: LockMode) -> Bool {
            if case .permit(of: let count) = mode, self.grants.count + self.otherPermits >= count { return false }
            return mode.isCompatible(with: self.grants.map(\.mode))
        }

        /// Returns a copy without a grant.
        func without(_ grant: GrantRow) -> Entry {
            var entry = self
            entry.grants.removeAll { $0.id == grant.id }
            if entry.grants.count == self.grants.count { entry.otherPermits -= 1 }
            return entry
        }

        /// Adds a new grant; if there are many, only its number counts.
        mutating func add(_ grant: GrantRow) {
            if self.hasManyGrants, grant.mode != .update { self.otherPermits += 1 } else { self.grants.append(grant) }
        }

        /// Returns the holders to name in a reply.
        func blockers(at now: Timestamp) -> [Holder] {
            let soonest = self.grants.sorted { ($0.expires, $0.token) < ($1.expires, $1.token) }
            return soonest.prefix(Limits.maximumBlockers).sorted { $0.token < $1.token }.map { $0.holder(at: now) }
        }
    }

    /// Removes expired entries and those of dead processes, grants the resource to waiters, and returns its state.
    ///
    /// If there are many holders, only the processes whose leases end first are checked. The leases of a dead process
    /// are not renewed, so it is soon among them.
    func settled(_ resource: String) throws -> Entry {
        var entry = Entry(resource: resource)
        entry.lockDelayEnd = try self.database.integer(
            "SELECT until FROM rests WHERE resource = ?",
            binding: [resource]
        )
        .map { Timestamp(nanoseconds: $0) }
        var isChanged = false
        var deaths: [ProcessKey: Bool] = [:]
        var isComplete = false
        while !isComplete {
            entry.grants = try self.decidingGrants(of: resource)
            let left = try entry.grants.filter { grant in
                let isExpired = grant.expires <= self.now
                guard isExpired || self.isDead(grant.client.process, known: &deaths) else { return true }
                try self.delete(grant, of: resource)
                // A grant that was never claimed protected no work, so no lock delay follows it.
                if grant.isAccepted {
                    try self.startLockDelay(&entry, from: isExpired ? grant.expires : self.now, for: grant.lockDelay)
                }
                return false
            }
            // If there are many holders, the next ones take the places of the removed ones and have to be checked too.
            isComplete = left.count == entry.grants.count || !entry.hasManyGrants
            isChanged = isChanged || left.count < entry.grants.count
            entry.grants = left
        }
        if entry.hasManyGrants, entry.grants.allSatisfy(\.mode.isPermit) {
            entry.otherPermits = try self.counts(of: resource).permits - entry.grants.count
        }
        let ended = try self.database.run(
            """
            DELETE FROM waiters INDEXED BY waiter_limits
            WHERE resource = ? AND until <= ? AND until < 9223372036854775807
            """,
            binding: [resource, self.now.nanoseconds]
        )
        if ended > 0 { isChanged = true }
        while let first = try self.firstWaiter(of: resource), self.isDead(first.client.process, known: &deaths) {
            try self.delete(first, of: resource)
            isChanged = true
        }
        if let lockDelayEnd = entry.lockDelayEnd, lockDelayEnd <= self.now {
            try self.database.run("DELETE FROM rests WHERE resource = ?", binding: [resource])
            entry.lockDelayEnd = nil
            isChanged = true
        }
        if isChanged { try self.promote(&entry) }
        return entry
    }

    /// Returns the grant of a request.
    func grant(_ id: RequestID, in entry: Entry) throws -> GrantRow? {
        if let grant = entry.grants.first(where: { $0.id == id }) { return grant }
        return entry.hasManyGrants ? try self.grant(id, of: entry.resource) : nil
    }

    /// Grants the resource to as many waiters from the front of the queue as the holders permit.
    func promote(_ entry: Entry) throws {
        var entry = entry
        try self.promote(&entry)
    }

    /// Completes an upgrade, or else grants the resource to waiters from the front of the queue.
    func promote(_ entry: inout Entry) throws {
        if let index = entry.grants.firstIndex(where: { $0.upgradingSince != nil }) {
            guard entry.grants.count == 1, entry.lockDelayEnd == nil else { return }
            var grant = entry.grants[index]
            let old = grant.token
            (grant.mode, grant.token, grant.upgradingSince) = (.exclusive, try self.takeToken(), nil)
            try self.update(grant, of: entry.resource, was: old)
            entry.grants[index] = grant
            self.signal(.granted(grant.id), to: grant.client)
            return
        }
        // The longest claim timeout of the waiters that were granted or notified in this call.
        var claimTimeout: Int64?
        while let next = try self.firstLivingWaiter(of: entry.resource) {
            guard entry.fits(next.mode) else {
                // If the new holders are dead, the next waiter notices it when their claim timeout has passed.
                if let claimTimeout { self.signal(.check(next.id, after: .nanoseconds(claimTimeout)), to: next.client) }
                return
            }
            claimTimeout = max(claimTimeout ?? 0, next.claimTimeout)
            if next.isBarging {
                let end = self.now.advanced(by: .nanoseconds(next.claimTimeout))
                try self.limit(next, of: entry.resource, to: min(next.until, end))
                self.signal(.check(next.id, after: .zero), to: next.client)
                if let second = try self.waiter(of: entry.resource, behind: next) {
                    self.signal(.check(second.id, after: .nanoseconds(claimTimeout ?? 0)), to: second.client)
                }
                return
            }
            try self.delete(next, of: entry.resource)
            let grant = GrantRow(handedTo: next, token: Self.caughtUp(try self.nextToken()), now: self.now)
            try self.insert(grant, for: entry.resource)
            entry.add(grant)
            self.signal(.granted(next.id), to: next.client)
        }
    }

    /// Returns whether a fair request of a living process is ahead of a position in the queue.
    func hasFairWaiter(of resource: String, before rank: Int64, arrival: Int64) throws -> Bool {
        var deaths: [ProcessKey: Bool] = [:]
        while let first = try self.firstFairWaiter(of: resource, before: rank, arrival: arrival) {
            guard self.isDead(first.client.process, known: &deaths) else { return true }
            try self.delete(first, of: resource)
        }
        return false
    }

    /// Starts a lock delay after a holder ended without releasing the resource.
    func startLockDelay(_ entry: inout Entry, from start: Timestamp, for delay: Int64) throws {
        guard delay > 0 else { return }
        let until = max(entry.lockDelayEnd ?? start, start.advanced(by: .nanoseconds(delay)))
        entry.lockDelayEnd = until
        try self.database.run(
            "INSERT INTO rests (resource, until) VALUES (?1, ?2) ON CONFLICT (resource) DO UPDATE SET until = ?2",
            binding: [entry.resource, until.nanoseconds]
        )
    }

    /// Records a signal for the store object of a request.
    func signal(_ signal: StoreSignal, to client: LockClient) {
        self.signals.append(Addressed(channel: client.channel, signal: signal))
    }

    private func firstLivingWaiter(of resource: String) throws -> WaiterRow? {
        var deaths: [ProcessKey: Bool] = [:]
        while let next = try self.firstWaiter(of: resource) {
            guard self.isDead(next.client.process, known: &deaths) else { return next }
            try self.delete(next, of: resource)
        }
        return nil
    }

    /// Returns whether a process is dead, and checks each process only once.
    private func isDead(_ process: ProcessKey, known: inout [ProcessKey: Bool]) -> Bool {
        if process == self.process { return false }
        if let isDead = known[process] { return isDead }
        let isDead = process.isDead
        known[process] = isDead
        return isDead
    }
}
