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

    /// Loads the key in the task of the caller, in place of the load in progress.
    ///
    /// - Returns: The step that gives the caller the result.
    func loadAsHolder(stale: StaleValue?) async -> Step {
        let (cache, key) = (self.cache, self.key)
        let load = InFlightLoad(
            id: cache.service.nextLoad(),
            generation: cache.generations.current,
            startedAt: cache.now,
            origin: self.origin
        )
        let caller = load.join()
        cache.access(key) { entry, table in
            entry.forgotten = table.loads.supersede(key)
            table.loads.begin(load)
        }
        // The load that waits for the caller may have the lock of the key.
        var options = self.options
        options.coordination = .process
        let request = self.request(load, stale: stale)
        let operation = LoadOperation(for: cache, requests: [request], options: options) { running in
            do {
                return try await self.loader(running)
            } catch  where Task.isCancelled {
                // The cancellation of the holder is no result for other callers, so they read again.
                load.release(caller, with: .cancelled)
                cache.access(key) { _, table in _ = table.loads.abandon(load) }
                load.complete(.overdue(CacheError(.deadline, "the caller that ran a load of \(cache.name) has left")))
                throw error
            }
        }
        // A child task, because a load that is abandoned cancels its task.
        await withDiscardingTaskGroup { $0.addTask { await operation.perform() } }
        return .wait(load, caller: caller, stale: stale)
    }
}
