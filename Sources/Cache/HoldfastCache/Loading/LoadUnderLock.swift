// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

// A caller that holds a lock, and a load that waits for this lock.
//
// A load never re-enters the lock of a caller: it belongs to all callers, and can outlive each of them. Instead the
// holder leaves the load and runs one of its own in its own task, which has ended before the holder continues. Other
// holders share that load, unless it turns out to wait for one of their locks too. A loader in another process cannot
// be seen from here, so the hard timeout ends that cycle.
extension KeyRead {
    /// A load that may wait for a lock of a caller, and the stale value of that caller.
    struct Blockage: Sendable {
        let load: InFlightLoad
        let stale: StaleValue?
    }

    /// Waits until a load has a result, or waits for a lock that the caller holds.
    func end(of load: InFlightLoad, for caller: Int) async -> InFlightLoad.WaitEnd {
        let held = HeldLocks.current
        let outer = LockWait.observer
        guard held != nil || outer != nil else { return await load.wait(caller) }
        load.lockWaits.observe(as: caller) { wait in
            if held?.block(wait) ?? false { return load.release(caller, with: .blocked) }
            // If the caller is a loader, its own load waits for the lock too.
            outer?.notify(wait)
        }
        defer { load.lockWaits.removeObserver(caller) }
        return await load.wait(caller)
    }

    /// Loads keys of one call together in the task of the caller, in place of the loads in progress.
    ///
    /// - Returns: The step that gives the caller the result of each.
    static func loadAsHolder(_ reads: [(read: KeyRead, blockage: Blockage)], options: CacheOptions) async -> [Step] {
        guard let first = reads.first?.read else { return [] }
        let cache = first.cache
        let id = cache.service.nextLoad()
        var own: [Step] = []
        var requests: [LoadRequest] = []
        let steps = reads.map { read, blockage in
            let step = read.joinOrBeginAsHolder(after: blockage, as: id)
            if case .wait(let load, _, _, _) = step, load.id == id {
                own.append(step)
                requests.append(read.request(load, stale: blockage.stale))
            }
            return step
        }
        guard !requests.isEmpty else { return steps }
        // The loads that wait for the caller may have claimed the keys.
        let options = options.with { $0.coordination = .process }
        let operation = LoadOperation(for: cache, requests: requests, options: options) { [own] running in
            defer { if Task.isCancelled { Self.withdraw(own, from: cache) } }
            return try await first.loader(running)
        }
        await operation.performForHolder()
        return steps
    }

    /// Joins the load that another holder has begun in place of the blocked one, or registers such a load.
    private func joinOrBeginAsHolder(after blockage: Blockage, as id: LoadID) -> Step {
        var origin = self.origin
        origin.isOfHolder = true
        origin.isQueued = false
        let generation = self.cache.generations.current
        let own = InFlightLoad(id: id, generation: generation, startedAt: self.cache.now, origin: origin)
        let required = self.requiredTags
        return self.cache.access(self.key) { entry, table in
            var load = own
            if let other = self.loadToJoin(in: table.loads), other.isOfHolder,
                other.id.number > blockage.load.id.number,
                self.requirement.isMet(by: other.requirement)
            {
                load = other
            } else {
                entry.forgotten = table.loads.supersede(self.key)
                table.loads.begin(own)
            }
            load.require(required)
            return .wait(load, caller: load.join(), stale: blockage.stale)
        }
    }

    /// The cancellation of the holder is no result for other callers, so they read again.
    private static func withdraw(_ steps: [Step], from cache: any ErasedCache) {
        for case .wait(let load, let caller, _, _) in steps {
            load.release(caller, with: .cancelled)
            cache.access(load.key) { _, table in _ = table.loads.abandon(load) }
            load.complete(.overdue(CacheError(.deadline, "the caller that ran a load of \(cache.name) has left")))
        }
    }
}
