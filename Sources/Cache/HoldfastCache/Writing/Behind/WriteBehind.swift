// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Writes changes of a cache to its source in the background.
///
/// ``WriteQueue`` decides what to write and when. This type calls the writer and the journal, outside of its lock.
/// With a journal, `KeyHolds.swift` has the locks of its keys, and `Finalization.swift` the steps after a call of the
/// writer. Without one, callers wait; see `WaitingCallers.swift`.
final class WriteBehind<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    typealias Queue = WriteQueue<Key, Value>

    enum Phase: Sendable {
        /// The journal has not been read.
        case starting
        case open
        /// The queue accepts no more changes.
        case closing
        /// The journal cannot be used.
        case failed(any Error)
    }

    struct State: Sendable {
        var phase = Phase.starting
        var queue: Queue
        var generator: SplitMix64
        /// Changes that have room in the queue and are being written to the journal.
        var reserved = 0
        /// Calls of the writer in progress.
        var calls = 0
        /// Callers that wait for room or for the journal, in order.
        var waiting = WaiterQueue<Wakeup>()
        /// The callers that wait for the source, which they do without a journal.
        var callers: [Key: WaitingCaller] = [:]
        /// The locks of the keys with changes in the journal.
        var holds: [Key: KeyHold] = [:]
        /// Woken when changes have left the queue, or have failed.
        var observers: [Wakeup] = []
        /// Woken when all changes are written.
        var drained: Wakeup?
        /// Woken when no change is being written to the journal.
        var arrived: Wakeup?

        /// The error of the writer while changes wait for another attempt.
        var sourceError: (any Error)?
        /// The changes of a shared cache after whose last attempt other values have not been replaced yet.
        var ended: [Key: EndedChange<Value>] = [:]
        /// How often work was left for the task that finalizes changes, and how much of that it has done.
        var finalizations: (requested: UInt64, done: UInt64) = (0, 0)
        /// The versions of the entries that this process has written to the tier for queued changes.
        var entryVersions: [Key: UInt64] = [:]
        /// The keys whose entries in the tier could be neither replaced nor removed.
        var staleKeys: Set<Key> = []
        /// The lock that tells other processes of such keys.
        var staleTierLease: Lease?
        /// The keys whose queued changes were read.
        var readKeys: Set<Key> = []
        /// Removes keys from the cache of all processes.
        var forget: (@Sendable ([Key]) async -> Void)?

        mutating func finish(_ batch: [Queue.Change], outcome: Queue.Outcome, now: Int64) -> Queue.Verdict {
            let verdict = self.queue.finish(batch, outcome: outcome, now: now, using: &self.generator)
            self.sourceError = self.queue.isRetrying ? outcome.error ?? self.sourceError : nil
            return verdict
        }

        /// Notes that a change of a shared cache was attempted or discarded.
        mutating func end(_ key: Key, version: UInt64, isFinal: Bool, written: CacheAction<Value>? = nil) {
            self.finalizations.requested += 1
            let number = self.finalizations.requested
            self.ended[key] = EndedChange(number: number, version: version, isFinal: isFinal, written: written)
        }

        /// Whether all changes are finalized or dead letters.
        var isIdle: Bool {
            self.queue.count == 0 && self.reserved == 0 && self.calls == 0
                && self.finalizations.done == self.finalizations.requested
        }
    }

    let name: String
    let writer: any CacheWriter<Key, Value>
    let options: WriteBehindOptions
    let journal: ChangeJournal<Key, Value>?
    let versions: ChangeVersions
    let service: CacheService
    let memory: TypedMemory<Key, Value>
    /// The calls of the writer that have not ended.
    let attempts: CallMonitor
    let state: Mutex<State>
    /// Wakes the task that calls the writer.
    let wake = Wakeup()
    /// Wakes the task that finalizes changes.
    let finalizationDue = Wakeup()
    /// Allows one finalization at a time.
    let finalizationLock = KeyedLock<Int>()
    /// Keeps the finalization of a key apart from the write of a later change to the tier, which it would remove.
    let entryLocks = KeyedLock<Key>()
    /// Allows one change of ``State/staleTierLease`` at a time.
    let staleTierTurn = KeyedLock<Int>()

    init(
        _ name: String,
        writing: CacheWriting<Key, Value>,
        options: WriteBehindOptions,
        journal: ChangeJournal<Key, Value>? = nil,
        memory: TypedMemory<Key, Value>,
        service: CacheService
    ) {
        self.memory = memory
        self.name = name
        self.writer = writing.writer
        self.options = options
        self.journal = journal
        self.versions = ChangeVersions(first: options.firstVersion, in: service)
        self.service = service
        self.attempts = CallMonitor(clock: service.clock)
        self.state = Mutex(State(queue: Queue(options), generator: SplitMix64(seed: service.random())))
    }

    /// The cache, which owns this queue.
    var cache: CacheCore? { self.service.state.withLock { $0.caches[self.name] } }

    /// Why the journal does not work now, or that it has unreadable changes; `nil` when all is well.
    var journalError: (any Error)? {
        if case .failed(let error) = self.state.withLock({ $0.phase }) { return error }
        return self.journal?.error
    }

    /// Why the source fails now, or that dead letters wait; `nil` when all is well.
    var writerError: (any Error)? {
        let (error, letters) = self.state.withLock { ($0.sourceError, $0.queue.letters) }
        guard error == nil, !letters.isEmpty else { return error }
        let cause = letters.values.lazy.compactMap(\.error).first
        return PermanentWriteFailure("\(letters.count) changes of \(self.name) are dead letters", underlying: cause)
    }

    /// The change of a key that a read has to return; `nil` if there is none.
    func pending(_ key: Key) -> CacheAction<Value>? {
        self.state.withLock { state in
            guard let action = state.queue.pending(key) ?? state.ended[key]?.written else { return nil }
            state.readKeys.insert(key)
            return action
        }
    }

    /// Whether the entry that was just stored for the last change of a key is needed no longer.
    ///
    /// The change can become a dead letter, or a removal can be written, before the cache has it.
    func hasOutlived(_ action: CacheAction<Value>, for key: Key) -> Bool {
        self.state.withLock { state in
            if case .remove = action { return state.queue.pending(key) == nil }
            return state.queue.letters[key] != nil
        }
    }

    // MARK: - Taking a change

    private enum Admission: Sendable {
        case admitted
        case wait(Wakeup, WaiterQueue<Wakeup>.Ticket)
        case fail(any Error)
    }

    /// Adds a change to the journal and to the queue.
    ///
    /// Calls for one key must not overlap.
    ///
    /// - Throws: ``CacheError`` or `CancellationError`; nothing was added then.
    func enqueue(_ action: CacheAction<Value>, for key: Key, rank: UInt64?) async throws {
        try await self.admit(key)
        let version = self.versions.next(from: rank)
        do {
            try await self.journal?.add(action, for: key, version: version)
        } catch {
            self.requestFinalization()
            self.arrive { _ in }
            throw error
        }
        let now = self.service.clock.now
        self.arrive { state in
            state.queue.offer(action, for: key, version: version, now: now)
            state.holds[key]?.hasChange = true
            if state.holds[key]?.isWanted == true { state.queue.hurry(key) }
        }
        self.wake.wake(.signal)
    }

    /// Ends the reservation of a change that was written to the journal, or failed.
    func arrive(_ change: (inout State) -> Void) {
        let (arrived, waiting) = self.state.withLock { state in
            state.reserved -= 1
            change(&state)
            return (state.reserved == 0 ? state.arrived : nil, self.takeNext(&state))
        }
        arrived?.wake(.finished)
        for slot in waiting { slot.wake(.admitted) }
        self.tellIfDrained()
    }

    /// Waits until the service runs and the queue has room, and reserves that; ``arrive(_:)`` has to follow.
    func admit(_ key: Key) async throws {
        try await self.service.awaitStart()
        while true {
            switch self.state.withLock({ self.admission(key, state: &$0) }) {
            case .admitted: return
            case .fail(let error): throw error
            case .wait(let slot, let ticket):
                guard await slot.wait().contains(.cancelled) else { continue }
                let waiting = self.state.withLock { state in
                    state.waiting.remove(ticket)
                    return self.takeNext(&state)
                }
                // This caller may have been woken for room that it does not use.
                for slot in waiting { slot.wake(.admitted) }
                throw CancellationError()
            }
        }
    }

    private func admission(_ key: Key, state: inout State) -> Admission {
        switch state.phase {
        case .failed(let error): return .fail(error)
        case .closing: return .fail(CacheError(.notRunning, "the cache service has stopped"))
        case .starting: break
        case .open:
            if state.queue.hasRoom(for: key, besides: state.reserved) {
                state.reserved += 1
                return .admitted
            }
            guard self.options.overflow == .wait else {
                return .fail(
                    CacheError(
                        .writerFull,
                        "\(self.options.capacity) changes of \(self.name) are waiting to be written, which is the limit"
                    )
                )
            }
        }
        let slot = Wakeup()
        return .wait(slot, state.waiting.append(slot))
    }

    /// The callers that may check again whether there is room.
    func takeNext(_ state: inout State) -> [Wakeup] {
        guard case .open = state.phase else { return state.waiting.popFirst(.max) }
        return state.waiting.popFirst(self.options.capacity - state.queue.count - state.reserved)
    }

    /// Wakes the service if all changes are written.
    func tellIfDrained() {
        self.state.withLock { $0.isIdle ? $0.drained.take() : nil }?.wake(.finished)
    }

    // MARK: - Dead letters

    /// The dead letters, by version.
    func letters() -> [DeadLetter<Key, Value>] {
        self.state.withLock { $0.queue.letters }.values.sorted { $0.change.version < $1.change.version }
    }

    /// Retries dead letters.
    func revive(_ keys: [Key]) -> Int {
        let now = self.service.clock.now
        let count = self.state.withLock { $0.queue.revive(keys, now: now) }
        // Memory may have the value of the source.
        if count > 0 { self.removeFromMemory(keys) }
        self.wake.wake(.signal)
        return count
    }

    /// Deletes dead letters and unreadable changes.
    func discard(_ keys: [Key]) async throws -> Int {
        let isShared = self.cache?.tierClient != nil
        let unreadable = self.journal?.giveUp(keys) ?? [:]
        let versions = self.state.withLock { state in
            var versions = unreadable
            for key in keys { if let version = state.queue.discard([key]).first { versions[key] = version } }
            for (key, version) in versions where isShared { state.end(key, version: version, isFinal: true) }
            return versions
        }
        guard !versions.isEmpty else { return 0 }
        for (key, version) in versions where !isShared { self.journal?.mark(key, version: version, as: .settled) }
        self.requestFinalization()
        _ = try await self.finalize()
        return versions.count
    }
}
