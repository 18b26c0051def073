// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// The state that all functions of a lock service share: waiting requests, held leases and deadlines.
///
/// All decisions are made by the values in ``State``. This class protects them with one mutex, and acts on the
/// decisions after the mutex is unlocked.
final class Engine: Sendable {
    typealias Instant = LeaseInstant

    /// The purpose of a deadline.
    enum TimerKey: Hashable, Sendable {
        case lease(RequestID)
        case wait(RequestID)
        case cleanUp(RequestID)
        case call(RequestID)
        case limit(RequestID)
        case mode(RequestID)
        case deadlocks(RequestID)

        private var id: RequestID {
            switch self {
            case .lease(let id), .wait(let id), .cleanUp(let id), .call(let id), .limit(let id), .mode(let id),
                .deadlocks(let id):
                id
            }
        }

        /// Hashes only the id, because a request rarely has deadlines for two purposes.
        func hash(into hasher: inout Hasher) { hasher.combine(self.id) }

        /// Returns the hash without further mixing, because ids are random.
        func _rawHashValue(seed: Int) -> Int { self.id._rawHashValue(seed: seed) }
    }

    /// A request that waits in this process or in the store.
    struct Waiting {
        let event: Wakeup
        /// The lock that the store handed over to the request while its task was suspended.
        var handOver: HandOver?
    }

    /// A lock that the store handed over and that needs no claim.
    struct HandOver {
        let token: FencingToken
        /// The start of its lease.
        let since: Instant
    }

    /// A request that could not be withdrawn yet.
    struct CleanUp {
        let key: GrantKey
        let until: Instant
        var schedule: RetrySchedule
    }

    enum Phase {
        case idle
        case running
        case stopped
    }

    struct State {
        var phase = Phase.idle
        /// The reason why the service stopped, if the store cannot work at all.
        var failure: LockError?
        /// When the last lease of a client outside this process ends, if the store ties locks to this process.
        var clientLeasesEnd: Instant?
        var failureLogging = FailureLogging.off
        /// The errors that background work is waiting out.
        var backgroundFailures: [ObjectIdentifier: (resource: Resource, error: LockError)] = [:]
        var incidents: [LockIncident: [Resource: Instant]] = [:]
        var localQueue: LocalWaitQueue
        /// How many requests wait while they keep each grant, by its reference.
        var keptGrants: [String: Int] = [:]
        /// The requests that can be part of a deadlock, and those whose check is due.
        var watches: [RequestID: DeadlockWatch] = [:]
        var dueChecks = DeadlockAgenda()
        var waiting: [RequestID: Waiting] = [:]
        /// For each request of a client, the keys in ``waiting`` of the calls that wait for it.
        ///
        /// There are several if the client repeats a call before the first one has ended.
        var clientCalls: [RequestID: [RequestID]] = [:]
        /// Hand-overs whose signals arrived before the reply "waiting".
        ///
        /// The number of hand-overs in progress is far smaller than the capacity.
        var earlyGrants = EarlySignals<HandOver?>(capacity: 256)
        /// Losses whose signals arrived before the reply "granted", and losses of locks that were already released.
        var earlyLosses = EarlySignals<LossReason>(capacity: 32)
        var starting: [RequestID: Wakeup] = [:]
        var leases: [RequestID: LeaseCore] = [:]
        /// The locks with a hold limit, until they are released.
        var limited: [RequestID: LeaseCore] = [:]
        /// The ids of grants that are being resumed.
        var resuming: Set<RequestID> = []
        /// Keeps the turns of re-entries; `nil` before the first one.
        var turnEngine: Engine?
        /// The turns of re-entries without a closure.
        var bareTurns: [Turn.Holder: [Turn]] = [:]
        /// Until when the grants of each server that has taken over are held back.
        var takeovers: [Int: Instant] = [:]
        /// The number of the latest check of all leases, which replaces the earlier ones.
        var leaseCheck = 0
        var completions = RecentCompletions()
        var cleanUps: [RequestID: CleanUp] = [:]
        /// What the work under each lock of a run or of `once` can record in its own transaction.
        var commits: [RequestID: PendingCommit] = [:]
        /// The background releases in flight by their handles, with the events of those who wait for them.
        var releases: [Resource: [ObjectIdentifier: [Wakeup]]] = [:]
        /// Store calls that the service makes on behalf of callers with a wait limit.
        var calls: [@Sendable () async -> Void] = []
        /// The events that these callers wait for.
        var callers: [RequestID: Wakeup] = [:]
        var wheel: DeadlineWheel<TimerKey>
        /// The deadline until which the timekeeper sleeps.
        var armed: Instant?
    }

    let store: any LockStore
    /// The store, if it treats records differently from locks.
    let records: (any RecordStore)?
    /// The store, if it can show that a lock is detached.
    let renaming: (any HolderRenamingStore)?
    /// The store, if it keeps records of schedules.
    let jobs: (any JobStore)?
    let jobClock = JobClock()
    let jobRequests = RequestWatch()
    /// Keeps many schedules with the same time from overrunning the store.
    let jobLooks = TaskLimiter(capacity: 8)
    /// The store, if transactions of users can check its locks.
    let transactions: (any TransactionalStore)?
    /// The store, if it is a server that can check its own setup.
    let diagnosable: (any DiagnosableStore)?
    /// The open calls, and how the others have ended.
    let calls: CallMonitor
    /// The log of the observer, if it has one.
    let logSink: (any LogSink)?
    /// The store, if it has warnings for the log.
    let warnings: (any WarningSource)?
    /// Identifies the store among those that services of this process use.
    let storeIdentity: ObjectIdentifier
    let configuration: LockServiceConfiguration
    let capabilities: StoreCapabilities
    let clock: any LeaseClock
    let clockReader: ClockReader
    let profiler: TimeProfiler
    let identifiers: IdentifierSource
    let identity: ProcessIdentity
    let origin: Instant
    /// The simulation that this service belongs to; `nil` outside simulations.
    let world: ObjectIdentifier?
    /// The executor of the timekeeper; `nil` in a simulation, which uses one thread for everything.
    let renewalExecutor: RenewalExecutor?
    /// Wakes the timekeeper when a deadline is set that is earlier than all others.
    let timerEvent = Wakeup()
    /// Wakes the task that checks for deadlocks.
    let deadlockEvent = Wakeup()
    /// Starts a ``KeeperSearch``.
    let keeperEvent = Wakeup()
    /// Ends `run()` when the service group shuts down.
    let stopRequest = Wakeup()
    /// The durations that are derived from the configured lease.
    private let usualSpans: LeaseTimeline.Spans
    let observer: (any LockObserver)?
    /// Whether the service has an observer.
    let isObserved: Bool
    let state: Mutex<State>
    /// The time of the store's last reply to an acquire request, in nanoseconds since ``origin``.
    let answered = Atomic<Int64>(.min)
    /// Whether there has been a background release.
    let hasBackgroundReleases = Atomic(false)
    /// Whether ``State/takeovers`` has an entry.
    let hasTakeovers = Atomic(false)

    init(
        store: any LockStore,
        configuration: LockServiceConfiguration,
        observer: (any LockObserver)?,
        clock: any LeaseClock,
        generator: any RandomNumberGenerator & Sendable
    ) {
        self.store = (observer?.callObserver).map { MeasuredStore(store, observer: $0) } ?? store
        self.records = store as? any RecordStore
        self.renaming = store as? any HolderRenamingStore
        self.jobs = store as? any JobStore
        self.transactions = store as? any TransactionalStore
        self.diagnosable = store.capabilities.scope == .network ? store as? any DiagnosableStore : nil
        self.warnings = store as? any WarningSource
        self.logSink = observer?.logSink
        self.storeIdentity = ObjectIdentifier(store as AnyObject)
        self.configuration = configuration
        self.capabilities = store.capabilities
        self.observer = observer
        self.isObserved = observer != nil
        self.usualSpans = LeaseTimeline.Spans(lease: configuration.lease, policy: configuration.timeline)
        self.clock = clock
        self.clockReader = ClockReader(clock)
        self.profiler = TimeProfiler(clock: clock)
        self.identifiers = IdentifierSource(generator)
        self.identity = .current(instance: self.identifiers.word(), program: configuration.program)
        self.origin = self.clockReader.now
        self.calls = CallMonitor(
            now: { [origin, clockReader] in origin.duration(to: clockReader.now).nanoseconds },
            classify: Self.outcome(of:)
        )
        self.world = type(of: clock) is AnyClass ? ObjectIdentifier(clock as AnyObject) : nil
        self.renewalExecutor = self.clockReader.isSystemClock ? RenewalExecutor() : nil
        let rules = LocalWaitQueue.Rules(
            backdates: self.capabilities.backdates == true,
            deadlockDelay: configuration.deadlocks.delay.flatMap {
                $0 > .zero && store.capabilities.showsWaits ? $0 : nil
            },
            outageTimeout: configuration.outageTimeout
        )
        self.state = Mutex(
            State(
                failureLogging: observer == nil ? .background : .off,
                localQueue: LocalWaitQueue(rules: rules),
                wheel: DeadlineWheel(origin: self.origin)
            )
        )
    }

    /// The current time.
    var now: Instant { self.clockReader.now }

    /// Returns the timeline of a lease that was requested at an instant.
    func timeline(_ lease: Duration, from instant: Instant) -> LeaseTimeline {
        if self.capabilities.sessionLease != nil, let spans = self.sessionSpans(limiting: lease) {
            return LeaseTimeline(spans, requestedAt: instant)
        }
        guard lease != self.usualSpans.lease else { return LeaseTimeline(self.usualSpans, requestedAt: instant) }
        return LeaseTimeline(.init(lease: lease, policy: self.configuration.timeline), requestedAt: instant)
    }

    /// The largest part of a lease that passes between two renewals if the store's session limits that lease.
    ///
    /// The holder cannot have the lease that it asked for. With frequent renewals, nearly all of the shorter lease is
    /// left to wait out an election of the servers.
    private static let sessionRenewalFraction = 0.1

    /// Returns the durations of a lease that the store's session limits; `nil` for a shorter lease.
    private func sessionSpans(limiting lease: Duration) -> LeaseTimeline.Spans? {
        guard let limit = self.store.capabilities.sessionLease, lease >= limit else { return nil }
        var policy = self.configuration.timeline
        policy.renewalFraction = min(policy.renewalFraction, Self.sessionRenewalFraction)
        return LeaseTimeline.Spans(lease: limit, policy: policy)
    }

    func observe(_ event: @autoclosure () -> LockEvent) {
        if self.isObserved { self.observer?.observe(event()) }
    }

    /// Sets a deadline, and wakes the timekeeper if it sleeps until a later one.
    func setTimer(_ key: TimerKey, at instant: Instant) {
        let mustWake = self.state.withLock { Self.setTimer(key, at: instant, in: &$0) }
        if mustWake { self.timerEvent.wake(.timer) }
    }

    /// Sets a deadline at the earliest of the given instants, if there are any.
    func setTimer(_ key: TimerKey, atFirstOf instants: [Instant?]) {
        if let first = instants.compactMap(\.self).min() { self.setTimer(key, at: first) }
    }

    /// - Returns: Whether the timekeeper must be woken to meet the deadline.
    static func setTimer(_ key: TimerKey, at instant: Instant, in state: inout State) -> Bool {
        state.wheel.set(key, at: instant)
        return Self.armed(for: instant, in: &state)
    }

    /// - Returns: Whether the timekeeper must be woken to meet the deadline.
    static func armed(for instant: Instant, in state: inout State) -> Bool {
        if let armed = state.armed, armed <= instant { return false }
        // Recorded now, so that several deadlines wake the timekeeper only once.
        state.armed = instant
        return true
    }

    /// Converts an instant to the time since the start of the service.
    func timestamp(_ instant: Instant) -> Timestamp {
        Timestamp(nanoseconds: self.origin.duration(to: instant).nanoseconds)
    }

    func lossError(of core: LeaseCore) -> LockError {
        let resource = core.key.resource
        self.endAtLimit(core, at: self.now)
        if let limit = core.exceededLimit {
            return LockError(
                .lost,
                "the lock on \(resource) was lost: it was held for its limit of \(limit.brief) (atMost)",
                underlying: HoldLimit.Exceeded(duration: limit)
            )
        }
        return switch core.loss {
        case .expired: LockError(.lost, "the lock on \(resource) was lost: its lease ended in the store")
        case .forced: LockError(.lost, "the lock on \(resource) was lost: it was taken away by force")
        case .deadline: Self.deadlineLoss(of: resource, cause: core.renewalError)
        case .stopped: self.stopLoss(of: resource)
        case nil where core.wasGoneAtRelease:
            LockError(.lost, "the lock on \(resource) was lost: the store no longer had it at the release")
        case nil:
            core.isHeld
                ? LockError(.lost, "the lock on \(resource) was lost: its deadline has passed")
                : LockError(.lost, "the lock on \(resource) was released")
        }
    }

    private static func deadlineLoss(of resource: Resource, cause: (any Error)?) -> LockError {
        let reason = cause.map { " (last error: \(($0 as? LockError)?.message ?? ErrorText.forLog($0)))" } ?? ""
        return LockError(
            .lost,
            "the lock on \(resource) was lost: no renewal was confirmed before its deadline\(reason)",
            underlying: cause
        )
    }

    private func stopLoss(of resource: Resource) -> LockError {
        let failure = self.state.withLock { $0.failure }
        let reason = failure.map { " (\($0.message))" } ?? ""
        return LockError(
            .lost,
            "the lock on \(resource) was lost: the lock service stopped\(reason)",
            underlying: failure
        )
    }

    /// The error of a request after the service has ended.
    ///
    /// It contains the reason if the end was not intended.
    var stoppedError: LockError {
        self.state.withLock { $0.failure } ?? LockError(.notRunning, "the lock service has stopped")
    }

    // MARK: - Signals

    /// Handles a signal of the store.
    func receive(_ signal: StoreSignal) {
        switch signal {
        case .granted(let id), .check(let id, after: .zero): self.granted(id, handOver: nil)
        case .handedOver(let id, let token, let since):
            // With another clock, the instant has no meaning here. The request asks the store instead.
            self.granted(
                id,
                handOver: self.clockReader.isSystemClock ? HandOver(token: token, since: Instant(since)) : nil
            )
        case .check(let id, let after):
            self.wake(id, by: self.now.advanced(by: after))
        case .lost(let id, let reason):
            let core = self.state.withLock { state in
                let core = state.leases[id]
                if core == nil { state.earlyLosses.insert(reason, for: id) }
                return core
            }
            guard let core else { return }
            // ZooKeeper reports the node of an expired session as deleted, just as if an operator had deleted it.
            let cause = reason == .forced && self.now >= core.validUntil ? .deadline : reason
            if core.end(cause) { self.forget(core, because: cause) }
        case .revokeRequested(let id):
            guard let core = self.state.withLock({ $0.leases[id] }) else { return }
            if core.askToRelease() { self.observe(.revokeRequested(core.grant)) }
        case .interrupted:
            self.observe(.signalsInterrupted)
            for id in self.state.withLock({ Array($0.waiting.keys) }) {
                self.wake(id, by: self.now.advanced(by: self.identifiers.jitter(upTo: Self.interruptionSpread)))
            }
        case .serverReplaced(let server): self.beginTakeover(by: server)
        case .doubted:
            self.noteSilence()
            for core in self.state.withLock({ Array($0.leases.values) }) { core.doubt() }
            self.checkLeases()
        }
    }

    /// Wakes a waiting request to which the lock was handed over, or whose turn it is to ask.
    ///
    /// The request takes the hand-over, or asks the store if there is none.
    private func granted(_ id: RequestID, handOver: HandOver?) {
        var calls: [Wakeup] = []
        let event = self.state.withLock { state -> Wakeup? in
            guard let event = state.waiting[id]?.event else {
                calls = state.clientCalls[id]?.compactMap { state.waiting[$0]?.event } ?? []
                if calls.isEmpty { state.earlyGrants.insert(handOver, for: id) }
                return nil
            }
            if let handOver { state.waiting[id]?.handOver = handOver }
            return event
        }
        event?.wake(.signal)
        for call in calls { call.wake(.signal) }
    }

    /// The time over which waiting requests spread their checks after an interruption of signals.
    private static let interruptionSpread: Duration = .milliseconds(100)

    /// Wakes a waiting request at an instant, unless its timer is set to an earlier one.
    func wake(_ id: RequestID, by instant: Instant) {
        let mustWake = self.state.withLock { state -> Bool in
            guard let keys = state.waiting[id] != nil ? [id] : state.clientCalls[id] else { return false }
            for key in keys { state.wheel.pull(.wait(key), to: instant) }
            return Self.armed(for: instant, in: &state)
        }
        if mustWake { self.timerEvent.wake(.timer) }
    }

    /// Removes a lost lease, also from the local queue, where its work may hang, and notifies the observer.
    @inline(never)
    func forget(_ core: LeaseCore, because reason: LossReason) {
        self.state.withLock { self.removeLease(core, from: &$0) }.perform()
        self.reportLoss(of: core, because: reason)
    }

    func reportLoss(of core: LeaseCore, because reason: LossReason) {
        guard !core.isExpendable else { return }
        if reason != .stopped { self.note(.lost, with: core) }
        self.warn(.lost(core.grant, reason: reason, held: core.acquiredAt.duration(to: self.now)))
    }
}
