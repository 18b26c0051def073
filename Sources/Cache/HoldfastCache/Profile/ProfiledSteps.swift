// SPDX-License-Identifier: Apache-2.0

import Holdfast

extension Cache {
    /// Begins a step for some keys; `nil` while no profile runs, and the keys are not evaluated then.
    ///
    /// Keys have the same groups as in a ``MemoryProfile``.
    func begin(_ step: TimeProfile.Step, of keys: @autoclosure () -> [Key]) -> TimeProfiler.Span? {
        self.service.timers.profiler.begin(step, of: self.name) {
            keys().map { self.sizer.group?($0) ?? KeyGroup.name(of: ($0 as? any CacheKey)?.name ?? "") }
        }
    }

    /// Measures the wait for another process that loads a key, of which the reads of the tier during it are a part.
    func measureWait<Result>(for key: Key, _ wait: () async -> Result) async -> Result {
        guard let span = self.begin(.otherHolders, of: [key]) else { return await wait() }
        defer { span.end() }
        return await TimeProfiler.$isCovered.withValue(true) { await wait() }
    }
}

extension TierClient {
    /// Begins a step for the keys with some names, or without names for a change of the cache.
    func begin(_ step: TimeProfile.Step, of names: @autoclosure () -> [String]) -> TimeProfiler.Span? {
        self.tier.profiler.begin(step, of: self.namespace) {
            let groups = names().map { name in
                self.group.flatMap { self.keyNamed(name).map($0) } ?? KeyGroup.name(of: name)
            }
            return groups.isEmpty ? ["(changes)"] : groups
        }
    }
}
