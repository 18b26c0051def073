// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

extension Engine {
    /// Acquires a lock.
    ///
    /// - Returns: The lease, or `nil` when the lock is not free and the caller does not wait.
    func acquire(_ call: AcquireCall) async throws -> Lease? {
        let started = self.now
        let id = self.beginCounting(call)
        var outcome = CallOutcome.neutral
        defer { if let id { self.calls.end(.acquisition, id: id, as: outcome) } }
        do {
            let result = try await self.acquire(call, from: started)
            if self.isObserved { self.report(result, of: call, since: started) }
            guard let core = result.lease else { return nil }
            outcome = .succeeded
            let lease = Lease(
                core: core,
                handle: result.handle,
                turn: result.turn,
                engine: self,
                awaitsRelease: call.options.awaitsRelease
            )
            if let limit = call.options.atMost, call.startsLimit { self.limit(lease, to: limit) }
            return lease
        } catch {
            outcome = self.outcome(of: call, throwing: error)
            self.report(error, of: call, since: started)
            throw error
        }
    }

    /// The steps of an acquire in order.
    ///
    /// A free lock needs only these steps. If the lock is held in this process, ``waitInProcess(for:after:since:until:)``
    /// waits for it. If it is held by another process, ``StoreWait`` does.
    @inline(__always)
    private func acquire(_ call: AcquireCall, from started: Instant) async throws -> AcquireResult {
        // Check the request before anything is sent.
        let context = OwnerContext.current
        var request = self.makeRequest(for: call, in: context)
        try self.capabilities.check(request)
        if let limit = call.options.atMost, limit <= .zero {
            throw LockError(.invalidArgument, "atMost must be above zero; use nil for no limit")
        }
        let deadline = try Self.deadline(of: call.options.waitLimit, from: started)

        // Re-enter the lock if this owner already holds it.
        if let context, let held = context.held(call.resource, of: self) {
            if let reentry = try await self.reenter(held, for: call, in: context) { return reentry }
        }
        try Task.checkCancellation()

        // A request that cannot wait in the store must not fail because of a release that this service has not finished.
        var asked = started
        if self.hasBackgroundReleases.load(ordering: .relaxed), call.contention == .fail || deadline == started {
            await self.awaitBackgroundReleases(of: call.resource)
            asked = self.now
        }

        // Pass the local wait queue. Tasks of one process exclude each other there, without the store.
        var path = LockEvent.Acquisition.Path.free
        let entrance = try self.enterLocalQueue(request, at: started)
        if !entrance.isAdmitted {
            guard let way = try await self.waitInProcess(for: request, after: entrance, since: started, until: deadline)
            else {
                return AcquireResult(lease: nil, path: .free)
            }
            path = way
            asked = self.now
            if way == .waited { request.waited = started.duration(to: asked) }
            request.waitersInProcess = self.waitersInProcess(for: request.resource)
            request.limitWait(to: deadline, from: asked, in: self)
        }

        // Ask the store. Its first reply grants the lock if it is free.
        let span = self.profiler.begin(.store, of: request.resource)
        let answer = await self.ask(request, at: asked, until: deadline)
        span?.end()
        if let lease = self.accept(answer, for: request) { return AcquireResult(lease: lease, path: path) }
        let result = try await self.waitInStore(for: request, after: answer, until: deadline)
        return path == .free ? result : AcquireResult(lease: result.lease, path: path)
    }

    /// Creates the lease of a lock that the store granted with its first reply.
    ///
    /// Not inlined: in an asynchronous function, the request would be copied at each step.
    ///
    /// - Returns: The lease, or `nil` for any other reply and for grants that need further checks.
    @inline(never)
    private func accept(_ answer: StoreAnswer, for request: LockRequest) -> LeaseCore? {
        guard case .success(let reply) = answer.reply else { return nil }
        let now = self.now
        self.noteAnswer(at: now)
        guard case .granted(let token) = reply, !Task.isCancelled else { return nil }
        guard request.isExpendable || self.endOfTakeover(for: request.resource) == nil else { return nil }
        let timeline = self.timeline(request.lease, from: answer.sentAt)
        guard now < timeline.stop else { return nil }
        let lease = LeaseCore(request: request, localID: request.id, token: token, timeline: timeline, acquiredAt: now)
        return self.adopt(lease) == .adopted ? lease : nil
    }

    /// Continues with a request that the store did not grant with its first reply.
    @inline(never)
    private func waitInStore(
        for request: LockRequest,
        after answer: StoreAnswer,
        until deadline: Instant?
    ) async throws -> AcquireResult {
        LockWait.observer?.notify(.resource(request.resource, engine: ObjectIdentifier(self)))
        do {
            var wait = StoreWait(for: request, of: .task, until: deadline, in: self)
            let result = try await wait.lease(after: answer)
            if result.lease == nil { self.leaveLocalQueue(request.key) }
            return result
        } catch {
            self.leaveLocalQueue(request.key)
            throw error
        }
    }

    // MARK: - Events

    /// Not inlined: an asynchronous function allocates memory for each event at its start, also without an observer.
    @inline(never)
    private func report(_ result: AcquireResult, of call: AcquireCall, since started: Instant) {
        let started = call.options.isStandby ? self.now : started
        guard let lease = result.lease else {
            return self.observe(.notAcquired(self.failure(of: call, outcome: .busy, since: started, error: nil)))
        }
        self.observe(.acquired(.init(grant: lease.grant, path: result.path, waited: started.duration(to: self.now))))
    }

    @inline(never)
    private func report(_ error: any Error, of call: AcquireCall, since started: Instant) {
        let outcome: LockEvent.Failure.Outcome =
            switch error {
            case is CancellationError: .cancelled
            case let error as LockError where error.code == .timeout: .timeout
            case let error as LockError where error.code == .deadlock: .deadlock
            case _: .failed
            }
        if call.options.isStandby, outcome == .timeout { return }
        switch (error as? LockError)?.code {
        case _ where call.options.belongsToCache: break
        case .deadlock: self.note(.deadlock, with: call.resource)
        case .storeUnavailable, .storeRefused: self.note(.requestFailed, with: call.resource)
        default: break
        }
        self.observe(.notAcquired(self.failure(of: call, outcome: outcome, since: started, error: error)))
    }

    private func failure(
        of call: AcquireCall,
        outcome: LockEvent.Failure.Outcome,
        since started: Instant,
        error: (any Error)?
    ) -> LockEvent.Failure {
        LockEvent.Failure(
            resource: call.resource,
            mode: call.mode,
            outcome: outcome,
            waited: call.options.isStandby ? .zero : started.duration(to: self.now),
            error: error
        )
    }

    // MARK: - The request

    private func makeRequest(for call: AcquireCall, in context: OwnerContext?) -> LockRequest {
        let inherited = call.inherited ?? self.configuration.inherited
        let owner = call.inherited?.owner ?? context?.owner ?? inherited?.owner
        let (id, serial) = self.identifiers.requestID(withSerial: owner == nil)
        var request = LockRequest(
            id: id,
            resource: call.resource,
            mode: call.mode,
            owner: owner ?? self.owner(serial: serial, for: call.options),
            lease: self.effectiveLease(call.options.lease(orElse: self.configuration.lease)),
            contention: call.contention,
            waitLimit: call.options.waitLimit.map(self.queueTime) ?? Self.queueTimeout,
            claimTimeout: self.configuration.claimTimeout,
            lockDelay: call.options.lockDelay,
            priority: call.options.priority,
            fairness: call.options.fairness,
            holding: Self.holding(in: context, inherited: inherited),
            acceptsUnasked: self.clockReader.isSystemClock
        )
        request.isExpendable = call.options.isExpendable
        request.belongsToCache = call.options.belongsToCache
        return request
    }

    /// Creates the owner of a request.
    func owner(serial: UInt64, for options: borrowing LockOptions) -> OwnerID {
        OwnerID(
            process: self.identity,
            serial: options.isStandby ? OwnerID.standby(serial: serial) : serial,
            label: options.label
        )
    }

    /// Returns the lease to ask for.
    ///
    /// In a store that ties locks to sessions, it is limited by the time for which a session can be silent. If the
    /// servers grant a shorter session than the store has asked for, ``timeline(_:from:)`` shortens it further.
    func effectiveLease(_ lease: Duration) -> Duration {
        (self.capabilities.longestSessionLease ?? self.capabilities.sessionLease).map { min(lease, $0) } ?? lease
    }

    /// Returns the references of the grants that are held while a request waits.
    ///
    /// These are the grants of the enclosing scopes, and those that the owner holds in another process.
    static func holding(in context: OwnerContext?, inherited: InheritedOwner?) -> [String] {
        guard context != nil || inherited != nil else { return [] }
        return (context?.holding ?? []) + (inherited?.holding ?? [])
    }

    /// Returns the deadline for a wait limit.
    ///
    /// - Throws: ``LockError`` when the limit is negative.
    @inline(never)
    static func deadline(of limit: Duration?, from started: Instant) throws(LockError) -> Instant? {
        guard let limit else { return nil }
        guard limit >= .zero else { throw LockError(.invalidArgument, "a wait limit cannot be negative") }
        return started.advanced(by: min(limit, Limits.maximumWait))
    }
}

extension LockRequest {
    /// Shortens the wait limit to the time that is left until a deadline, if there is one.
    @inline(never)
    mutating func limitWait(to deadline: Engine.Instant?, from now: Engine.Instant, in engine: Engine) {
        if let deadline { self.waitLimit = engine.queueTime(for: now.duration(to: deadline)) }
    }
}
