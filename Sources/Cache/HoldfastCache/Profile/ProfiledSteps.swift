// SPDX-License-Identifier: Apache-2.0

import Holdfast

extension CacheCore {
    /// Begins a step for some keys; `nil` while no profile runs, and the keys are not evaluated then.
    ///
    /// Keys have the same groups as in a ``MemoryProfile``.
    func begin(_ step: TimeProfile.Step, of keys: @autoclosure () -> [BoxedKey]) -> TimeProfiler.Span? {
        self.service.timers.profiler.begin(step, of: self.name) { keys().map(self.memory.profileGroup) }
    }

    /// Measures the wait for other processes that load keys, of which the reads of the tier during it are a part.
    func measureWait<Result>(for keys: @autoclosure () -> [BoxedKey], _ wait: () async -> Result) async -> Result {
        guard let span = self.begin(.otherHolders, of: keys()) else { return await wait() }
        defer { span.end() }
        return await TimeProfiler.$isCovered.withValue(true) { await wait() }
    }
}

extension TierClient {
    /// Begins a step for the keys with some names, or without names for a change of the cache.
    func begin(_ step: TimeProfile.Step, of names: @autoclosure () -> [String]) -> TimeProfiler.Span? {
        self.tier.profiler.begin(step, of: self.namespace) {
            let groups = names().map { self.group($0) ?? KeyGroup.name(of: $0) }
            return groups.isEmpty ? ["(changes)"] : groups
        }
    }
}
