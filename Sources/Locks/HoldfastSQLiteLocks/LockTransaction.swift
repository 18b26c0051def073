// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem

/// The commands of `LockStore` inside one transaction: the rules of ``LockTable`` in SQL.
///
/// An object exists for one transaction on the store's thread. It collects signals, which are sent after the commit.
final class LockTransaction {
    /// A signal with the channel of its receiver.
    struct Addressed: Sendable {
        var channel: String
        var signal: StoreSignal
    }

    let database: SQLiteDatabase
    let now: Timestamp
    let process: ProcessKey
    let channel: String
    var signals: [Addressed] = []
    /// Whether the transaction should end with a ``sweep()``.
    var isSweepDue = false

    init(database: SQLiteDatabase, now: Timestamp, process: ProcessKey, channel: String) {
        self.database = database
        self.now = now
        self.process = process
        self.channel = channel
    }

    // MARK: - Commands

    func acquire(_ request: LockRequest) throws -> AcquireReply {
        let resource = request.resource.name
        if let token = try self.uncontendedToken(for: request) {
            return .granted(try self.grant(request, token: token).fencingToken)
        }
        if try self.hasEnded(request.id) { return .finished }
        let entry = try self.settled(resource)
        if let grant = try self.grant(request.id, in: entry) {
            try self.extend(grant, of: resource, by: request.lease)
            return .granted(grant.fencingToken)
        }
        if let waiter = try self.waiter(request.id, of: resource) {
            guard try self.admits(waiter, in: entry) else {
                try self.limit(waiter, of: resource, to: WaiterRow.end(of: request, from: self.now))
                try self.recount(waiter, as: request)
                return .waiting(try self.waiting(of: waiter, in: entry))
            }
            try self.delete(waiter, of: resource)
            let grant = try self.grant(request)
            var entry = entry
            entry.add(grant)
            try self.promote(&entry)
            return .granted(grant.fencingToken)
        }
        if try self.admits(request, in: entry) { return .granted(try self.grant(request).fencingToken) }
        guard request.contention == .queue else {
            return .busy(blockers: entry.blockers(at: self.now))
        }
        return .waiting(try self.waiting(of: try self.enqueue(request), in: entry))
    }

    func renew(_ renewal: Renewal) throws -> RenewReply {
        let resource = renewal.key.resource.name
        if let revoked = try self.renewUncontended(renewal) { return .renewed(revokeRequested: revoked) }
        let entry = try self.settled(resource)
        guard let grant = try self.grant(renewal.key.id, in: entry),
            renewal.isCovered(by: grant.mode, fencingToken: grant.fencingToken)
        else { return .lost(.expired) }
        try self.extend(grant, of: resource, by: renewal.lease)
        return .renewed(revokeRequested: grant.revokeRequested)
    }

    func release(_ key: GrantKey) throws -> ReleaseReply {
        let resource = key.resource.name
        if try self.releaseUncontended(key) { return .released }
        let entry = try self.settled(resource)
        guard let grant = try self.grant(key.id, in: entry) else { return .alreadyLost }
        try self.delete(grant, of: resource)
        try self.remember(key.id)
        try self.promote(entry.without(grant))
        return .released
    }

    func withdraw(_ key: GrantKey) throws -> WithdrawReply {
        let resource = key.resource.name
        let entry = try self.settled(resource)
        try self.remember(key.id)
        if let grant = try self.grant(key.id, in: entry) {
            try self.delete(grant, of: resource)
            try self.promote(entry.without(grant))
            return .released
        }
        guard let waiter = try self.waiter(key.id, of: resource) else { return .notFound }
        try self.delete(waiter, of: resource)
        try self.promote(entry)
        return .withdrawn
    }

    /// Makes a grant or a waiting request independent of the lifetime of its process.
    func detach(_ key: GrantKey) throws {
        for table in ["grants", "waiters"] {
            try self.database.run(
                "UPDATE \(table) SET namespace = '' WHERE resource = ? AND high = ? AND low = ?",
                binding: Self.values(of: key)
            )
        }
    }

    /// Replaces the description of the owner of a grant.
    func renameHolder(of key: GrantKey, to owner: OwnerID) throws {
        let process = owner.process
        try self.database.run(
            """
            UPDATE grants SET host = ?, ownerpid = ?, ownerstarted = ?, program = ?
            WHERE resource = ? AND high = ? AND low = ?
            """,
            binding: [process.host, Int64(process.pid), Int64(bitPattern: process.started), process.program]
                + Self.values(of: key)
        )
    }

    /// Changes the mode of a grant, or queues an upgrade to exclusive mode.
    func convert(_ conversion: Conversion) throws -> ConvertReply {
        var entry = try self.settled(conversion.key.resource.name)
        guard var grant = try self.grant(conversion.key.id, in: entry) else { return .lost }
        let others = entry.without(grant)
        let (old, since) = (grant.token, grant.upgradingSince)
        grant.upgradingSince = nil
        if grant.mode != conversion.mode {
            // A holder that vanished can still be running, so an upgrade waits for the lock delay like a new request.
            let mayEnter = conversion.mode != .exclusive || entry.lockDelayEnd == nil
            guard mayEnter, others.admit(conversion.mode) else {
                guard conversion.contention == .queue, conversion.mode == .exclusive, grant.mode == .update else {
                    return .busy(blockers: others.blockers(at: self.now))
                }
                grant.upgradingSince = since ?? self.now
                grant.upgradeHolding = conversion.holding
                try self.update(grant, of: entry.resource, was: old)
                return .waiting(self.waiting(at: 0, in: others))
            }
            grant.mode = conversion.mode
            if grant.mode == .exclusive { grant.token = try self.takeToken() }
        }
        try self.update(grant, of: entry.resource, was: old)
        entry = others
        entry.add(grant)
        try self.promote(&entry)
        return .converted(grant.fencingToken)
    }

    // MARK: - Steps

    private func grant(_ request: LockRequest, token: Int64? = nil) throws -> GrantRow {
        let token = Self.caughtUp(try token ?? self.nextToken())
        let grant = GrantRow(request: request, token: token, now: self.now, client: self.client(of: request))
        try self.insert(grant, for: request.resource.name)
        if token % Self.grantsPerSweep == 0 { self.isSweepDue = true }
        return grant
    }

    /// Moves a token up to the clock, because a cache puts versions from the clock between its tokens.
    ///
    /// The steps keep the remainder by which sweeps are counted.
    static func caughtUp(_ token: Int64) -> Int64 {
        let lag = max(0, WallClock.microseconds - max(0, token))
        return token + lag - lag % Self.grantsPerSweep
    }

    /// Returns whether a new request can be granted.
    private func admits(_ request: LockRequest, in entry: Entry) throws -> Bool {
        guard entry.fits(request.mode) else { return false }
        if request.fairness == .barging { return true }
        // Requests of the same rank that are already in the queue come first.
        return try !self.hasFairWaiter(
            of: entry.resource,
            before: WaiterRow.rank(of: request, at: self.now),
            arrival: .max
        )
    }

    /// Returns whether a request in the queue can be granted.
    private func admits(_ waiter: WaiterRow, in entry: Entry) throws -> Bool {
        guard entry.fits(waiter.mode) else { return false }
        return try waiter.isBarging
            || !self.hasFairWaiter(of: entry.resource, before: waiter.rank, arrival: waiter.arrival)
    }

    /// Renews a grant in one statement, if no request waits for its resource.
    ///
    /// Expired entries can stay in this case, because there is no waiter to grant the resource to.
    ///
    /// - Returns: Whether the holder was asked to release the lock, or `nil` if the statement did not apply.
    private func renewUncontended(_ renewal: Renewal) throws -> Bool? {
        let mode = renewal.mode?.description ?? ""
        let token = Int64(clamping: renewal.fencingToken?.rawValue ?? 0)
        return try self.database.integer(
            """
            UPDATE grants SET expires = ?1, accepted = 1, pid = ?2, started = ?3,
                namespace = iif(namespace = '', '', ?4), channel = ?5
            WHERE resource = ?6 AND token = \(ContentionIndexes.token(resource: "?6", high: "?7", low: "?8"))
                AND expires > ?9 AND upgrade IS NULL AND ?10 IN ('', mode) AND +token >= ?11
                AND NOT EXISTS (SELECT 1 FROM waiters WHERE resource = ?6)
            RETURNING revoked
            """,
            binding: [
                self.now.advanced(by: renewal.lease).nanoseconds, self.process.pid, self.process.started,
                self.process.namespace, self.channel, renewal.key.resource.name,
            ] + Self.words(of: renewal.key.id) + [self.now.nanoseconds, mode, token]
        ).map { $0 != 0 }
    }

    /// Releases a grant in one statement, if no request waits for its resource.
    ///
    /// - Returns: Whether the statement applied.
    private func releaseUncontended(_ key: GrantKey) throws -> Bool {
        let count = try self.database.run(
            Self.deleteUncontended,
            binding: Self.values(of: key) + [self.now.nanoseconds]
        )
        guard count > 0 else { return false }
        try self.remember(key.id)
        return true
    }

    private static let deleteUncontended =
        """
        DELETE FROM grants
        WHERE resource = ?1 AND token = \(ContentionIndexes.token(resource: "?1", high: "?2", low: "?3")) AND expires > ?4
            AND NOT EXISTS (SELECT 1 FROM waiters WHERE resource = ?1)
            AND NOT EXISTS (SELECT 1 FROM grants INDEXED BY updating
                WHERE resource = ?1 AND mode = 'update' AND upgrade IS NOT NULL)
        """

    /// Restarts the lease of a grant, and ties the grant to this process unless it is detached.
    private func extend(_ grant: GrantRow, of resource: String, by lease: Duration) throws {
        let namespace = grant.client.process.namespace.isEmpty ? "" : self.process.namespace
        try self.database.run(
            """
            UPDATE grants SET expires = ?, accepted = 1, pid = ?, started = ?, namespace = ?, channel = ?
            WHERE resource = ? AND token = ?
            """,
            binding: [
                self.now.advanced(by: lease).nanoseconds, self.process.pid, self.process.started, namespace,
                self.channel, resource, grant.token,
            ]
        )
    }

    private func enqueue(_ request: LockRequest) throws -> WaiterRow {
        let resource = request.resource.name
        let count = try self.counts(of: resource).waiters
        guard count < Limits.maximumWaiters else {
            throw LockError(.limitReached, "\(count) requests wait for \(request.resource) already")
        }
        try self.database.run("UPDATE meta SET place = place + 1")
        let arrival = try self.integer("SELECT place FROM meta")
        let waiter = WaiterRow(request: request, arrival: arrival, now: self.now, client: self.client(of: request))
        try self.insert(waiter, for: resource)
        return waiter
    }

    /// Changes the time at which a request leaves the queue.
    func limit(_ waiter: WaiterRow, of resource: String, to time: Timestamp) throws {
        guard waiter.until != time else { return }
        try self.database.run(
            "UPDATE waiters SET until = ? WHERE resource = ? AND high = ? AND low = ?",
            binding: [time.nanoseconds, resource] + Self.words(of: waiter.id)
        )
    }

    /// Takes over how many requests wait in the process of a request that was sent again.
    private func recount(_ waiter: WaiterRow, as request: LockRequest) throws {
        guard waiter.holding != request.holdingAndCount else { return }
        try self.database.run(
            "UPDATE waiters SET holding = ? WHERE resource = ? AND rank = ? AND place = ?",
            binding: [References.text(request.holdingAndCount), request.resource.name, waiter.rank, waiter.arrival]
        )
    }

    private func waiting(of waiter: WaiterRow, in entry: Entry) throws -> AcquireReply.Waiting {
        self.waiting(at: try self.position(of: waiter, of: entry.resource), in: entry)
    }

    private func waiting(at position: Int, in entry: Entry) -> AcquireReply.Waiting {
        let ends = entry.grants.map(\.expires).min() ?? self.now
        let change = max(ends, entry.lockDelayEnd ?? self.now, self.now)
        let spread = min(Limits.checkSpread * (position + 1), Limits.maximumCheckSpread)
        return AcquireReply.Waiting(
            position: position,
            checkAfter: self.now.duration(to: change) + spread,
            blockers: entry.blockers(at: self.now)
        )
    }

    func client(of request: LockRequest) -> LockClient {
        LockClient(owner: request.owner, process: self.process, channel: self.channel)
    }
}
