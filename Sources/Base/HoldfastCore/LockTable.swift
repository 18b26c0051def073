// SPDX-License-Identifier: Apache-2.0

// This file is long because it contains the complete state machine that defines the semantics of locks.

/// The definition of lock semantics, as a pure state machine.
///
/// Each command takes the time and returns a reply and signals for other requests. `MemoryStore` is this value behind a
/// mutex. The other stores implement the same semantics in SQL, Lua or ZooKeeper nodes, and are compared with it in
/// tests with random commands.
///
/// The rules:
/// - A new request is granted if the resource is free. If the resource is held, the request is granted if its mode is
///   compatible with the holders and no request waits before it. A waiting writer therefore blocks new readers.
/// - The queue is ordered by arrival and priority. When the holders or the queue change, waiters are granted from the
///   front of the queue until the first one that is incompatible.
/// - A request has arrived when it began to wait in its process.
/// - A barging request does not keep its position in the queue. It is granted whenever it asks and its mode is
///   compatible with the holders, even if others wait. Other requests can overtake it. When it reaches the front of the
///   queue, it is notified to ask again, and leaves the queue unless it does so within its claim timeout.
/// - A request leaves the queue at its wait limit, which starts again whenever the request is sent again.
/// - A holder in update mode can upgrade to exclusive. While there are other holders, it waits together with them. No
///   new holders are admitted, and the upgrade is complete when the others have left.
/// - A waiter to which the lock is handed over must claim it within its claim timeout by sending its request again.
///   Its lease then starts again. Without a claim, the grant ends without a lock delay.
/// - A hold ends with its own lease, whatever other holders do. If a claimed hold ends without a release, the
///   resource stays blocked for the lock delay of that hold.
/// - A renewal fails if the hold has a weaker mode or an older token than the renewal states.
/// - Each grant gets a fencing token that is higher than all previous tokens of the table.
/// - A request that has ended (released, withdrawn or taken away by force) is remembered for a while. A late copy of
///   it gets the reply ``AcquireReply/finished``.
package struct LockTable: Sendable {
    private struct Entry {
        var holders = LockHolders()
        var queue = LockQueue()
        var lockDelayEnd: Timestamp?

        var isIdle: Bool { self.holders.isEmpty && self.queue.isEmpty && self.lockDelayEnd == nil }

        /// Returns whether a mode is compatible with the holders.
        ///
        /// Waiting requests are ignored.
        func fits(_ mode: LockMode) -> Bool {
            self.lockDelayEnd == nil && self.holders.upgrading == nil && self.holders.admit(mode)
        }

        /// Returns whether a request can be granted at its position in the queue.
        func admits(_ request: LockRequest, at sortKey: LockQueue.SortKey) -> Bool {
            self.fits(request.mode) && (request.fairness == .barging || !self.queue.hasFairWait(before: sortKey))
        }
    }

    private var entries: [Resource: Entry] = [:]
    private var finished = RecentRequests(capacity: Limits.rememberedRequests)
    private var lastToken: FencingToken
    /// The records of schedules.
    package private(set) var jobs = JobTable()

    /// Creates a table without holders.
    ///
    /// - Parameter lastToken: The first fencing token is higher than this one.
    package init(lastToken: FencingToken = .zero) { self.lastToken = lastToken }

    /// The number of resources that are not free.
    package var count: Int { self.entries.count }

    /// Writes the record of a schedule; see ``JobStore/write(_:under:keptFor:)``.
    package mutating func write(
        _ job: StoredJob,
        under grant: GrantKey,
        keptFor retention: Duration,
        at now: Timestamp
    ) -> Bool {
        guard let hold = self.entries[grant.resource]?.holders[grant.id], hold.expires > now else { return false }
        self.jobs.write(job, named: grant.resource, keptFor: retention, at: now)
        return true
    }

    // MARK: - Commands of requesters

    /// Grants a lock, queues the request, accepts a claim after a hand-over, or returns the state of a known request.
    ///
    /// - Parameters:
    ///   - request: The request, already checked against the store's capabilities.
    ///   - now: The time on the store's clock.
    ///   - signals: Receives the signals for other requests.
    /// - Returns: The state of the request.
    /// - Throws: ``LockError`` with code ``LockError/Code/limitReached`` when the queue is full.
    package mutating func acquire(
        _ request: LockRequest,
        at now: Timestamp,
        signals: inout [StoreSignal]
    ) throws(LockError) -> AcquireReply {
        if self.finished.contains(request.id) { return .finished }
        var entry = self.settled(request.resource, at: now, signals: &signals)
        defer { self.store(entry, for: request.resource) }

        if entry.isIdle, entry.fits(request.mode) { return .granted(self.grant(request, in: &entry, at: now)) }
        if let hold = entry.holders.renew(request.id, until: now.advanced(by: request.lease)) {
            return .granted(hold.token)
        }
        if let wait = entry.queue[request.id] {
            guard entry.admits(wait.request, at: wait.sortKey) else {
                entry.queue.limit(request.id, to: Self.end(of: request, from: now))
                entry.queue.recount(request)
                return .waiting(Self.waiting(at: entry.queue.position(of: wait.sortKey), in: entry, at: now))
            }
            entry.queue.remove(request.id)
            let token = self.grant(request, in: &entry, at: now)
            self.promote(&entry, at: now, signals: &signals)
            return .granted(token)
        }
        let sortKey = entry.queue.sortKey(for: request, at: now)
        if entry.admits(request, at: sortKey) { return .granted(self.grant(request, in: &entry, at: now)) }
        guard request.contention == .queue else { return .busy(blockers: Self.blockers(in: entry, at: now)) }
        guard entry.queue.count < Limits.maximumWaiters else {
            throw LockError(.limitReached, "\(entry.queue.count) requests wait for \(request.resource) already")
        }
        let since = now.advanced(by: .zero - request.waited)
        entry.queue.insert(
            Wait(request: request, since: since, until: Self.end(of: request, from: now), sortKey: sortKey)
        )
        return .waiting(Self.waiting(at: entry.queue.position(of: sortKey), in: entry, at: now))
    }

    /// Renews the lease of a grant.
    ///
    /// - Parameters:
    ///   - renewal: The grant and its lease.
    ///   - now: The time on the store's clock.
    ///   - signals: Receives the signals for other requests.
    /// - Returns: Whether the grant holds the lock.
    package mutating func renew(
        _ renewal: Renewal,
        at now: Timestamp,
        signals: inout [StoreSignal]
    ) -> RenewReply {
        var entry = self.settled(renewal.key.resource, at: now, signals: &signals)
        defer { self.store(entry, for: renewal.key.resource) }
        guard let known = entry.holders[renewal.key.id], renewal.isCovered(by: known.mode, fencingToken: known.token),
            let hold = entry.holders.renew(renewal.key.id, until: now.advanced(by: renewal.lease))
        else { return .lost(.expired) }
        return .renewed(revokeRequested: hold.revokeRequested)
    }

    /// Releases a lock and hands it over to the next waiters.
    ///
    /// - Parameters:
    ///   - grant: The grant.
    ///   - now: The time on the store's clock.
    ///   - signals: Receives the signals for other requests.
    /// - Returns: Whether the grant held the lock.
    package mutating func release(
        _ grant: GrantKey,
        at now: Timestamp,
        signals: inout [StoreSignal]
    ) -> ReleaseReply {
        var entry = self.settled(grant.resource, at: now, signals: &signals)
        defer { self.store(entry, for: grant.resource) }
        guard entry.holders.remove(grant.id) else { return .alreadyLost }
        self.finished.insert(grant.id)
        self.promote(&entry, at: now, signals: &signals)
        return .released
    }

    /// Withdraws a request, whether it is queued or granted.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - now: The time on the store's clock.
    ///   - signals: Receives the signals for other requests.
    /// - Returns: Where the request was.
    package mutating func withdraw(
        _ request: GrantKey,
        at now: Timestamp,
        signals: inout [StoreSignal]
    ) -> WithdrawReply {
        var entry = self.settled(request.resource, at: now, signals: &signals)
        defer { self.store(entry, for: request.resource) }
        self.finished.insert(request.id)
        if entry.holders.remove(request.id) {
            self.promote(&entry, at: now, signals: &signals)
            return .released
        }
        guard entry.queue.remove(request.id) != nil else { return .notFound }
        self.promote(&entry, at: now, signals: &signals)
        return .withdrawn
    }

    /// Changes the mode of a grant if the other holders allow it.
    ///
    /// An upgrade to exclusive creates a new fencing token; any other change keeps the token. Queued requests that are
    /// compatible with the new mode are granted after the change, never before it.
    ///
    /// An upgrade from update mode can wait for the other holders. The holder receives a signal when the upgrade is
    /// complete, and can repeat the command to learn its state. A conversion to the present mode cancels the upgrade.
    ///
    /// - Parameters:
    ///   - conversion: The grant and its new mode.
    ///   - now: The time on the store's clock.
    ///   - signals: Receives the signals for other requests.
    /// - Returns: The result.
    package mutating func convert(
        _ conversion: Conversion,
        at now: Timestamp,
        signals: inout [StoreSignal]
    ) -> ConvertReply {
        let (grant, mode) = (conversion.key, conversion.mode)
        var entry = self.settled(grant.resource, at: now, signals: &signals)
        defer { self.store(entry, for: grant.resource) }
        if let token = conversion.fencingToken, entry.holders[grant.id]?.token != token { return .lost }
        // The grant is removed first, so that the entry contains only the other holders.
        guard var hold = entry.holders.take(grant.id) else { return .lost }
        if hold.mode != mode {
            // A holder that vanished can still be active. An upgrade waits for the end of the lock delay, like a new
            // request.
            let mayEnter = mode != .exclusive || entry.lockDelayEnd == nil
            guard mayEnter, entry.holders.admit(mode) else {
                let waiting = Self.waiting(at: 0, in: entry, at: now)
                let waits = conversion.contention == .queue && mode == .exclusive && hold.mode == .update
                if waits { hold.upgrade = Hold.Upgrade(since: hold.upgrade?.since ?? now, holding: conversion.holding) }
                entry.holders.insert(hold)
                return waits ? .waiting(waiting) : .busy(blockers: waiting.blockers)
            }
            hold.mode = mode
            if mode == .exclusive { hold.token = self.nextToken() }
        }
        hold.upgrade = nil
        entry.holders.insert(hold)
        self.promote(&entry, at: now, signals: &signals)
        return .converted(hold.token)
    }

    // MARK: - Commands of operators

    /// Asks the holders of a resource to release it.
    ///
    /// - Parameters:
    ///   - resource: The resource.
    ///   - now: The time on the store's clock.
    ///   - signals: Receives the signals for the holders.
    /// - Returns: The holders that were asked.
    package mutating func revoke(
        _ resource: Resource,
        at now: Timestamp,
        signals: inout [StoreSignal]
    ) -> [Holder] {
        var entry = self.settled(resource, at: now, signals: &signals)
        defer { self.store(entry, for: resource) }
        let holds = entry.holders.all
        for var hold in holds {
            entry.holders.remove(hold.request.id)
            hold.revokeRequested = true
            entry.holders.insert(hold)
            signals.append(.revokeRequested(hold.request.id))
        }
        return holds.map { Self.holder($0, at: now) }
    }

    /// Replaces the description of the owner of a grant, if it is held.
    package mutating func renameHolder(of grant: GrantKey, to owner: OwnerID) {
        guard var hold = self.entries[grant.resource]?.holders.take(grant.id) else { return }
        hold.request.owner = owner
        self.entries[grant.resource]?.holders.insert(hold)
    }

    /// Takes a resource away from its holders.
    ///
    /// The resource then stays blocked for the lock delay of the holders, because they may not have noticed yet.
    ///
    /// - Parameters:
    ///   - resource: The resource.
    ///   - now: The time on the store's clock.
    ///   - signals: Receives the signals for the holders and the next waiter.
    /// - Returns: The previous holders.
    package mutating func forceRelease(
        _ resource: Resource,
        at now: Timestamp,
        signals: inout [StoreSignal]
    ) -> [Holder] {
        var entry = self.settled(resource, at: now, signals: &signals)
        defer { self.store(entry, for: resource) }
        let holds = entry.holders.all
        entry.holders = LockHolders()
        for hold in holds {
            self.finished.insert(hold.request.id)
            signals.append(.lost(hold.request.id, .forced))
            if hold.isAccepted { Self.startLockDelay(&entry, from: now, for: hold.request.lockDelay) }
        }
        self.promote(&entry, at: now, signals: &signals)
        return holds.map { Self.holder($0, at: now) }
    }

    /// Returns the state of one resource at the given time.
    package func status(of resource: Resource, at now: Timestamp) -> ResourceStatus {
        let entry = self.entries[resource] ?? Entry()
        let holds = entry.holders.all.filter { $0.expires > now }
        return ResourceStatus(
            resource: resource,
            holders: holds.map { Self.holder($0, at: now) },
            waiters: holds.compactMap { Self.upgrader($0, at: now) }
                + entry.queue.all.filter { $0.until > now }.map { Self.waiter($0, at: now) },
            restingFor: entry.lockDelayEnd.flatMap { $0 > now ? now.duration(to: $0) : nil }
        )
    }

    /// Returns one page of the resources that are not free, ordered by name.
    package func survey(
        _ pattern: ResourcePattern,
        after cursor: SurveyPage.Cursor?,
        at now: Timestamp
    ) -> SurveyPage {
        var names = self.entries.keys.filter { pattern.matches($0) }
        if let cursor, let last = try? Resource(cursor.rawValue) { names.removeAll { $0 <= last } }
        names.sort()
        let page = names.prefix(Limits.maximumSurveyPage)
        return SurveyPage(
            resources: page.map { self.status(of: $0, at: now) }.filter { !$0.isFree },
            next: names.count > page.count ? page.last.map { SurveyPage.Cursor(rawValue: $0.name) } : nil
        )
    }

    /// Returns the resources that an owner waits for, directly or through other owners.
    ///
    /// - Parameters:
    ///   - owner: The owner.
    ///   - now: The time on the store's clock.
    /// - Returns: The resources, at most ``Limits/maximumWaitGraph``.
    package func waits(of owner: OwnerID, at now: Timestamp) -> [ResourceStatus] {
        var waits: [OwnerID: [Resource]] = [:]
        for (resource, entry) in self.entries {
            for wait in entry.queue.all { waits[wait.request.owner, default: []].append(resource) }
            if let upgrading = entry.holders.upgrading.flatMap({ entry.holders[$0] }) {
                waits[upgrading.request.owner, default: []].append(resource)
            }
        }
        return WaitForGraph.reach(of: owner, waits: { waits[$0] ?? [] }, status: { self.status(of: $0, at: now) })
    }

    /// Ends expired holds and waits in all resources, and hands over the locks.
    ///
    /// Every command does this for its own resource. This function frees memory, and serves waiters whose next check is
    /// far away.
    ///
    /// - Parameters:
    ///   - now: The time on the store's clock.
    ///   - signals: Receives the signals for other requests.
    package mutating func expire(at now: Timestamp, signals: inout [StoreSignal]) {
        self.jobs.expire(at: now)
        for resource in Array(self.entries.keys) {
            let entry = self.settled(resource, at: now, signals: &signals)
            self.store(entry, for: resource)
        }
    }

    // MARK: - Rules

    /// Returns when a request leaves the queue that is sent now.
    private static func end(of request: LockRequest, from now: Timestamp) -> Timestamp {
        request.waitLimit.map { now.advanced(by: $0) } ?? .distantFuture
    }

    private mutating func nextToken() -> FencingToken {
        self.lastToken = FencingToken(rawValue: self.lastToken.rawValue + 1)
        return self.lastToken
    }

    /// Removes an entry from the table and returns it in its state at the given time.
    ///
    /// Expired holds and waits have ended, and their locks were handed over.
    private mutating func settled(_ resource: Resource, at now: Timestamp, signals: inout [StoreSignal]) -> Entry {
        guard var entry = self.entries.removeValue(forKey: resource) else { return Entry() }
        var isChanged = false
        while let hold = entry.holders.takeEnded(at: now) {
            // A hold that was never claimed did no work, so it needs no lock delay.
            if hold.isAccepted { Self.startLockDelay(&entry, from: hold.expires, for: hold.request.lockDelay) }
            isChanged = true
        }
        while entry.queue.removeEnded(at: now) != nil { isChanged = true }
        if let lockDelayEnd = entry.lockDelayEnd, lockDelayEnd <= now {
            entry.lockDelayEnd = nil
            isChanged = true
        }
        if isChanged { self.promote(&entry, at: now, signals: &signals) }
        return entry
    }

    private mutating func grant(_ request: LockRequest, in entry: inout Entry, at now: Timestamp) -> FencingToken {
        let token = self.nextToken()
        entry.holders.insert(
            Hold(
                request: request,
                mode: request.mode,
                token: token,
                since: now,
                expires: now.advanced(by: request.lease),
                isAccepted: true
            )
        )
        return token
    }

    private mutating func store(_ entry: Entry, for resource: Resource) {
        if !entry.isIdle { self.entries[resource] = entry }
    }

    /// Completes an upgrade if one waits; otherwise grants waiters from the front until the first incompatible one.
    private mutating func promote(_ entry: inout Entry, at now: Timestamp, signals: inout [StoreSignal]) {
        if let upgrading = entry.holders.upgrading {
            guard entry.holders.count == 1, entry.lockDelayEnd == nil, var hold = entry.holders.take(upgrading) else {
                return
            }
            (hold.mode, hold.token, hold.upgrade) = (.exclusive, self.nextToken(), nil)
            entry.holders.insert(hold)
            signals.append(.granted(upgrading))
            return
        }
        // The longest claim timeout of the requests that are notified here.
        var claimTimeout: Duration?
        while let next = entry.queue.first, entry.fits(next.request.mode) {
            claimTimeout = max(claimTimeout ?? .zero, next.request.claimTimeout)
            if next.request.fairness == .barging {
                entry.queue.limit(next.request.id, to: min(next.until, now.advanced(by: next.request.claimTimeout)))
                signals.append(.check(next.request.id, after: .zero))
                break
            }
            entry.queue.remove(next.request.id)
            entry.holders.insert(
                Hold(
                    request: next.request,
                    mode: next.request.mode,
                    token: self.nextToken(),
                    since: now,
                    expires: now.advanced(by: next.request.claimTimeout),
                    isAccepted: false
                )
            )
            signals.append(.granted(next.request.id))
        }
        // If these requests come from dead processes, the next waiter checks when their claim timeouts have passed.
        let isFrontTold = entry.queue.first.map { entry.fits($0.request.mode) } ?? false
        if let claimTimeout, let next = isFrontTold ? entry.queue.second : entry.queue.first {
            signals.append(.check(next.request.id, after: claimTimeout))
        }
    }

    private static func startLockDelay(_ entry: inout Entry, from start: Timestamp, for delay: Duration) {
        guard delay > .zero else { return }
        entry.lockDelayEnd = max(entry.lockDelayEnd ?? start, start.advanced(by: delay))
    }

    /// Returns the reply for a request in the queue or a holder that waits for an upgrade.
    private static func waiting(at position: Int, in entry: Entry, at now: Timestamp) -> AcquireReply.Waiting {
        let change = max(entry.holders.firstEnd ?? now, entry.lockDelayEnd ?? now, now)
        let spread = min(Limits.checkSpread * (position + 1), Limits.maximumCheckSpread)
        return AcquireReply.Waiting(
            position: position,
            checkAfter: now.duration(to: change) + spread,
            blockers: Self.blockers(in: entry, at: now)
        )
    }

    private static func waiter(_ wait: Wait, at now: Timestamp) -> Waiter {
        Waiter(
            reference: wait.request.id.reference,
            owner: wait.request.owner,
            mode: wait.request.mode,
            waitingFor: wait.since.duration(to: now),
            priority: wait.request.priority,
            fairness: wait.request.fairness,
            holding: wait.request.holding
        ).standing(for: wait.request.waitersInProcess)
    }

    /// Returns the entry in the list of waiters for a holder that waits for an upgrade.
    private static func upgrader(_ hold: Hold, at now: Timestamp) -> Waiter? {
        hold.upgrade.map { upgrade in
            Waiter(
                reference: hold.request.id.reference,
                owner: hold.request.owner,
                mode: .exclusive,
                waitingFor: upgrade.since.duration(to: now),
                priority: hold.request.priority,
                holding: [hold.request.id.reference] + upgrade.holding
            )
        }
    }

    private static func blockers(in entry: Entry, at now: Timestamp) -> [Holder] {
        entry.holders.soonestToEnd(limit: Limits.maximumBlockers).map { Self.holder($0, at: now) }
    }

    private static func holder(_ hold: Hold, at now: Timestamp) -> Holder {
        Holder(
            reference: hold.request.id.reference,
            owner: hold.request.owner,
            mode: hold.mode,
            fencingToken: hold.token,
            heldFor: hold.since.duration(to: now),
            remaining: now.duration(to: hold.expires),
            isAccepting: !hold.isAccepted
        )
    }
}
