// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

// A caller that holds a lock, and a load that waits for this lock.
//
// A load never re-enters the lock of a caller: it belongs to all callers, and can outlive each of them. Instead the
// holder leaves the load and runs one of its own in its own task, which has ended before the holder continues.
extension KeyRead {
    /// The interval at which a holder that waits for another process checks whether its locks have waiters.
    private static var waiterPoll: Duration { .seconds(1) }

    /// Waits until a load has a result, or waits for a lock that the caller holds.
    func end(of load: InFlightLoad, for caller: Int) async -> InFlightLoad.WaitEnd {
        let (held, outer) = (HeldLocks.current, LockWait.observer)
        guard held != nil || outer != nil else { return await load.wait(caller) }
        let isElsewhere = Wakeup()
        load.lockWaits.observe(as: caller) { wait in
            if held?.block(wait) ?? false { return load.release(caller, with: .blocked) }
            if wait == .unknown { isElsewhere.wake(.signal) }
            // If the caller is a loader, its own load waits for the lock too.
            outer?.notify(wait)
        }
        defer { load.lockWaits.removeObserver(caller) }
        guard let held else { return await load.wait(caller) }
        return await withTaskGroup(of: Void.self) { group in
            group.addTask {
                guard await isElsewhere.wait() == .signal else { return }
                while (try? await self.cache.service.clock.sleep(for: Self.waiterPoll)) != nil {
                    if await held.haveWaiters() { return load.release(caller, with: .blocked) }
                }
            }
            defer { group.cancelAll() }
            return await load.wait(caller)
        }
    }

    /// Loads keys of one call together in the task of the caller, in place of the loads in progress.
    ///
    /// - Returns: The step that gives the caller the result of each.
    static func loadAsHolder(_ reads: [(read: KeyRead, stale: StaleValue?)], options: CacheOptions) async -> [Step] {
        guard let first = reads.first?.read else { return [] }
        let cache = first.cache
        let id = cache.service.nextLoad()
        var steps: [Step] = []
        let requests = reads.map { read, stale in
            let generation = cache.generations.current
            let load = InFlightLoad(id: id, generation: generation, startedAt: cache.now, origin: read.origin)
            load.require(read.requiredTags)
            steps.append(.wait(load, caller: load.join(), stale: stale))
            cache.access(read.key) { entry, table in
                entry.forgotten = table.loads.supersede(read.key)
                table.loads.begin(load)
            }
            return read.request(load, stale: stale)
        }
        // The loads that wait for the caller may have claimed the keys.
        let options = options.with { $0.coordination = .process }
        let operation = LoadOperation(for: cache, requests: requests, options: options) { [steps] running in
            defer { if Task.isCancelled { Self.withdraw(steps, from: cache) } }
            return try await first.loader(running)
        }
        await operation.performForHolder()
        return steps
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
