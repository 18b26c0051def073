// SPDX-License-Identifier: Apache-2.0

import Holdfast
import Synchronization

/// The load of one key, from its beginning until its loader has returned.
///
/// The load belongs to the cache and not to a caller. All callers get its outcome. A caller that leaves does not affect the
/// others, and the last one may cancel the load. The ``LoadTable`` of its shard is the only place that lists it.
final class Load: Sendable {
    /// Why a load has begun.
    struct Purpose: Sendable {
        /// The level of the read that began the load, and when the load began.
        var requirement = Requirement.none
        /// Whether that read has returned the present value.
        var isBackground = false
        /// Whether nobody has asked for the key yet.
        var isPrefetch = false
        /// Whether the load only reads the tier, for a key that waits for its slot.
        var isProbe = false
        /// Whether the load runs in the task of a caller that holds locks, and waits for no other process.
        var isOfHolder = false
    }

    /// How a load has ended for its callers.
    enum Ending: Sendable {
        case content(BoxedContent)
        case failure(any Error)
        case timedOut(any Error)
        /// The load says nothing about the key, so its callers read again.
        case withdrawn
    }

    /// The ending, and what a caller needs to judge it.
    struct Outcome: Sendable {
        let ending: Ending
        var tags: TagSet?
        var entityTag: String?
        /// The invalidation generation up to which the ending is valid.
        var generation: UInt64
        /// Whether the content is a stale value of the tier, which the next read refreshes.
        var needsRefresh = false
    }

    /// What the load does at present.
    enum Phase: Sendable {
        /// It reads the tier, or waits for another process.
        case preparing
        case callingLoader
        /// The loader runs although it was cancelled.
        case ignoringCancellation
        /// The loader has returned a value, which is being written to the tier.
        case writing
    }

    /// All that changes during the load.
    struct State: Sendable {
        fileprivate(set) var outcome: Outcome?
        var phase = Phase.preparing
        /// The number of callers that wait.
        var callers: Int
        /// Whether the load continues without callers.
        var isDetached: Bool
        /// Whether its callers have left too early for that to say anything about the source.
        var isCancelledEarly = false
        /// Whether a caller has waited for one load in vain, so that this one must not wait for another process.
        var isUrgent = false
        /// Whether other processes wait for this load.
        var hasClaim = false
        /// How often the key was changed since the load began.
        fileprivate(set) var changes = 0
        /// The version of the key at the last read of the tier, or 0, and the invalidation generation before that read.
        var seenVersion: UInt64 = 0
        var seenGeneration: UInt64
        /// The tags of the value, as far as they are known.
        var tags: TagSet?
        /// The tags that the value must have for its callers, whatever the loader sets.
        var requiredTags: Set<String> = []
        /// A stale value that the tier has, and until when it may be served.
        fileprivate(set) var fallback: StaleValue?
        fileprivate(set) var fallbackEnd: Int64 = 0
        /// The locks for which the load has had to wait.
        fileprivate(set) var lockWaits: [LockWait] = []
        /// The task that works for the load, until the load has an outcome.
        fileprivate(set) var runner: (any LoadRunner)?
        fileprivate var subscribers: [Subscriber] = []
    }

    fileprivate struct Subscriber {
        let inbox: LoadInbox
        let index: Int
    }

    let key: BoxedKey
    let purpose: Purpose
    /// The invalidation generation when the load began; see ``Generations``.
    let generation: UInt64
    let startedAt: Int64
    /// When the load times out.
    let deadline: Int64
    /// The stale value that memory had when the load began.
    let stale: StaleValue?
    /// The function with `@Cached` whose read began the load.
    let function: FunctionFingerprint?
    private let state: Mutex<State>

    /// When a load begins and ends, and what it knows of its key.
    struct Start {
        let time: Int64
        let deadline: Int64
        let generation: UInt64
        var tags: TagSet?
        var requiredTags: Set<String> = []
        var stale: StaleValue?
        var function: FunctionFingerprint?
        var isUrgent = false
    }

    /// Creates a load; unless it runs in the background, it has the caller that began it.
    init(of key: BoxedKey, for purpose: Purpose, start: consuming Start) {
        self.key = key
        self.purpose = purpose
        self.generation = start.generation
        self.startedAt = start.time
        self.deadline = start.deadline
        self.stale = start.stale
        self.function = start.function
        self.state = Mutex(
            State(
                callers: purpose.isBackground ? 0 : 1,
                isDetached: purpose.isBackground,
                isUrgent: start.isUrgent,
                seenGeneration: start.generation,
                tags: start.tags,
                requiredTags: start.requiredTags
            )
        )
    }

    /// Reads or changes the state; may be called under the lock of the shard.
    @inline(__always)
    func withState<Result: Sendable>(_ body: (inout State) -> Result) -> Result { self.state.withLock { body(&$0) } }

    var outcome: Outcome? { self.withState { $0.outcome } }
    var isComplete: Bool { self.withState { $0.outcome != nil } }
    var changes: Int { self.withState { $0.changes } }
    var tags: TagSet? { self.withState { $0.tags } }
    var requiredTags: Set<String> { self.withState { $0.requiredTags } }

    /// The end of a message about a timeout, which names what the load has waited for; empty if it has not waited.
    var causeOfTimeout: String {
        let waits = self.withState { $0.lockWaits }
        let locks = waits.compactMap { wait in if case .resource(let lock, _) = wait { lock.name } else { nil } }
        if let lock = locks.min() {
            return
                "; the loader has waited for the lock \(lock), whose holder may wait for this load in another process"
        }
        guard waits.contains(.otherProcess) else { return "" }
        return "; it has waited for a loader in another process, which must not take a lock that a reader holds"
    }

    // MARK: - Callers

    /// Adds a caller, under the lock of the shard.
    func join(requiring tags: Set<String>) {
        self.withState { state in
            state.callers += 1
            if !tags.isEmpty { state.requiredTags.formUnion(tags) }
        }
    }

    /// Has an index posted to an inbox when the load ends or makes progress.
    func subscribe(_ inbox: LoadInbox, index: Int) {
        self.withState { if $0.outcome == nil { $0.subscribers.append(Subscriber(inbox: inbox, index: index)) } }
    }

    /// Provides a stale value of the tier to the callers; `nil` if the tier has none any more.
    func setFallback(_ stale: StaleValue?, until end: Int64 = 0) {
        self.noteProgress { state in
            let isNew = stale != nil && state.fallback?.version != stale?.version
            state.fallback = stale
            state.fallbackEnd = end
            return isNew
        }
    }

    /// Records that the load waits for a lock.
    func noteLockWait(_ wait: LockWait) {
        self.noteProgress { state in
            guard !state.lockWaits.contains(wait) else { return false }
            state.lockWaits.append(wait)
            return true
        }
    }

    private func noteProgress(_ change: (inout State) -> Bool) {
        for subscriber in self.withState({ change(&$0) ? $0.subscribers : [] }) where subscriber.inbox.wantsProgress {
            subscriber.inbox.post(subscriber.index)
        }
    }

    // MARK: - Its task

    /// Gives the load to a task, and returns whether it has no outcome yet.
    func assign(to runner: any LoadRunner) -> Bool {
        var former: (any LoadRunner)?
        let isOpen = self.withState { state in
            guard state.outcome == nil else { return false }
            former = exchange(&state.runner, with: runner)
            return true
        }
        former?.release(self, because: .done)
        return isOpen
    }

    /// Follows a change of the key, after which the loaded value must not be stored.
    func supersede() {
        let runner = self.withState { state in
            state.changes += 1
            return exchange(&state.hasClaim, with: false) ? state.runner : nil
        }
        runner?.endClaim(of: self)
    }

    /// Cancels the step in progress, while the callers go on waiting for the outcome.
    func interrupt() { self.withState { $0.runner.take() }?.release(self, because: .cancelled) }

    /// Ends the load for all callers, with what is known of its value; only the first outcome counts.
    func complete(_ ending: Ending, because reason: LoadRelease) {
        let outcome = Outcome(
            ending: ending,
            tags: self.tags,
            entityTag: self.function?.entityTag,
            generation: self.generation
        )
        self.complete(outcome, because: reason)
    }

    /// Ends the load for all callers; only the first outcome counts.
    func complete(_ outcome: consuming Outcome, because reason: LoadRelease) {
        var outcome = Optional(outcome)
        var subscribers: [Subscriber] = []
        var hadClaim = false
        let runner = self.withState { state -> (any LoadRunner)? in
            guard state.outcome == nil else { return nil }
            swap(&state.outcome, &outcome)
            swap(&state.subscribers, &subscribers)
            hadClaim = exchange(&state.hasClaim, with: false)
            return state.runner.take()
        }
        // First, so that a caller who reads again does not find the limits used up by this load.
        runner?.release(self, because: reason)
        if hadClaim { runner?.endClaim(of: self) }
        for subscriber in subscribers { subscriber.inbox.post(subscriber.index) }
    }
}

/// Why a load needs its task no more.
enum LoadRelease: Sendable {
    /// The task has ended the load, or has passed it on.
    case done
    case cancelled
    case timedOut
}

/// The task that works for some loads, as they see it.
protocol LoadRunner: AnyObject, Sendable {
    /// The task itself.
    var work: GuardedWork { get }
    /// Notes that a load needs the task no more; the task is cancelled if the last one was not done.
    func release(_ load: Load, because reason: LoadRelease)
    /// Lets other processes load the key; may be called under the lock of the shard.
    func endClaim(of load: Load)
}

/// Where a caller learns which of its loads have ended or made progress.
final class LoadInbox: Sendable {
    let wakeup = Wakeup()
    /// Whether the caller has a use for stale values of the tier and for waits for locks, besides outcomes.
    let wantsProgress: Bool
    private let indices = Mutex<[Int]>([])

    init(wantsProgress: Bool) { self.wantsProgress = wantsProgress }

    fileprivate func post(_ index: Int) {
        self.indices.withLock { $0.append(index) }
        self.wakeup.wake(.signal)
    }

    /// Returns what was posted since the last call.
    func take() -> [Int] { self.indices.withLock { exchange(&$0, with: []) } }
}

/// What a read demands of the load whose result it returns.
struct Requirement: Sendable {
    /// That of a read from memory, which accepts every load.
    static var none: Requirement { Requirement(.memory) }

    private static let lastTicket = Atomic<UInt64>(0)

    /// The level of the read, or of the read that has begun a load.
    let level: CacheOptions.Consistency
    /// The position of a strict call, or of the beginning of its load, among all others of this process.
    private let ticket: UInt64

    /// Creates the requirement of a read or a load that begins now.
    init(_ level: CacheOptions.Consistency) {
        self.level = level
        self.ticket = level == .memory ? 0 : Self.lastTicket.add(1, ordering: .relaxed).newValue
    }

    /// Whether the read has to be newer than memory, and takes no stale value.
    var isStrict: Bool { self.level != .memory }

    /// Whether the result of a load is good enough for the read.
    func isMet(by load: Load) -> Bool {
        guard self.isStrict else { return true }
        let other = load.purpose.requirement
        return other.ticket > self.ticket && (other.level == self.level || other.level == .source)
    }
}
