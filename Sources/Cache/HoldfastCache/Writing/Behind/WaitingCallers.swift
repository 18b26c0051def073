// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// A caller that waits until the source has its change.
struct WaitingCaller: Sendable {
    let version: UInt64
    let wakeup = Wakeup()
    /// The error of the last attempt.
    var lastError: (any Error)?
    /// How the change has ended.
    var result: Result<Void, any Error>?
}

// Write-behind without a journal: only its caller keeps a change, so that waits, and takes it back when it leaves.
extension WriteBehind {
    /// How often a caller that is past its time checks whether the source fails.
    private static var overtime: Duration { .seconds(1) }

    /// Throws the error of the source if that fails, and a call has used up its time in the wait for its key.
    func checkTimeLeft(ofCallAt start: Int64) throws {
        guard self.service.clock.now >= start.after(self.options.attemptTimeout) else { return }
        if let error = self.state.withLock({ $0.sourceError }) { throw error }
    }

    /// Has a change written with others, and waits for that.
    ///
    /// Calls for one key must not overlap.
    ///
    /// - Throws: The error of the writer, ``CacheError`` or `CancellationError`.
    func writeInBatch(_ change: CacheChange<Key, Value>, calledAt start: Int64) async throws {
        try await self.admit(change.key)
        let caller = WaitingCaller(version: change.version)
        let now = self.service.clock.now
        self.arrive { state in
            state.queue.offer(change.action, for: change.key, version: change.version, now: now)
            state.callers[change.key] = caller
        }
        self.wake.wake(.signal)
        var deadline = max(start.after(self.options.attemptTimeout), now.after(Self.overtime))
        while true {
            let reasons = await self.service.timers.wait(for: caller.wakeup, until: deadline)
            if let result = self.leave(change.key, isCancelled: reasons.contains(.cancelled)) {
                return try result.get()
            }
            deadline = self.service.clock.now.after(Self.overtime)
        }
    }

    /// Ends the wait of a caller that was woken, unless its change is only behind others in a queue that works.
    private func leave(_ key: Key, isCancelled: Bool) -> Result<Void, any Error>? {
        let (result, waiting) = self.state.withLock { state -> (Result<Void, any Error>?, [Wakeup]) in
            let error = isCancelled ? CancellationError() : state.callers[key]?.lastError ?? state.sourceError
            guard let result = state.callers[key]?.result ?? error.map(Result.failure) else { return (nil, []) }
            state.callers[key] = nil
            state.queue.withdraw(key)
            return (result, self.takeNext(&state))
        }
        for slot in waiting { slot.wake(.admitted) }
        self.tellIfDrained()
        return result
    }

    /// Records the results of a call of the writer, and wakes the callers whose changes have ended.
    func answerCallers(of batch: [CacheChange<Key, Value>], with outcome: Queue.Outcome, at now: Int64) async
        -> Queue.Verdict
    {
        var answered: [Wakeup] = []
        var abandoned: [Key] = []
        let verdict = self.state.withLock { state in
            var verdict = state.finish(batch, outcome: outcome, now: now)
            verdict.parked = []
            for change in batch {
                guard var caller = state.callers[change.key], caller.version == change.version else {
                    if state.callers[change.key] == nil { state.queue.withdraw(change.key) }
                    abandoned.append(change.key)
                    continue
                }
                caller.lastError = outcome.error(of: change.key)
                if outcome.hasWritten(change.key) {
                    caller.result = .success(())
                } else if let error = caller.lastError, state.queue.letters[change.key] != nil {
                    caller.result = .failure(error)
                    state.queue.withdraw(change.key)
                }
                state.callers[change.key] = caller
                if caller.result != nil { answered.append(caller.wakeup) }
            }
            return verdict
        }
        for wakeup in answered { wakeup.wake(.finished) }
        // The caller has left during the call, which may have changed the source all the same.
        await self.forget(abandoned)
        return verdict
    }

    /// Ends the waits of all callers, because the service has stopped.
    func dismissCallers() {
        let wakeups = self.state.withLock { state in
            for (key, caller) in state.callers where caller.result == nil {
                let message = "the cache service has stopped before the source had confirmed a change of \(self.name)"
                state.callers[key]?.result = .failure(CacheError(.notRunning, message, underlying: caller.lastError))
            }
            return state.callers.values.map(\.wakeup)
        }
        for wakeup in wakeups { wakeup.wake(.stopped) }
    }

    func countMergedChange() { self.state.withLock { $0.queue.countMergedChange() } }
}
