// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Writes changes of a cache to its source in the background.
///
/// ``WriteQueue`` decides what to write and when. This type calls the writer and the journal, outside of its lock.
/// `Finalization.swift` has the steps after a call of the writer.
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
        var waiting: [Wakeup] = []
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

    init(
        _ name: String,
        writing: CacheWriting<Key, Value>,
        options: WriteBehindOptions,
        journal: ChangeJournal<Key, Value>?,
        service: CacheService
    ) {
        self.name = name
        self.writer = writing.writer
        self.options = options
        self.journal = journal
        self.versions = ChangeVersions(first: options.firstVersion)
        self.service = service
        self.attempts = CallMonitor(clock: service.clock)
        self.state = Mutex(State(queue: Queue(options), generator: SplitMix64(seed: service.random())))
    }

    /// The cache, which owns this queue.
    var cache: Cache<Key, Value>? { self.service.state.withLock { $0.caches[self.name] } as? Cache<Key, Value> }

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
        case wait(Wakeup)
        case fail(any Error)
    }

    /// Adds a change to the journal, if there is one, and to the queue.
    ///
    /// Calls for one key must not overlap.
    ///
    /// - Throws: ``CacheError`` or `CancellationError`; nothing was added then.
    func enqueue(_ action: CacheAction<Value>, for key: Key) async throws {
        try await self.service.awaitStart()
        try await self.admit(key)
        let version = self.versions.next(now: self.service.clock.now)
        do {
            try await self.journal?.add(action, for: key, version: version)
        } catch {
            self.requestFinalization()
            self.arrive { _ in }
            throw error
        }
        let now = self.service.clock.now
        self.arrive { $0.queue.offer(action, for: key, version: version, now: now) }
        self.wake.wake(.signal)
    }

    /// Ends the reservation of a change that was written to the journal, or failed.
    private func arrive(_ change: (inout State) -> Void) {
        let (arrived, waiting) = self.state.withLock { state in
            state.reserved -= 1
            change(&state)
            return (state.reserved == 0 ? state.arrived : nil, self.takeNext(&state))
        }
        arrived?.wake(.finished)
        for slot in waiting { slot.wake(.admitted) }
        self.tellIfDrained()
    }

    private func admit(_ key: Key) async throws {
        while true {
            switch self.state.withLock({ self.admission(key, state: &$0) }) {
            case .admitted: return
            case .fail(let error): throw error
            case .wait(let slot):
                guard await slot.wait().contains(.cancelled) else { continue }
                let waiting = self.state.withLock { state in
                    state.waiting.removeAll { $0 === slot }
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
        state.waiting.append(slot)
        return .wait(slot)
    }

    /// The callers that may check again whether there is room.
    func takeNext(_ state: inout State) -> [Wakeup] {
        guard !state.waiting.isEmpty else { return [] }
        guard case .open = state.phase else {
            defer { state.waiting = [] }
            return state.waiting
        }
        let freeSlots = max(0, self.options.capacity - state.queue.count - state.reserved)
        let next = Array(state.waiting.prefix(freeSlots))
        state.waiting.removeFirst(next.count)
        return next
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

// Writing to the source, in a task of the service.
extension WriteBehind {
    /// Reads the journal, and then writes changes until the task is cancelled.
    ///
    /// - Parameter forget: Removes keys from the cache of all processes, and repeats that after a failure.
    /// - Throws: The error of a journal that cannot be opened.
    func run(_ forget: @escaping @Sendable ([Key]) async -> Void) async throws {
        self.state.withLock { $0.forget = forget }
        let restored: [Key]
        do {
            restored = try await self.start()
        } catch {
            let waiting = self.state.withLock { state in
                state.phase = .failed(error)
                return self.takeNext(&state)
            }
            for slot in waiting { slot.wake(.stopped) }
            self.tellIfDrained()
            throw error
        }
        await withDiscardingTaskGroup { group in
            group.addTask { await self.forget(restored) }
            group.addTask { await self.keepFinalizing() }
            while !Task.isCancelled {
                let now = self.service.clock.now
                let (batch, next) = self.state.withLock { state -> ([CacheChange<Key, Value>], Int64?) in
                    guard state.calls < self.options.concurrentBatches else { return ([], nil) }
                    let batch = state.queue.nextBatch(now: now)
                    if !batch.isEmpty { state.calls += 1 }
                    return (batch, state.queue.nextCheck)
                }
                if batch.isEmpty {
                    await self.service.timers.wait(for: self.wake, until: next)
                } else {
                    group.addTask { await self.write(batch) }
                }
            }
        }
        await self.finish()
    }

    // MARK: - The beginning and the end

    /// Reads the journal.
    ///
    /// - Returns: The keys with changes in it.
    private func start() async throws -> [Key] {
        self.versions.raise(above: try await self.journal?.open() ?? 0)
        let restored = self.restore()
        let waiting = self.state.withLock { state in
            state.phase = state.queue.isDraining ? .closing : .open
            return self.takeNext(&state)
        }
        for slot in waiting { slot.wake(.admitted) }
        return restored
    }

    /// Queues the changes of the journal that have become readable.
    ///
    /// - Returns: Their keys, whose old values may have been loaded meanwhile.
    func restore() -> [Key] {
        let now = self.service.clock.now
        let keys = self.journal?.read { change, isParked in
            self.state.withLock {
                $0.queue.restore(change.action, for: change.key, version: change.version, isParked: isParked, now: now)
            }
        }
        self.removeFromMemory(keys ?? [])
        self.wake.wake(.signal)
        return keys ?? []
    }

    /// Writes queued changes without waiting for more, and accepts no new ones.
    func beginDrain() {
        let waiting = self.state.withLock { state in
            state.queue.isDraining = true
            if case .open = state.phase { state.phase = .closing }
            return self.takeNext(&state)
        }
        for slot in waiting { slot.wake(.stopped) }
        self.wake.wake(.signal)
    }

    /// Waits until all changes are written or dead letters, or until a time.
    func drained(by time: Int64) async {
        let slot = Wakeup()
        // The journal may not have been read yet.
        self.requestFinalization()
        self.state.withLock { $0.drained = slot }
        self.tellIfDrained()
        await self.service.timers.wait(for: slot, until: time)
    }

    private func finish() async {
        let arrived = Wakeup()
        let (waiting, mustWait) = self.state.withLock { state in
            state.phase = .closing
            state.arrived = arrived
            return (self.takeNext(&state), state.reserved > 0)
        }
        for slot in waiting { slot.wake(.stopped) }
        if mustWait { _ = await arrived.waitUncancelled() }
        let left = self.state.withLock { $0.queue.count + (self.journal == nil ? $0.queue.letters.count : 0) }
        if left > 0 {
            self.service.observe(.writesLeft(cache: self.name, count: left, isJournaled: self.journal != nil))
        }
        // The task is cancelled, so the tier cannot be called any more.
        try? await self.finalizationLock.withLock(for: [0]) { try await self.journal?.flush() }
        await self.journal?.close()
        self.tellIfDrained()
    }

    // MARK: - Writing

    /// Calls the writer, and records the results.
    private func write(_ batch: [CacheChange<Key, Value>]) async {
        let began = self.service.clock.now
        let outcome = await self.outcome(batch)
        let now = self.service.clock.now
        let isShared = self.cache?.tierClient != nil
        let verdict = self.state.withLock { state in
            let verdict = state.finish(batch, outcome: outcome, now: now)
            guard isShared else { return verdict }
            // A change may have reached the source in spite of an error.
            for change in batch { state.end(change.key, version: change.version, isFinal: false) }
            for change in verdict.written {
                state.end(change.key, version: change.version, isFinal: true, written: change.action)
            }
            return verdict
        }
        self.removeFromMemory(verdict.parked.map(\.change.key))
        for letter in verdict.parked {
            self.journal?.mark(letter.change.key, version: letter.change.version, as: .parked)
        }
        if !isShared {
            self.forgetQueuedReads(of: verdict.written.map(\.key) + verdict.parked.map(\.change.key))
            for change in verdict.written { self.journal?.mark(change.key, version: change.version, as: .settled) }
        }
        self.requestFinalization()
        self.tell(batch, outcome: outcome, verdict: verdict, duration: .nanoseconds(now - began))
        let waiting = self.state.withLock { state in
            state.calls -= 1
            return self.takeNext(&state)
        }
        for slot in waiting { slot.wake(.admitted) }
        self.tellIfDrained()
        self.wake.wake(.signal)
    }

    private func tell(
        _ batch: [CacheChange<Key, Value>],
        outcome: Queue.Outcome,
        verdict: Queue.Verdict,
        duration: Duration
    ) {
        if !verdict.written.isEmpty {
            self.service.observe(.written(cache: self.name, count: verdict.written.count, duration: duration))
        }
        if let error = outcome.error {
            let count = batch.count - verdict.written.count
            self.service.observe(.writeFailed(cache: self.name, count: count, error: error))
        }
        for letter in verdict.parked {
            let attempts = letter.change.attempt
            guard let error = letter.error else { continue }
            self.service.observe(.writeParked(cache: self.name, attempts: attempts, error: error))
        }
        if verdict.isDeadLetterQueueFull { self.service.observe(.deadLettersFull(cache: self.name)) }
    }

    private func outcome(_ batch: [CacheChange<Key, Value>]) async -> Queue.Outcome {
        let end = Wakeup()
        let limit = self.options.attemptTimeout
        let deadline = self.service.clock.now.after(limit)
        // A failed attempt is repeated or parked, which `writerError` reports.
        let id = self.attempts.begin(.writeBehind, askedToWait: limit)
        defer { self.attempts.end(.writeBehind, id: id, as: .neutral) }
        let (result, isLate) = await withTaskGroup(of: Result<Void, any Error>.self) { group in
            group.addTask {
                defer { end.wake(.finished) }
                do {
                    return .success(try await self.writer.write(batch))
                } catch {
                    return .failure(error)
                }
            }
            let reasons = await self.service.timers.wait(for: end, until: deadline)
            if !reasons.contains(.finished) { group.cancelAll() }
            // The call may still be writing, so its keys are blocked until it has ended.
            return (await group.next() ?? .success(()), reasons.contains(.timer) && !reasons.contains(.finished))
        }
        guard case .failure(let error) = result else { return .written }
        if let partial = error as? PartialWriteFailure<Key> {
            let keys = Set(batch.map(\.key))
            let failures = partial.failures.filter { keys.contains($0.key) }.mapValues(self.failure)
            if !failures.isEmpty { return .partial(failures) }
        }
        if isLate {
            let error = CacheError(
                .deadline,
                "a writer of \(self.name) did not end within \(limit.brief)",
                underlying: error
            )
            return .failed(Queue.Failure(error: error))
        }
        return Task.isCancelled ? .interrupted : .failed(self.failure(error))
    }

    private func failure(_ error: any Error) -> Queue.Failure {
        Queue.Failure(error: error, isPermanent: self.options.isPermanent(error))
    }
}
