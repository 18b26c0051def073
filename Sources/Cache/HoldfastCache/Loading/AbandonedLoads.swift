// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

// Loads that end without a result, because they timed out or have no callers.
extension ErasedCache {
    /// Counts a load as open, and abandons it when it times out.
    ///
    /// - Parameters:
    ///   - load: The load.
    ///   - limit: The hard timeout.
    /// - Returns: The timer, to be cancelled when the load ends.
    func scheduleTimeout(_ load: InFlightLoad, after limit: Duration) -> CacheTimers.ID {
        load.callID.store(self.calls.begin(.load, askedToWait: limit), ordering: .relaxed)
        return self.service.timers.schedule(at: load.startedAt.after(limit)) { [weak self] in
            guard let self else { return }
            guard load.isStoringValue.load(ordering: .relaxed) else { return self.timeOut(load, after: limit) }
            // Only the write to the tier fails. The second timer is for a tier that ignores the cancellation.
            load.interrupt()
            let late = self.now.after(LoaderLimit.cancellationGrace)
            _ = self.service.timers.schedule(at: late) { [weak self] in self?.timeOut(load, after: limit) }
        }
    }

    private func timeOut(_ load: InFlightLoad, after limit: Duration) {
        guard self.abandon(load, when: { true }) else { return }
        let cause = load.lockWaits.causeOfTimeout
        let error = CacheError(.deadline, "a loader of \(self.name) did not end within \(limit.brief)\(cause)")
        self.noteLingering(load)
        // The load stays open until its loader returns.
        self.calls.count(.load, error: error)
        self.end(abandoned: load, with: .overdue(error))
    }

    /// Removes a caller from a load.
    ///
    /// The last caller cancels the load if the options say so.
    func leave(_ load: InFlightLoad, abandonment: CacheOptions.Abandonment) {
        guard abandonment == .cancel else { return load.detach() }
        // Joining takes the same lock.
        let isOver = self.abandon(load) { load.callers == 0 && !load.isDetached }
        guard isOver else { return }
        // Until its loader is called, a load says nothing about the source.
        self.countEnd(of: load, as: load.isCallingLoader.load(ordering: .relaxed) ? .left : .neutral)
        self.end(abandoned: load, with: .failure(CancellationError()))
        let late = self.now.after(LoaderLimit.cancellationGrace)
        _ = self.service.timers.schedule(at: late) { [weak self] in self?.noteLingering(load) }
    }

    /// Counts the end of a load, unless it has ended before.
    func countEnd(of load: InFlightLoad, as outcome: CallOutcome) {
        let hasFailed = self.calls.end(.load, id: load.callID.load(ordering: .relaxed), as: outcome)
        if outcome == .left, hasFailed == false { load.isCancelledEarly.store(true, ordering: .relaxed) }
    }

    /// Abandons a load, if it is in progress and a condition holds.
    private func abandon(_ load: InFlightLoad, when isRight: () -> Bool) -> Bool {
        let now = self.now
        return self.access(load.key) { _, table in
            guard isRight(), table.loads.abandon(load) else { return false }
            table.history.note(.init(.abandoned, at: now), of: load.key.hash)
            return true
        }
    }

    private func end(abandoned load: InFlightLoad, with outcome: InFlightLoad.Outcome) {
        self.counts.withLock { $0.abandoned &+= 1 }
        load.complete(outcome)
        self.service.observe(.loadAbandoned(cache: self.name))
    }

    /// Counts an abandoned load whose loader still runs.
    ///
    /// Keys that are loaded together have one loader.
    private func noteLingering(_ load: InFlightLoad) {
        if load.linger() { self.counts.withLock { $0.count(load.id, by: 1) } }
    }

    /// The stale value that a load has found in the tier, if it may still be served.
    func staleValue(offeredBy load: InFlightLoad) -> StaleValue? {
        load.offered(at: self.now) { self.generations.admits(load.generation, tags: Set($0.tags)) }
    }
}
