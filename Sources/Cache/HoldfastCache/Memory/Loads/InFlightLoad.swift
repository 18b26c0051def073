// SPDX-License-Identifier: Apache-2.0

import Holdfast
import Synchronization

/// A load of one key that is in progress, and the callers that wait for it.
///
/// The load belongs to the cache and not to a caller. All callers get its result; a caller that leaves does not affect
/// the others, and the last one may cancel the load. The load is completed once, and each caller is resumed once, outside
/// of all locks.
@usableFromInline
final class InFlightLoad<Value: Sendable>: Sendable {
    /// The result of a load.
    enum Outcome: Sendable {
        case content(Content<Value>)
        case failure(any Error)
        /// The load timed out.
        case overdue(any Error)
    }

    /// Why a caller stops waiting.
    enum WaitEnd: Sendable {
        case outcome(Outcome)
        /// The soft timeout has passed and there is a stale value; the load continues.
        case late(LoadContext<Value>.Stale)
        /// The caller's own timeout has passed.
        case overdue
        /// The caller's task was cancelled.
        case cancelled
        /// The load waits for a lock that the caller holds.
        case blocked

        /// The stale value that the caller returns.
        var stale: LoadContext<Value>.Stale? { if case .late(let stale) = self { stale } else { nil } }
    }

    private struct State {
        var outcome: Outcome?
        var nextWaiter = 0
        /// The callers that joined.
        ///
        /// The continuation is `nil` until the caller waits.
        var waiters: [Int: CheckedContinuation<WaitEnd, Never>?] = [:]
        /// Results for callers that have joined and do not wait yet.
        var early: [Int: WaitEnd] = [:]
        var tags: TagSet?
        var entityTag: String?
        var supersessions = 0
        var isDetached = false
        var hasEnded = false
        /// Whether it counts among the abandoned loaders that still run.
        var isLingering = false
        /// A stale value of the tier, and until when it may be served.
        var offered: (stale: LoadContext<Value>.Stale, until: Int64)?
        /// Callers past their soft timeout for whom there was no stale value.
        var late: Set<Int> = []
    }

    /// The id of the load, unique in this process.
    let id: LoadID
    /// The invalidation generation when the load began; see ``Generations``.
    let generation: UInt64
    /// When the load began.
    let startedAt: Int64
    /// Whether the load began as a prefetch.
    let isPrefetch: Bool
    /// The level of the read that began the load, and when it began.
    let requirement: Requirement
    /// Woken when the load has ended, was abandoned, or must not be stored any more.
    let stop = Wakeup()
    /// Whether the loader was called, so that the load no longer waits for the tier or another process.
    let isCallingLoader = Atomic(false)
    /// The locks for which the load has had to wait.
    let lockWaits = LockWaits()
    private let state: Mutex<State>

    /// What the read that begins a load says about it.
    struct Origin {
        let requirement: Requirement
        let tags: TagSet?
        let entityTag: String?
        let isPrefetch: Bool
    }

    /// Creates a load that begins now, in an invalidation generation.
    init(id: LoadID, generation: UInt64, startedAt: Int64, origin: Origin) {
        (self.id, self.generation, self.startedAt) = (id, generation, startedAt)
        self.state = Mutex(State(tags: origin.tags, entityTag: origin.entityTag))
        (self.isPrefetch, self.requirement) = (origin.isPrefetch, origin.requirement)
    }

    /// The number of callers that wait.
    var callers: Int { self.state.withLock { $0.waiters.count } }

    /// Whether the load has a result.
    var isComplete: Bool { self.state.withLock { $0.outcome != nil } }

    /// Whether the loaded value must not be stored.
    var isSuperseded: Bool { self.supersessions > 0 }

    /// How often the key was changed or invalidated since the load began.
    var supersessions: Int { self.state.withLock { $0.supersessions } }

    /// Prevents the value from being stored, and releases the lock of the load.
    func supersede() {
        self.state.withLock { $0.supersessions += 1 }
        self.stop.wake(.superseded)
    }

    /// Waits until the load has ended or was abandoned, and releases its lock.
    ///
    /// Also releases a lock that was acquired before the key was changed.
    ///
    /// A lock that the load acquires after the change is kept, because the value that it loads then is up to date.
    func awaitEnd(_ lock: LoadLock, onEnd giveUp: () -> Void = {}) async {
        while await self.stop.wait() == .superseded { await lock.release(before: self.supersessions) }
        giveUp()
        await lock.release()
    }

    /// Whether none of its known tags was invalidated since the load began.
    var isCurrent: Bool { self.state.withLock { $0.tags?.admits(self.generation) ?? true } }

    /// The tags of the value, as far as they are known.
    var tags: TagSet? { self.state.withLock { $0.tags } }

    /// Replaces the known tags of the value.
    func carry(_ tags: TagSet?) { self.state.withLock { $0.tags = tags } }

    /// The ``FunctionFingerprint`` of the caller that began the load, and from its end the entity tag of the value.
    var entityTag: String? {
        get { self.state.withLock { $0.entityTag } }
        set { self.state.withLock { $0.entityTag = newValue } }
    }

    /// Whether the load continues without callers.
    var isDetached: Bool { self.state.withLock { $0.isDetached } }

    /// Makes the load continue without callers.
    func detach() { self.state.withLock { $0.isDetached = true } }

    /// Whether the loader has returned.
    var hasEnded: Bool { self.state.withLock { $0.hasEnded } }

    /// Records that the loader has returned.
    func end() { self.state.withLock { $0.hasEnded = true } }

    /// Counts the load among the abandoned ones that still run.
    ///
    /// - Returns: Whether it was not counted before.
    func linger() -> Bool {
        self.state.withLock { state in
            guard !state.hasEnded, !state.isLingering else { return false }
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
    func offered(at now: Int64, _ mayGive: (LoadContext<Value>.Stale) -> Bool) -> LoadContext<Value>.Stale? {
        guard let offered = self.state.withLock({ $0.offered }), now < offered.until else { return nil }
        return mayGive(offered.stale) ? offered.stale : nil
    }

    /// Provides a stale value from the tier.
    ///
    /// Callers past their soft timeout return it at once.
    func offer(_ stale: LoadContext<Value>.Stale, until: Int64) {
        let late = self.state.withLock { state -> Set<Int> in
            state.offered = (stale, until)
            defer { state.late = [] }
            let late = state.late.filter { state.waiters[$0] != nil }
            // The load continues, because its value is still needed.
            if !late.isEmpty { state.isDetached = true }
            return late
        }
        for caller in late { self.release(caller, with: .late(stale)) }
    }

    /// Removes the stale value, because the tier has none any more.
    func withdrawOffer() { self.state.withLock { $0.offered = nil } }

    /// Handles the soft timeout of a caller: it returns a stale value, now or as soon as there is one.
    func isLate(_ caller: Int, with stale: LoadContext<Value>.Stale?) {
        let mayGo = self.state.withLock { state in
            guard state.waiters[caller] != nil else { return false }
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
            if let outcome = state.outcome {
                state.early[state.nextWaiter] = .outcome(outcome)
            } else {
                state.waiters[state.nextWaiter] = .some(nil)
            }
            return state.nextWaiter
        }
    }

    /// Waits until the load has a result or the caller stops waiting.
    ///
    /// `@concurrent` keeps the continuation off the caller's actor.
    ///
    /// - Parameter caller: The number from ``join()``.
    /// - Returns: Why the wait ended.
    @concurrent
    func wait(_ caller: Int) async -> WaitEnd {
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let end = self.state.withLock { state -> WaitEnd? in
                    if let end = state.early.removeValue(forKey: caller) { return end }
                    state.waiters[caller] = .some(continuation)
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
        let continuation = self.state.withLock { state -> CheckedContinuation<WaitEnd, Never>? in
            guard let waiter = state.waiters.removeValue(forKey: caller) else { return nil }
            if waiter == nil { state.early[caller] = end }
            return waiter
        }
        continuation?.resume(returning: end)
    }

    /// Removes a caller that does not wait.
    func forget(_ caller: Int) { self.state.withLock { _ = $0.early.removeValue(forKey: caller) } }

    /// Ends the load for all callers.
    ///
    /// Only the first call has an effect.
    ///
    /// - Parameter outcome: The result.
    /// - Returns: Whether this was the first call.
    @discardableResult
    func complete(_ outcome: Outcome) -> Bool {
        let waiters = self.state.withLock { state -> [CheckedContinuation<WaitEnd, Never>]? in
            guard state.outcome == nil else { return nil }
            state.outcome = outcome
            var waiting: [CheckedContinuation<WaitEnd, Never>] = []
            for (caller, waiter) in state.waiters {
                if let waiter { waiting.append(waiter) } else { state.early[caller] = .outcome(outcome) }
            }
            state.waiters = [:]
            return waiting
        }
        guard let waiters else { return false }
        for waiter in waiters { waiter.resume(returning: .outcome(outcome)) }
        return true
    }
}

/// The id of a load, unique in this process.
struct LoadID: Sendable, Hashable {
    let number: UInt64
}

/// The lock under which a load runs.
///
/// It is released when the load has ended, was abandoned or must not be stored.
final class LoadLock: Sendable {
    private struct State {
        var lease: Lease?
        /// How often the key had been changed when the lock was acquired.
        var since: Int?
        var isOver = false
    }

    private let state = Mutex(State())

    /// How often the key had been changed when the lock was acquired; `nil` before that.
    var since: Int? { self.state.withLock { $0.since } }

    /// Keeps a lock until ``release()``.
    ///
    /// Releases it at once when that was called before.
    ///
    /// - Parameters:
    ///   - lease: The lock.
    ///   - since: How often the key has been changed during the load.
    /// - Returns: Whether the lock is kept.
    func keep(_ lease: Lease, since: Int) async -> Bool {
        let isOver = self.state.withLock { state in
            if !state.isOver { (state.lease, state.since) = (lease, since) }
            return state.isOver
        }
        if isOver { _ = await lease.release() }
        return !isOver
    }

    /// Releases the lock if it was acquired before the last change of the key.
    func release(before supersessions: Int) async {
        let lease = self.state.withLock { state in
            state.since.map { $0 < supersessions } ?? false ? state.lease.take() : nil
        }
        _ = await lease?.release()
    }

    /// Releases the lock, and every lock that is passed to ``keep(_:since:)`` later.
    func release() async {
        let lease = self.state.withLock { state in
            state.isOver = true
            return state.lease.take()
        }
        _ = await lease?.release()
    }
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

    /// Stops telling a caller.
    func removeObserver(_ caller: Int) { self.state.withLock { $0.observers[caller] = nil } }
}
