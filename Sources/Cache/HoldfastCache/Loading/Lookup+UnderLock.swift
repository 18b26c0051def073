// SPDX-License-Identifier: Apache-2.0

import Holdfast

// A caller that holds a lock, and a load that waits for this lock.
//
// A load never re-enters the lock of a caller: it belongs to all callers, and can outlive each of them. Instead the
// holder leaves the load and runs one of its own in its own task, which has ended before the holder continues. Other
// holders share that load, unless it turns out to wait for one of their locks too. A loader in another process cannot
// be seen from here, so the hard timeout ends that cycle.
extension Lookup {
    /// Loads keys together in the task of the caller, in place of the loads that it blocks.
    mutating func loadAsHolder(_ blocked: [(index: Int, load: Load)]) async {
        var round = self.beginRound(hasSlot: true)
        for (index, former) in blocked {
            let load = self.query.joinOrBeginAsHolder(self.reads[index], after: former, in: &round)
            if load === round.loads.last { self.takeSlot(index, for: load) }
            self.beginWait(index, for: load, stale: self.reads[index].stale, recheck: nil)
        }
        if !round.loads.isEmpty { await LoadBatch(round.loads, for: self.query).runForHolder() }
        for (index, _) in blocked { self.examine(index) }
    }
}

extension Query {
    /// Whether a load waits for a lock that the caller holds.
    func isBlocked(by load: Load) -> Bool {
        let waits = load.withState { $0.lockWaits }
        guard !waits.isEmpty else { return false }
        if let held = HeldLocks.current, waits.contains(where: held.block) { return true }
        // If the caller is a loader, its own load waits for the locks too.
        if let outer = LockWait.observer { waits.forEach(outer.notify) }
        return false
    }

    /// Joins the load that another holder has begun in place of a blocked one, or begins such a load.
    fileprivate func joinOrBeginAsHolder(_ read: Lookup.KeyRead, after blocked: Load, in round: inout Lookup.Round)
        -> Load
    {
        var start = self.start(of: read, in: round)
        start.tags = self.core.generations.tags(self.tags(of: read))
        start.stale = read.stale
        let purpose = Load.Purpose(requirement: round.requirement, isPrefetch: self.isPrefetch, isOfHolder: true)
        return self.core.access(read.key) { entry, table in
            if let other = self.loadToJoin(for: read, in: table.loads), other.purpose.isOfHolder, other !== blocked,
                self.requirement.isMet(by: other)
            {
                other.join(requiring: start.requiredTags)
                return other
            }
            let load = Load(of: read.key, for: purpose, start: start)
            entry.forgotten = table.loads.supersede(read.key)
            self.core.begin(load, in: &table.loads)
            round.loads.append(load)
            return load
        }
    }
}
