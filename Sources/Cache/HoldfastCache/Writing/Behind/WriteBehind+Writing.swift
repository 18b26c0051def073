// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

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
            defer { self.wakeObservers() }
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
            group.addTask { await self.resume(restored) }
            group.addTask { await self.keepFinalizing() }
            // A change that finds the lock store down later on needs its time.
            if self.journal != nil { group.addTask { await self.versions.readClock() } }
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
    /// - Returns: Their keys, for ``resume(_:)``.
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

    /// Locks the keys of restored changes, and removes the entries of dead letters.
    ///
    /// The other entries stay, because they may be all that other processes know of the changes.
    func resume(_ restored: [Key]) async {
        self.holdQueuedKeys(restored)
        await self.forget(self.state.withLock { state in restored.filter { state.queue.letters[$0] != nil } })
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
        let left = self.state.withLock { $0.queue.count }
        if left > 0, self.journal != nil { self.service.observe(.writesLeft(cache: self.name, count: left)) }
        self.dismissCallers()
        await self.releaseAllHolds()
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
        let verdict =
            self.journal == nil
            ? await self.answerCallers(of: batch, with: outcome, at: now) : self.record(outcome, of: batch, at: now)
        self.tell(batch, outcome: outcome, verdict: verdict, duration: .nanoseconds(now - began))
        let waiting = self.state.withLock { state in
            state.calls -= 1
            return self.takeNext(&state)
        }
        for slot in waiting { slot.wake(.admitted) }
        self.tellIfDrained()
        self.wake.wake(.signal)
    }

    /// Records the results of a call in the queue and the journal, or leaves that to the finalization.
    private func record(_ outcome: Queue.Outcome, of batch: [CacheChange<Key, Value>], at now: Int64) -> Queue.Verdict {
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
        return verdict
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
            if reasons == .timer, self.journal == nil {
                // The callers must not wait for a writer that ignores its cancellation.
                self.state.withLock { $0.sourceError = self.timeout(after: nil) }
            }
            // The call may still be writing, so its keys are blocked until it has ended.
            return (await group.next() ?? .success(()), reasons.contains(.timer) && !reasons.contains(.finished))
        }
        guard case .failure(let error) = result else { return .written }
        if let partial = error as? PartialWriteFailure<Key> {
            let keys = Set(batch.map(\.key))
            let failures = partial.failures.filter { keys.contains($0.key) }.mapValues(self.failure)
            if !failures.isEmpty { return .partial(failures) }
        }
        if isLate { return .failed(Queue.Failure(error: self.timeout(after: error))) }
        return Task.isCancelled ? .interrupted : .failed(self.failure(error))
    }

    private func timeout(after error: (any Error)?) -> CacheError {
        let message = "a writer of \(self.name) did not end within \(self.options.attemptTimeout.brief)"
        return CacheError(.deadline, message, underlying: error)
    }

    private func failure(_ error: any Error) -> Queue.Failure {
        Queue.Failure(error: error, isPermanent: self.options.isPermanent(error))
    }
}
