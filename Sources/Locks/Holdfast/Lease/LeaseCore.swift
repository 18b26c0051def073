// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The state of a held lock in this process.
///
/// The engine, the handles and the work under the lock share it.
final class LeaseCore: Sendable {
    typealias Instant = LeaseInstant

    struct State {
        var timeline: LeaseTimeline
        var handles: HandleModes
        var mode: LockMode
        var token: FencingToken
        var revokeRequested = false
        var change: Change?
        var wasConverted = false
        /// Whether a handle has asked for a downgrade since the last upgrade.
        var wantsDowngrade = false
        var isModeUnconfirmed = false
        var isTokenUnconfirmed = false
        var reply: ReleaseReply?
        var watchers: [any LeaseWatcher] = []
        var listeners: [Int: LeaseListener] = [:]
        var nextListener = 0
        var limits: [HoldLimit] = []
        /// When the lock is released without its holder, once a limit is reached.
        var releaseAt: Instant?
        /// The limit that ended the lease.
        var exceeded: Duration?
        /// Whether a renewal was sent since the last confirmed one.
        var isUnconfirmed = false
        /// The last error of a renewal since the last confirmed one.
        var renewalError: (any Error)?

        var isHeld: Bool { !self.handles.isEmpty }
        /// The limit that is reached first.
        var limit: HoldLimit? { self.limits.min { $0.stop < $1.stop } }
        /// The deadline until which the holder can rely on the lock.
        var end: Instant { self.limit.map { min($0.end, self.timeline.end) } ?? self.timeline.end }

        func isValid(at now: Instant) -> Bool {
            self.isHeld && self.timeline.isValid(at: now) && self.limits.allSatisfy { now < $0.stop }
        }

        /// Removes and returns all listeners.
        mutating func takeListeners() -> [LeaseListener] {
            guard !self.listeners.isEmpty else { return [] }
            defer { self.listeners = [:] }
            return Array(self.listeners.values)
        }
    }

    let key: GrantKey
    /// The id of the request in the local wait queue.
    ///
    /// The store's request has a different id if it was restarted.
    private let localID: RequestID
    let owner: OwnerID
    let belongsToCache: Bool
    /// Whether the loss of the lock only repeats a load, and so is no reason for a warning.
    let isExpendable: Bool
    let lease: Duration
    let acquiredAt: Instant
    /// Of a resumed lock, the lock that keeps other callers from resuming it too.
    let claim: Lease?
    let state: Mutex<State>

    init(
        request: LockRequest,
        localID: RequestID,
        token: FencingToken,
        timeline: LeaseTimeline,
        acquiredAt: Instant,
        claim: Lease? = nil
    ) {
        self.claim = claim
        self.key = request.key
        self.localID = localID
        self.owner = request.owner
        self.belongsToCache = request.belongsToCache
        self.isExpendable = request.isExpendable
        self.lease = timeline.lease
        self.acquiredAt = acquiredAt
        let handles = HandleModes(first: request.mode)
        self.state = Mutex(State(timeline: timeline, handles: handles, mode: request.mode, token: token))
    }

    var wasRestarted: Bool { self.localID != self.key.id }
    /// The key of the lock in the local wait queue.
    var localKey: GrantKey { GrantKey(id: self.localID, resource: self.key.resource) }

    /// The current grant.
    var grant: Grant {
        var grant = self.state.withLock { state in
            Grant(
                id: self.key.id,
                resource: self.key.resource,
                mode: state.mode,
                owner: self.owner,
                fencingToken: state.token,
                lease: self.lease,
                validUntil: state.end.clockInstant
            )
        }
        grant.isAttached = true
        return grant
    }

    var mode: LockMode { self.state.withLock { $0.mode } }
    var token: FencingToken { self.state.withLock { $0.token } }
    var validUntil: Instant {
        let end = self.state.withLock { $0.end }
        return self.claim.map { min(end, $0.core.validUntil) } ?? end
    }
    var loss: LossReason? { self.state.withLock { $0.timeline.loss } }
    var isHeld: Bool { self.state.withLock { $0.isHeld } }
    /// Whether a single handle holds the lock.
    var isHeldOnce: Bool { self.state.withLock { $0.handles.count == 1 } }
    var releaseReply: ReleaseReply? { self.state.withLock { $0.reply } }
    /// Whether the release has found that the store no longer had the lock.
    var wasGoneAtRelease: Bool { self.releaseReply == .alreadyLost }

    /// Returns whether the holder can rely on the lock at an instant.
    func isValid(at now: Instant) -> Bool {
        self.state.withLock { $0.isValid(at: now) } && self.claim?.core.isValid(at: now) != false
    }

    /// Refuses a re-entry in a stronger mode than the lock has.
    func checkReentry(as mode: LockMode, of resource: Resource) throws(LockError) {
        let held = self.mode
        guard !held.covers(mode) else { return }
        throw LockError(
            .deadlock,
            "this owner holds \(resource) as \(held) and would wait for itself to acquire it as \(mode); "
                + "acquire the stronger mode first"
        )
    }

    /// Adds a handle, unless the lock was released or lost, or is too weak.
    ///
    /// - Parameters:
    ///   - mode: The mode on which the handle relies; `nil` for the present one, which can be a permit.
    ///   - now: The current time.
    /// - Returns: The handle.
    func addHandle(as mode: LockMode?, at now: Instant) -> HandleModes.Handle? {
        self.state.withLock { state in
            guard state.isValid(at: now), mode.map(state.mode.covers) ?? true else { return nil }
            return state.handles.add(mode ?? state.mode)
        }
    }

    /// Removes a handle.
    ///
    /// - Returns: Whether it was the last one, so that the lock has to be released now.
    func leave(_ handle: HandleModes.Handle) -> Bool {
        self.state.withLock { state in
            state.handles[handle] = nil
            return state.handles.isEmpty
        }
    }

    // MARK: - Time

    /// Returns what to do now.
    ///
    /// When the safety margin is reached, the watchers are notified of the loss.
    func action(at now: Instant) -> LeaseTimeline.Action {
        let (action, news) = self.state.withLock { state -> (LeaseTimeline.Action, News) in
            let action = state.timeline.action(at: now.clockInstant)
            if action == .renew { state.isUnconfirmed = true }
            return (action, action == .stop ? Self.lossNews(.deadline, in: &state) : News())
        }
        news.deliver()
        return action
    }

    /// The time at which the holder's work must be stopped.
    var stopAt: Instant { self.state.withLock { $0.timeline.stop } }

    /// Returns when the lease needs attention next; see `LeaseTimeline.nextCheck(gridFrom:)`.
    func nextCheck(gridFrom origin: Instant) -> Instant {
        self.state.withLock { $0.timeline.nextCheck(gridFrom: origin) }
    }

    /// Records the error of a renewal.
    func renewalFailed(_ error: any Error) {
        self.state.withLock { if $0.timeline.loss == nil { $0.renewalError = error } }
    }

    /// Why the last renewals were not confirmed; `nil` if none was sent since the last confirmed one.
    var renewalError: (any Error)? {
        self.state.withLock { state in
            state.renewalError ?? (state.isUnconfirmed ? LockError(.storeUnavailable, "the store did not answer") : nil)
        }
    }

    /// Handles the reply to a renewal.
    ///
    /// - Returns: The reason of the loss if this reply ended the lease.
    func renewalEnded(_ reply: RenewReply, sentAt: Instant, at now: Instant) -> LossReason? {
        let (loss, news) = self.state.withLock { state -> (LossReason?, News) in
            guard state.isHeld, state.timeline.loss == nil else { return (nil, News()) }
            state.timeline.renewalEnded(reply, sentAt: sentAt.clockInstant, at: now.clockInstant)
            if let reason = state.timeline.loss { return (reason, Self.lossNews(reason, in: &state)) }
            var events: [LeaseEvent] = []
            switch reply {
            case .renewed(let revokeRequested):
                (state.isUnconfirmed, state.renewalError) = (false, nil)
                events.append(.renewed(validUntil: state.end.clockInstant))
                if revokeRequested, !state.revokeRequested { events.append(.revokeRequested) }
                state.revokeRequested = revokeRequested || state.revokeRequested
            case .unknown: events.append(.jeopardy(deadline: state.end.clockInstant))
            case .lost: break
            }
            return (nil, News(events: events, listeners: Array(state.listeners.values)))
        }
        news.deliver()
        return loss
    }

    /// Notifies the listeners that it is unknown whether the lock is still held.
    ///
    /// The lease ends only after a reply of the store or at its deadline.
    func doubt() {
        let news = self.state.withLock { state -> News in
            guard state.isHeld, state.timeline.loss == nil else { return News() }
            let event = LeaseEvent.jeopardy(deadline: state.end.clockInstant)
            return News(events: [event], listeners: Array(state.listeners.values))
        }
        news.deliver()
    }

    /// Ends the lease because of a notification from the store or the end of the service.
    ///
    /// - Returns: Whether the lease was valid until now.
    func end(_ reason: LossReason) -> Bool {
        let news = self.state.withLock { state -> News? in
            guard state.isHeld, state.timeline.loss == nil else { return nil }
            state.timeline.end(reason)
            return Self.lossNews(reason, in: &state)
        }
        news?.deliver()
        return news != nil
    }

    /// Whether another user has asked for a release.
    var isRevokeRequested: Bool { self.state.withLock { $0.revokeRequested } }

    /// Records that another user has asked for a release.
    ///
    /// - Returns: Whether this is the first such request.
    func askToRelease() -> Bool {
        let news = self.state.withLock { state -> News? in
            guard state.isHeld, !state.revokeRequested else { return nil }
            state.revokeRequested = true
            return News(events: [.revokeRequested], listeners: Array(state.listeners.values))
        }
        news?.deliver()
        return news != nil
    }

    /// Records the result of the release and ends all event streams.
    func released(_ reply: ReleaseReply) {
        let listeners = self.state.withLock { state in
            state.reply = reply
            return state.takeListeners()
        }
        for listener in listeners {
            listener.yield(.released(reply))
            listener.finish()
        }
    }

    /// Ends all event streams without a final event, for a lock that this process no longer controls.
    func endStreams() {
        for listener in self.state.withLock({ $0.takeListeners() }) { listener.finish() }
    }

    // MARK: - Hold limits

    /// Adds the limit of a hold.
    func add(_ limit: HoldLimit) { self.state.withLock { $0.limits.append(limit) } }

    /// Removes the limit of a re-entry that has ended, unless a limit has already ended the lease.
    func liftLimit(of handle: ObjectIdentifier) {
        self.state.withLock { state in
            if state.releaseAt == nil { state.limits.removeAll { $0.handle == handle } }
        }
    }

    /// When the work is cancelled because of a limit, and after that when the lock is released; `nil` without a limit.
    var limitDue: Instant? { self.state.withLock { $0.isHeld ? $0.releaseAt ?? $0.limit?.stop : nil } }
    /// Whether a limit was reached.
    var isPastLimit: Bool { self.state.withLock { $0.releaseAt != nil } }
    /// The limit that ended the lease, if one did.
    var exceededLimit: Duration? { self.state.withLock { $0.exceeded } }

    /// Ends the lease if a limit is reached.
    ///
    /// - Returns: Whether this call ended it.
    func endAtLimit(at now: Instant) -> Bool {
        let news = self.state.withLock { state -> News? in
            guard state.isHeld, state.releaseAt == nil, let limit = state.limit, now >= limit.stop else {
                return nil
            }
            // Counted from now, so that the work has the whole margin even if the timer is late.
            state.releaseAt = now.advanced(by: limit.margin)
            guard state.timeline.loss == nil else { return nil }
            state.exceeded = limit.duration
            state.timeline.end(.deadline)
            return Self.lossNews(.deadline, in: &state)
        }
        news?.deliver()
        return news != nil
    }

    // MARK: - Watching

    /// Registers a watcher, which is notified when the lease is lost, or at once if it is already lost.
    func watch(_ watcher: any LeaseWatcher) {
        let isLost = self.state.withLock { state in
            if state.timeline.loss == nil { state.watchers.append(watcher) }
            return state.timeline.loss != nil
        }
        if isLost { watcher.leaseWasLost() }
    }

    /// Removes a watcher.
    func unwatch(_ watcher: any LeaseWatcher) {
        self.state.withLock { state in state.watchers.removeAll { $0 === watcher } }
    }

    /// Returns a new stream of events.
    ///
    /// A slow reader can miss the oldest events, but never the last one.
    func events() -> AsyncStream<LeaseEvent> {
        // An active reader never falls 16 events behind.
        let (stream, continuation) = AsyncStream.makeStream(of: LeaseEvent.self, bufferingPolicy: .bufferingNewest(16))
        let key = self.listen(LeaseListener(yield: { continuation.yield($0) }, finish: { continuation.finish() }))
        if let key { continuation.onTermination = { [weak self] _ in self?.unlisten(key) } }
        return stream
    }

    /// Registers a listener, and first sends it the events that describe the current state.
    ///
    /// - Returns: The key for ``unlisten(_:)``, or `nil` when the lock is already released and no more events follow.
    func listen(_ listener: LeaseListener) -> Int? {
        listener.yield(.acquired)
        let key = self.state.withLock { state -> Int? in
            if let loss = state.timeline.loss { listener.yield(.lost(loss)) }
            if let reply = state.reply {
                listener.yield(.released(reply))
                return nil
            }
            if state.revokeRequested { listener.yield(.revokeRequested) }
            state.nextListener += 1
            state.listeners[state.nextListener] = listener
            return state.nextListener
        }
        if key == nil { listener.finish() }
        return key
    }

    /// Removes a listener.
    func unlisten(_ key: Int) { self.state.withLock { _ = $0.listeners.removeValue(forKey: key) } }

    /// Events for listeners and watchers, which are delivered after the mutex is unlocked.
    struct News {
        var events: [LeaseEvent] = []
        var listeners: [LeaseListener] = []
        var watchers: [any LeaseWatcher] = []

        func deliver() {
            for listener in self.listeners {
                for event in self.events { listener.yield(event) }
            }
            // Watchers are called after the events, so that cancelled work finds the reason in its event stream.
            for watcher in self.watchers { watcher.leaseWasLost() }
        }
    }

    private static func lossNews(_ reason: LossReason, in state: inout State) -> News {
        defer { state.watchers = [] }
        return News(events: [.lost(reason)], listeners: Array(state.listeners.values), watchers: state.watchers)
    }
}
