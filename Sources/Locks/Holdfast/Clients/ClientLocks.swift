// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

/// Locks for clients outside this process, such as programs that speak HTTP.
///
/// This type keeps no state of its own. A request is identified by its id, and the store knows it: a client that repeats
/// its request, at any process that uses the store, gets the present state of the request. Clients renew their locks
/// themselves, so the locks of a dead client end with their leases.
package struct ClientLocks: Sendable {
    /// The answer to a request.
    package enum Answer: Sendable {
        /// The client holds the lock.
        case held(Grant)
        /// The request waits in the queue, and stays there for ``queueTimeout``.
        case waiting(AcquireReply.Waiting)
        /// The lock is not free, and the request does not wait.
        case busy(blockers: [Holder])
        /// The request has ended: it was released, withdrawn or taken away. A new one needs a new id.
        case ended
    }

    /// How long a request stays in the queue after its client was last connected.
    package static let queueTimeout: Duration = .seconds(20)
    /// How long a client that is not connected has to ask for a lock that was handed over to it.
    package static let claimTimeout: Duration = .seconds(10)

    private let engine: Engine

    init(engine: Engine) { self.engine = engine }

    /// Requests a lock, or waits on with a request that was made before.
    ///
    /// If the task is cancelled, the request stays queued for a while, because the client may have sent the request
    /// again over another connection. Use ``abandon(_:)`` if it cannot.
    ///
    /// - Parameters:
    ///   - request: The request. Its wait limit and claim timeout are replaced.
    ///   - limit: How long to wait for the lock.
    ///   - waited: How long the request has waited in earlier calls, for the observer.
    /// - Returns: The state of the request.
    /// - Throws: ``LockError`` with code ``LockError/Code/deadlock`` when the request had to end a deadlock, or with
    ///   another code when the store fails, so that the client has to repeat the request; or `CancellationError`.
    package func acquire(_ request: LockRequest, waitingAtMost limit: Duration, after waited: Duration = .zero)
        async throws -> Answer
    {
        let deadline = self.engine.now.advanced(by: limit)
        if !self.engine.isRunning { try await self.engine.ensureRunning(for: request.id, until: deadline) }
        let now = self.engine.now
        let started = now.advanced(by: .zero - waited)
        let request = self.storeRequest(for: request, contention: deadline > now ? .queue : .fail)
        try self.engine.capabilities.check(request)
        var wait = StoreWait(for: request, of: .client, until: deadline, in: self.engine)
        defer { wait.end() }
        let reply: StoreWait.Reply
        do {
            let first = await wait.ask()
            reply = try await wait.finalReply(after: first)
        } catch let error as LockError where error.code == .deadlock {
            self.observeFailure(of: request, outcome: .deadlock, since: started)
            self.engine.note(.deadlock, with: request.resource)
            throw error
        } catch {
            self.count(request, error: error)
            throw error
        }
        switch reply.content {
        case .granted(let token):
            let grant = try await self.accept(token, for: request, sentAt: reply.sentAt)
            let waited = request.owner.isStandby ? .zero : started.duration(to: self.engine.now)
            self.engine.observe(.acquired(.init(grant: grant, path: wait.path, waited: waited)))
            self.count(request, error: nil)
            return .held(grant)
        case .waiting(let waiting): return .waiting(waiting)
        case .busy(let blockers):
            self.observeFailure(of: request, outcome: .busy, since: started)
            return .busy(blockers: blockers)
        case .finished: return .ended
        }
    }

    /// Returns a client's request as it is sent to the store.
    ///
    /// Each check restarts the wait limit, so the request leaves the queue soon after its client does.
    private func storeRequest(for request: LockRequest, contention: LockRequest.Contention) -> LockRequest {
        LockRequest(
            id: request.id,
            resource: request.resource,
            mode: request.mode,
            owner: request.owner,
            lease: self.engine.effectiveLease(request.lease),
            contention: contention,
            waitLimit: Self.queueTimeout,
            claimTimeout: Self.claimTimeout,
            lockDelay: request.lockDelay,
            priority: request.priority,
            fairness: request.fairness,
            holding: request.holding
        )
    }

    /// Makes a granted lock independent of this process, and describes it.
    private func accept(_ token: FencingToken, for request: LockRequest, sentAt: Engine.Instant) async throws -> Grant {
        try await self.engine.detach(request.key)
        let timeline = self.engine.timeline(request.lease, from: sentAt)
        self.promise(until: timeline.end)
        return Grant(
            id: request.id,
            resource: request.resource,
            mode: request.mode,
            owner: request.owner,
            fencingToken: token,
            lease: timeline.lease,
            validUntil: timeline.validUntil
        )
    }

    private func observeFailure(
        of request: LockRequest,
        outcome: LockEvent.Failure.Outcome,
        since started: Engine.Instant
    ) {
        let waited = request.owner.isStandby ? .zero : started.duration(to: self.engine.now)
        self.engine.observe(
            .notAcquired(
                .init(resource: request.resource, mode: request.mode, outcome: outcome, waited: waited, error: nil)
            )
        )
    }

    /// Withdraws a request whose client has gone and does not know its id, whether it waits or holds the lock.
    package func abandon(_ request: LockRequest) async { await self.engine.giveUp(request) }

    /// Counts that a client has waited in vain, unless it only stands by.
    package func countTimeout(of request: LockRequest) {
        if !request.owner.isStandby { self.count(request, error: LockError(.timeout, "not free")) }
    }

    /// Counts the end of a request, which cannot hang because it has a wait limit.
    private func count(_ request: LockRequest, error: (any Error)?) {
        self.engine.calls.count(.acquisition, on: request.resource, error: error)
    }

    /// Renews locks with one round trip.
    ///
    /// - Parameters:
    ///   - locks: The locks.
    ///   - lease: The new lease of all of them, which a store with sessions shortens.
    /// - Returns: The result for each lock, and the times of those that were renewed.
    /// - Throws: ``LockError`` when the store fails, so that the state of all locks is unknown.
    package func renew(_ locks: [GrantKey], for lease: Duration) async throws -> (
        replies: [RenewReply], timeline: LeaseTimeline
    ) {
        let lease = self.engine.effectiveLease(lease)
        let sentAt = self.engine.now
        var replies = [RenewReply](repeating: .unknown, count: locks.count)
        defer { self.engine.observe(.renewed(.init(replies, duration: sentAt.duration(to: self.engine.now)))) }
        replies = try await self.engine.store.renew(locks.map { Renewal(key: $0, lease: lease) })
        let timeline = self.engine.timeline(lease, from: sentAt)
        self.promise(until: timeline.end)
        return (replies, timeline)
    }

    /// Renews one lock, and does not wait for the store beyond a limit.
    ///
    /// - Returns: The reply, and until when the lock is valid if it was renewed; `nil` without a reply.
    package func renew(_ grant: Grant, until limit: ContinuousClock.Instant) async -> (
        reply: RenewReply, validUntil: ContinuousClock.Instant
    )? {
        let key = GrantKey(id: grant.id, resource: grant.resource)
        // The id of the call is a new one, because a client can hold one lock over two connections.
        let answer = await self.engine.call(for: self.engine.identifiers.requestID(), until: LeaseInstant(limit)) {
            try? await self.renew([key], for: grant.lease)
        } late: { _ in
        }
        guard let (replies, timeline) = answer ?? nil, let reply = replies.first else { return nil }
        return (reply, timeline.validUntil)
    }

    /// Notes until when a client relies on a lock, if the lock would end with the service.
    private func promise(until end: Engine.Instant) {
        guard self.engine.capabilities.sessionLease != nil else { return }
        self.engine.state.withLock { $0.clientLeasesEnd = max($0.clientLeasesEnd ?? end, end) }
    }

    /// Tells the observer what happened to the lock of a client.
    package func observe(_ event: LockEvent) {
        if case .lost(let grant, let reason, _) = event, reason != .stopped {
            self.engine.note(.lost, with: grant.resource)
        }
        self.engine.observe(event)
    }

    /// Releases a lock.
    ///
    /// - Parameter lock: The lock.
    /// - Returns: Whether the client held it; ``ReleaseReply/unknown`` if the store did not answer.
    package func release(_ lock: GrantKey) async -> ReleaseReply {
        let span = self.engine.profiler.begin(.store, of: lock.resource)
        defer { span?.end() }
        do { return try await self.engine.store.release(lock) } catch {
            self.engine.observe(.cleanUpFailed(lock.resource, error))
            return .unknown
        }
    }

    /// Ends a request that waits, because its client does not want the lock any more.
    ///
    /// - Parameter request: The request.
    /// - Returns: The reply of the store; `nil` if it did not answer.
    package func withdraw(_ request: GrantKey) async -> WithdrawReply? {
        try? await self.engine.store.withdraw(request)
    }

    /// Changes the mode of a lock; see ``LockStore/convert(_:)``.
    package func convert(_ conversion: Conversion) async throws -> ConvertReply {
        let span = self.engine.profiler.begin(.store, of: conversion.key.resource)
        defer { span?.end() }
        return try await self.engine.store.convert(conversion)
    }

    /// Returns one page of the locks that are held or waited for; see ``LockStore/survey(_:after:)``.
    package func page(of pattern: ResourcePattern, after cursor: SurveyPage.Cursor?) async throws -> SurveyPage {
        try await self.engine.store.survey(pattern, after: cursor).withoutRecordsAndStandbys
    }
}

extension LockService {
    /// Locks for clients outside this process.
    package var clients: ClientLocks { ClientLocks(engine: self.engine) }
}
