// SPDX-License-Identifier: Apache-2.0

import Holdfast
import Synchronization

/// Counts the loaders and the tasks of loads in a service, for its limit and for its shutdown.
final class LoadLimits: Sendable {
    /// How long a loader may run after its cancellation before it counts as one that ignores it.
    static let cancellationGrace: Duration = .seconds(1)
    /// The error of a load that a limit refuses.
    static let refusal = CacheError(.bulkheadFull, "too many loads are in progress, or were abandoned and still run")

    /// Woken when the last task ends after ``setOpen(_:)`` has refused new ones.
    let drained = Wakeup()
    private let maximumLoaders: Int
    private let loaders = Atomic(0)
    private let tasks = Atomic(0)
    private let acceptsLoads = Atomic(false)

    init(maximumLoaders: Int) { self.maximumLoaders = maximumLoaders }

    // MARK: - Tasks

    /// Whether loads can begin.
    var isOpen: Bool { self.acceptsLoads.load(ordering: .sequentiallyConsistent) }
    /// The number of tasks that have not yet ended their loads and released their claims.
    var taskCount: Int { self.tasks.load(ordering: .sequentiallyConsistent) }

    func setOpen(_ isOpen: Bool) { self.acceptsLoads.store(isOpen, ordering: .sequentiallyConsistent) }

    /// Counts a task if loads can begin.
    ///
    /// Call it under the lock of the shard that gets the load: a service that stops then finds all loads that were admitted.
    func admitTask() -> Bool {
        self.addTask()
        if self.isOpen { return true }
        self.endTask()
        return false
    }

    /// Counts a task that continues loads of another one.
    func addTask() { self.tasks.add(1, ordering: .sequentiallyConsistent) }

    func endTask() {
        guard self.tasks.subtract(1, ordering: .sequentiallyConsistent).newValue == 0, !self.isOpen else { return }
        self.drained.wake(.finished)
    }

    // MARK: - Loaders

    /// Whether a further loader would be refused now.
    var isReached: Bool { self.loaders.load(ordering: .relaxed) >= self.maximumLoaders }

    /// Counts a loader, unless that would exceed the limit.
    func admitLoader() -> Bool {
        var count = self.loaders.load(ordering: .relaxed)
        while count < self.maximumLoaders {
            let swap = self.loaders.compareExchange(expected: count, desired: count + 1, ordering: .relaxed)
            if swap.exchanged { return true }
            count = swap.original
        }
        return false
    }

    /// Counts a loader that runs already.
    func addLoader() { self.loaders.add(1, ordering: .relaxed) }

    func endLoader() { self.loaders.subtract(1, ordering: .relaxed) }
}
