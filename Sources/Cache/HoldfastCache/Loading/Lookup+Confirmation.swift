// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

// The steps before the first decision, for reads that memory alone may not answer.
extension Lookup {
    /// Takes the steps of a ``ConsistentRead`` or of a ``PartCheck``.
    @inline(never)
    mutating func confirm() async {
        self.openCall()
        let core = self.core
        let options = self.query.policy.options
        let keys = self.reads.map(\.key)
        var read = ConsistentRead(of: core, options: options, isUnderLock: self.query.isUnderLock)
        if let check = PartCheck(core, level: read.requirement.level) {
            // The loads of missing keys may have read the tier before an invalidation.
            let missing = keys.indices.filter { index in core.access(keys[index]) { entry, _ in entry.present == nil } }
            let limit = options.softTimeout ?? options.hardTimeout
            await self.awaitLoads(of: missing, unfitFor: Requirement(.confirmed), atMost: limit)
            if self.failure == nil { await check.dropOutdatedEntries(of: keys) }
            return
        }
        read.function = self.query.function
        do {
            let known = try await read.begin(keys)
            for (index, key) in keys.enumerated() {
                if let content = known[key] { self.answer(index, with: content, because: nil) }
            }
        } catch {
            self.failure = error
            return
        }
        self.query.requirement = read.requirement
        let open = keys.indices.filter { self.reads[$0].result == nil }
        await self.awaitLoads(of: open, unfitFor: read.requirement, atMost: options.hardTimeout)
    }

    /// Waits for the loads in progress whose results do not meet a requirement, so that all such callers share the next.
    private mutating func awaitLoads(of indices: [Int], unfitFor requirement: Requirement, atMost limit: Duration) async
    {
        let core = self.core
        let end = core.now.after(limit)
        for index in indices where self.failure == nil {
            guard let load = self.query.joinLoad(for: self.reads[index], unfitFor: requirement) else { continue }
            self.beginWait(index, for: load, stale: nil, recheck: nil)
            guard self.subscribe(index, to: load), let inbox = self.inbox else { return }
            let query = self.query
            await core.service.timers.wait(for: inbox.wakeup, until: end) {
                !load.isComplete && !query.isBlocked(by: load)
            }
            if Task.isCancelled, !load.isComplete { self.failure = CancellationError() }
            self.leave(index, abandonment: self.query.policy.options.abandonment)
        }
    }
}

extension Query {
    /// Joins the load of a key if its result will not meet a requirement.
    fileprivate func joinLoad(for read: Lookup.KeyRead, unfitFor requirement: Requirement) -> Load? {
        let now = self.core.now
        return self.core.access(read.key) { entry, table in
            guard let load = self.loadToJoin(for: read, in: table.loads), !requirement.isMet(by: load) else {
                return nil
            }
            // The memory of a local cache is as new as a confirmed read can be.
            if requirement.level == .confirmed, !self.core.isShared, entry.present?.isFresh(at: now) == true {
                return nil
            }
            load.join(requiring: [])
            return load
        }
    }
}
