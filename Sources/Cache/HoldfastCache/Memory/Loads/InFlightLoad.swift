// SPDX-License-Identifier: Apache-2.0

import Holdfast
import Synchronization

/// A load of one key that is in progress, and the callers that wait for it.
///
/// The load belongs to the cache and not to a caller. All callers get its result; a caller that leaves does not affect
/// the others, and the last one may cancel the load. The load is completed once, and each caller is resumed once, outside
/// of all locks.
final class InFlightLoad: Sendable {
    /// The result of a load.
    enum Outcome: Sendable {
        case content(BoxedContent)
        case failure(any Error)
        /// The load timed out.
        case overdue(any Error)
    }

    /// Why a caller stops waiting.
    enum WaitEnd: Sendable {
        case outcome(Outcome)
        /// The soft timeout has passed and there is a stale value; the load continues.
        case late(StaleValue)
        /// The caller's own timeout has passed.
        case overdue
        /// The caller's task was cancelled.
        case cancelled
        /// The load waits for a lock that the caller holds.
        case blocked

        /// The stale value that the caller returns.
        var stale: StaleValue? { if case .late(let stale) = self { stale } else { nil } }
    }

    private struct State {
        var outcome: Outcome?
        var nextWaiter = 0
        /// The callers that are suspended.
        var waiters: [Int: UnsafeContinuation<WaitEnd, Never>] = [:]
        /// The callers that have left before the outcome.
        var left: Set<Int> = []
        /// Why those have left that were not suspended.
        var early: [Int: WaitEnd] = [:]
        /// Called with the outcome.
        var onCompletion: (@Sendable () -> Void)?
        /// Called with the outcome, or when the load is superseded before.
        var onObsolete: (@Sendable () -> Void)?
        /// Whether a caller has begun to wait for a queued load, and what is called then.
        var isAwaited = false
        var onAwaited: (@Sendable () -> Void)?
        var tags: TagSet?
        var requiredTags: Set<String> = []
        var entityTag: String?
        var supersessions = 0
        var isDetached = false
        var hasEnded = false
        /// Whether it counts among the abandoned loaders that still run.
        var isLingering = false
        /// A stale value of the tier, and until when it may be served.
        var offered: (stale: StaleValue, until: Int64)?
        /// Callers past their soft timeout for whom there was no stale value.
        var late: Set<Int> = []

        func has(_ caller: Int) -> Bool { self.outcome == nil && !self.left.contains(caller) }

        /// Returns why a caller need not wait; `nil` if it has to.
        func end(of caller: Int) -> WaitEnd? { self.early[caller] ?? self.outcome.map { .outcome($0) } }
    }

    /// The id of the load, unique in this process.
    let id: LoadID
    let key: BoxedKey
    /// The invalidation generation when the load began; see ``Generations``.
    let generation: UInt64
    /// When the load began.
    let startedAt: Int64
    /// Whether the load began as a prefetch.
    let isPrefetch: Bool
    /// Whether the caller that began the load has returned the present value.
    let isBackground: Bool
    /// Whether the load runs in the task of a caller that holds locks, and waits for no other process.
    let isOfHolder: Bool
    /// Whether the load may have to wait for its turn in a ``LoadQueue``.
    let isQueued: Bool
    /// The level of the read that began the load, and when it began.
    let requirement: Requirement
    /// Whether the loader was called, so that the load no longer waits for the tier or another process.
    let isCallingLoader = Atomic(false)
    /// Whether the loader has returned a value, which is being written to the tier.
    let isStoringValue = Atomic(false)
    /// The id of the load in the cache's ``CallMonitor``.
    let callID = Atomic<UInt64>(0)
    /// Whether its callers have left too early for that to say anything about the source.
    let isCancelledEarly = Atomic(false)
    /// The version of the key at the last read of the tier; 0 if there is none.
    let seenVersion = Atomic<UInt64>(0)
    /// The invalidation generation before that read.
    let seenGeneration: Atomic<UInt64>
    /// The invalidation generation up to which the outcome is valid.
    let resultGeneration: Atomic<UInt64>
    /// Whether the outcome is a stale value of the tier, which the next read refreshes.
    let needsRefresh = Atomic(false)
    /// Whether a caller must not wait for another process; see ``KeyRead/isUrgent``.
    let isUrgent = Atomic(false)
    /// The locks for which the load has had to wait.
    let lockWaits = LockWaits()
    private let state: Mutex<State>

    /// What the read that begins a load says about it.
    struct Origin {
        let key: BoxedKey
        let requirement: Requirement
        let tags: TagSet?
        let entityTag: String?
        let isPrefetch: Bool
        var isOfHolder = false
        var isQueued = false
    }

    /// Creates a load that begins now, in an invalidation generation.
    init(id: LoadID, generation: UInt64, startedAt: Int64, origin: Origin, isBackground: Bool = false) {
        self.key = origin.key
        self.isBackground = isBackground
        self.isOfHolder = origin.isOfHolder
        self.isQueued = origin.isQueued
        self.seenGeneration = Atomic(generation)
        self.resultGeneration = Atomic(generation)
        (self.id, self.generation, self.startedAt) = (id, generation, startedAt)
        self.state = Mutex(State(tags: origin.tags, entityTag: origin.entityTag, isDetached: isBackground))
        (self.isPrefetch, self.requirement) = (origin.isPrefetch, origin.requirement)
    }

    /// The number of callers that wait.
    var callers: Int { self.state.withLock { $0.outcome == nil ? $0.nextWaiter - $0.left.count : 0 } }

    /// Whether the load has a result.
    var isComplete: Bool { self.state.withLock { $0.outcome != nil } }

    /// Whether the loaded value must not be stored.
    var isSuperseded: Bool { self.supersessions > 0 }

    /// How often the key was changed or invalidated since the load began.
    var supersessions: Int { self.state.withLock { $0.supersessions } }

    /// Prevents the value from being stored.
    func supersede() {
        let action = self.state.withLock { state in
            state.supersessions += 1
            return state.onObsolete.take()
        }
        action?()
    }

    /// Calls a closure when the load has a result or is superseded from now on, possibly under the lock of its shard.
    ///
    /// - Returns: The ``supersessions`` so far; `nil` if the load has a result already, and the closure is not called.
    func whenObsolete(_ action: @escaping @Sendable () -> Void) -> Int? {
        self.state.withLock { state in
            guard state.outcome == nil else { return nil }
            state.onObsolete = action
            return state.supersessions
        }
    }

    /// The tags of the value, as far as they are known.
    var tags: TagSet? { self.state.withLock { $0.tags } }

    /// Replaces the known tags of the value.
    func carry(_ tags: TagSet?) { self.state.withLock { $0.tags = tags } }

    /// The tags that the result must have for its callers, whatever the loader sets.
    var requiredTags: Set<String> { self.state.withLock { $0.requiredTags } }

    /// Adds to the ``requiredTags``.
    func require(_ tags: Set<String>) {
        if !tags.isEmpty { self.state.withLock { $0.requiredTags.formUnion(tags) } }
    }

    /// The ``FunctionFingerprint`` of the caller that began the load, and from its end the entity tag of the value.
    var entityTag: String? {
        get { self.state.withLock { $0.entityTag } }
        set { self.state.withLock { $0.entityTag = newValue } }
    }

    /// Whether the load continues without callers.
    var isDetached: Bool { self.state.withLock { $0.isDetached } }

    /// Makes the load continue without callers.
    func detach() { self.state.withLock { $0.isDetached = true } }

    /// Records that the loader has returned.
    func end() { self.state.withLock { $0.hasEnded = true } }

    /// Counts the load among the abandoned ones that still run.
    ///
    /// - Returns: Whether it was not counted before.
    func linger() -> Bool {
        self.state.withLock { state in
            guard self.isCallingLoader.load(ordering: .relaxed), !state.hasEnded, !state.isLingering else {
                return false
            }
            state.isLingering = true
            return true
        }
    }

    /// Whether the load is counted among the abandoned ones that still run.
    var isLingering: Bool { self.state.withLock { $0.isLingering } }

    /// The stale value that the tier has for the key, for callers without a value.
    ///
    /// - Parameters:
    ///   - now: The current time.
    ///   - mayGive: Whether the value has not been invalidated since.
    /// - Returns: The value; `nil` when the tier has not been read, or the value may not be served.
    func offered(at now: Int64, _ mayGive: (StaleValue) -> Bool) -> StaleValue? {
        guard let offered = self.state.withLock({ $0.offered }), now < offered.until else { return nil }
        return mayGive(offered.stale) ? offered.stale : nil
    }

    /// Provides a stale value from the tier.
    ///
    /// Callers past their soft timeout return it at once.
    func offer(_ stale: StaleValue, until: Int64) {
        let late = self.state.withLock { state -> Set<Int> in
            state.offered = (stale, until)
            defer { state.late = [] }
            let late = state.late.filter(state.has)
            // The load continues, because its value is still needed.
            if !late.isEmpty { state.isDetached = true }
            return late
        }
        for caller in late { self.release(caller, with: .late(stale)) }
    }

    /// Removes the stale value, because the tier has none any more.
    func withdrawOffer() { self.state.withLock { $0.offered = nil } }

    /// Handles the soft timeout of a caller: it returns a stale value, now or as soon as there is one.
    func isLate(_ caller: Int, with stale: StaleValue?) {
        let mayGo = self.state.withLock { state in
            guard state.has(caller) else { return false }
            guard stale != nil else {
                state.late.insert(caller)
                return false
            }
            state.isDetached = true
            return true
        }
        if mayGo, let stale { self.release(caller, with: .late(stale)) }
    }

    /// Adds a caller.
    func join() -> Int {
        self.state.withLock { state in
            defer { state.nextWaiter += 1 }
            return state.nextWaiter
        }
    }

    /// Returns why a caller need not wait; `nil` if it has to.
    func end(of caller: Int) -> WaitEnd? { self.state.withLock { $0.end(of: caller) } }

    /// Waits until the load has a result or the caller stops waiting.
    ///
    /// `@concurrent` keeps the continuation off the caller's actor.
    ///
    /// - Parameter caller: The number from ``join()``.
    /// - Returns: Why the wait ended.
    @concurrent
    func wait(_ caller: Int) async -> WaitEnd {
        await withTaskCancellationHandler {
            await withUnsafeContinuation { continuation in
                let end = self.state.withLock { state -> WaitEnd? in
                    if let end = state.end(of: caller) { return end }
                    state.waiters[caller] = continuation
                    return nil
                }
                if let end { continuation.resume(returning: end) }
            }
        } onCancel: {
            self.release(caller, with: .cancelled)
        }
    }

    /// Resumes one caller.
    func release(_ caller: Int, with end: WaitEnd) {
        let continuation = self.state.withLock { state -> UnsafeContinuation<WaitEnd, Never>? in
            guard state.has(caller) else { return nil }
            state.left.insert(caller)
            let waiter = state.waiters.removeValue(forKey: caller)
            if waiter == nil { state.early[caller] = end }
            return waiter
        }
        continuation?.resume(returning: end)
    }

    /// Calls a closure when the load has a result or is interrupted, at once if it has a result.
    ///
    /// The closure replaces an earlier one.
    func whenComplete(_ action: @escaping @Sendable () -> Void) {
        let isComplete = self.state.withLock { state in
            if state.outcome == nil { state.onCompletion = action }
            return state.outcome != nil
        }
        if isComplete { action() }
    }

    /// Records that a caller waits for the result.
    func noteAwaited() {
        let action = self.state.withLock { state in
            state.isAwaited = true
            return state.onAwaited.take()
        }
        action?()
    }

    /// Calls a closure at the first ``noteAwaited()``, at once if that is past.
    func whenAwaited(_ action: @escaping @Sendable () -> Void) {
        let isAwaited = self.state.withLock { state in
            if !state.isAwaited { state.onAwaited = action }
            return state.isAwaited
        }
        if isAwaited { action() }
    }

    /// Cancels the step in progress, while the callers go on waiting for the result.
    func interrupt() { self.state.withLock { $0.onCompletion.take() }?() }

    /// Ends the load for all callers; only the first call has an effect.
    func complete(_ outcome: Outcome) {
        var waiters: [Int: UnsafeContinuation<WaitEnd, Never>] = [:]
        var onCompletion: (@Sendable () -> Void)?
        var onObsolete: (@Sendable () -> Void)?
        self.state.withLock { state in
            guard state.outcome == nil else { return }
            state.outcome = outcome
            swap(&waiters, &state.waiters)
            onCompletion = state.onCompletion.take()
            onObsolete = state.onObsolete.take()
        }
        // First, so that a caller who reads again does not find the limits used up by this load.
        onCompletion?()
        onObsolete?()
        for waiter in waiters.values { waiter.resume(returning: .outcome(outcome)) }
    }
}

/// The id of a load, unique in this process.
struct LoadID: Sendable, Hashable {
    let number: UInt64
}

/// What a read demands of the load whose result it returns.
struct Requirement: Sendable {
    /// That of a read from memory, which accepts every load.
    static let none = Requirement(level: .memory, ticket: 0)

    /// The level of the read, or of the read that has begun a load.
    let level: CacheOptions.Consistency
    /// The position of the call, or of the beginning of a load, among all others of this process.
    let ticket: UInt64

    /// Whether the read has to be newer than memory, and takes no stale value.
    var isStrict: Bool { self.level != .memory }

    /// Whether the result of a load is good enough for the read.
    func isMet(by load: Requirement) -> Bool {
        !self.isStrict || load.ticket > self.ticket && (load.level == self.level || load.level == .source)
    }
}

/// The locks for which a load has had to wait, and the callers that are told of them.
struct LockWaits: Sendable, ~Copyable {
    struct State {
        var waits: Set<LockWait> = []
        var observers: [Int: @Sendable (LockWait) -> Void] = [:]
    }

    private let state = Mutex(State())

    /// Records a wait, and tells the callers.
    func add(_ wait: LockWait) {
        let observers = self.state.withLock { $0.waits.insert(wait).inserted ? Array($0.observers.values) : [] }
        for observer in observers { observer(wait) }
    }

    /// Tells a caller of all waits, including the earlier ones.
    func observe(as caller: Int, _ observer: @escaping @Sendable (LockWait) -> Void) {
        let waits = self.state.withLock { state in
            state.observers[caller] = observer
            return state.waits
        }
        for wait in waits { observer(wait) }
    }

    /// The end of a message about a timeout, which names what the load has waited for; empty if it has not waited.
    var causeOfTimeout: String {
        let waits = self.state.withLock { $0.waits }
        let locks = waits.compactMap { wait in if case .resource(let lock, _) = wait { lock.name } else { nil } }
        if let lock = locks.min() {
            return
                "; the loader has waited for the lock \(lock), whose holder may wait for this load in another process"
        }
        guard waits.contains(.otherProcess) else { return "" }
        return "; it has waited for a loader in another process, which must not take a lock that a reader holds"
    }

    /// Stops telling a caller.
    func removeObserver(_ caller: Int) { self.state.withLock { $0.observers[caller] = nil } }
}
