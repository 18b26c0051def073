// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

// Loads that end without a result, because they have timed out or have no callers.
extension CacheCore {
    // MARK: - Timeouts

    /// Adds a load to the table of its shard, whose one timer covers it.
    ///
    /// Most loads end long before that is due. Only those that it finds get timers of their own.
    func begin(_ load: Load, in loads: inout LoadTable) {
        guard loads.begin(load) else { return }
        _ = self.service.timers.schedule(at: load.deadline) { [weak self, hash = load.key.hash, end = load.deadline] in
            guard let self else { return }
            var found: [Load] = []
            self.memory.withTable(of: hash) { found = $0.loads.takeLoads(atTimerEnd: end) }
            for load in found { self.timeOut(load, at: load.deadline) }
        }
    }

    /// Abandons a load that is still in progress at a time.
    private func timeOut(_ load: Load, at time: Int64) {
        guard self.now >= time else {
            _ = self.service.timers.schedule(at: time) { [weak self, weak load] in
                if let load { self?.timeOut(load, at: time) }
            }
            return
        }
        if time == load.deadline, load.withState({ $0.phase == .writing }) {
            // Only the write to the tier fails. The second timer is for a tier that ignores the cancellation.
            load.interrupt()
            return self.timeOut(load, at: self.now.after(LoadLimits.cancellationGrace))
        }
        guard self.abandon(load, if: { true }) else { return }
        guard !load.purpose.isProbe else { return load.complete(.withdrawn, because: .cancelled) }
        let limit = Duration.nanoseconds(load.deadline - load.startedAt).brief
        let error = CacheError(.deadline, "a loader of \(self.name) did not end within \(limit)\(load.causeOfTimeout)")
        self.calls.count(.load, error: error)
        self.end(abandoned: load, with: .timedOut(error), because: .timedOut)
    }

    // MARK: - Callers that leave

    /// Removes a caller from a load, which the last one cancels unless it is to be finished.
    func leave(_ load: Load, abandonment: CacheOptions.Abandonment) {
        let isUnwanted = load.withState { state in
            state.callers -= 1
            if abandonment == .finish { state.isDetached = true }
            return state.outcome == nil && state.callers == 0 && !state.isDetached
        }
        // Joining takes the lock of the shard too.
        guard isUnwanted, self.abandon(load, if: { load.withState { $0.callers == 0 && !$0.isDetached } }) else {
            return
        }
        guard !load.purpose.isProbe else { return load.complete(.withdrawn, because: .cancelled) }
        // Until its loader is called, a load says nothing about the source.
        if load.withState({ $0.phase != .preparing }) { self.countEnd(of: load, as: .left) }
        self.end(abandoned: load, with: .failure(CancellationError()), because: .cancelled)
    }

    /// Abandons a load, if it is in progress and a condition holds.
    private func abandon(_ load: Load, if isRight: () -> Bool) -> Bool {
        let now = self.now
        return self.access(load.key) { _, table in
            guard isRight(), table.loads.abandon(load) else { return false }
            if !load.purpose.isProbe { table.history.note(.init(.abandoned, at: now), of: load.key.hash) }
            return true
        }
    }

    private func end(abandoned load: Load, with ending: Load.Ending, because reason: LoadRelease) {
        self.counts.withLock { $0.abandoned &+= 1 }
        load.complete(ending, because: reason)
        self.service.observe(.loadAbandoned(cache: self.name))
    }

    /// Whether so many loaders ignore their cancellation that no further load of a key may begin.
    func hasTooManyAbandonedLoads(of key: BoxedKey, in loads: borrowing LoadTable) -> Bool {
        guard self.counts.abandonedLoaders.load(ordering: .relaxed) > 0 else { return false }
        return self.counts.loadersPastGrace.load(ordering: .relaxed) >= self.service.configuration.maximumAbandoned
            || loads.ignoringCancellation(key) >= self.service.configuration.maximumAbandonedPerKey
    }

    // MARK: - For callers, health and the service

    /// The stale value that a load has found in the tier, if it may still be served.
    func fallback(of load: Load) -> StaleValue? {
        let now = self.now
        guard let stale = load.withState({ now < $0.fallbackEnd ? $0.fallback : nil }) else { return nil }
        return self.generations.admits(load.generation, tags: Set(stale.tags)) ? stale : nil
    }

    /// The loads that are in progress, or have timed out and whose loaders still run.
    var openLoads: [CallMonitor.OpenCall] {
        var loads: [Load] = []
        self.memory.forEachTable { loads += $0.loads.all }
        return loads.compactMap { load in
            switch load.outcome?.ending {
            case _ where load.purpose.isProbe: nil
            case nil, .timedOut?: CallMonitor.OpenCall(start: load.startedAt, wait: load.deadline - load.startedAt)
            default: nil
            }
        }
    }

    /// Ends all loads, because the service stops.
    func stop() {
        var loads: [Load] = []
        self.memory.forEachTable { loads += $0.loads.closeAll() }
        let error = CacheError(.notRunning, "the cache service has stopped")
        for load in loads { load.complete(.failure(error), because: .cancelled) }
    }
}
