// SPDX-License-Identifier: Apache-2.0

import HoldfastHummingbird
import HoldfastKit
import Hummingbird
import ShopAPI
import Synchronization

extension Shop.Batch: Hummingbird.ResponseEncodable, Hummingbird.ResponseGenerator {}

/// A job that holds a lock and starts many tasks under a semaphore, and a request that writes what they read.
final class Restocking: Sendable {
    private let locks: LockService
    /// The semaphore, unless the store has none.
    private let workers: DistributedSemaphore?
    private let grantedReads = Atomic(0)

    init(locks: LockService) throws {
        self.locks = locks
        let hasSemaphores = locks.capabilities.modes.contains(.permit)
        self.workers =
            hasSemaphores ? try DistributedSemaphore("shop/workers", permits: Shop.Batch.permits, on: locks) : nil
    }

    func addRoutes(to router: Router<BasicRequestContext>) {
        router.post("restocking") { _, _ in
            try await self.locks.withLock("shop/restocking") { _ in await self.runTasks() }
        }
        // The answer is the number of readers that got the lock while this writer waited.
        router.put("floor-plan") { _, _ in
            let before = self.grantedReads.load(ordering: .relaxed)
            return try await self.locks.withLock("shop/floor-plan") { _ in
                "\(self.grantedReads.load(ordering: .relaxed) - before)"
            }
        }
    }

    /// Runs all tasks, and cancels those that are left at the time limit.
    private func runTasks() async -> Shop.Batch {
        await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                try await Task.sleep(for: .seconds(Shop.Batch.timeLimit))
                throw CancellationError()
            }
            for item in 0..<Shop.Batch.tasks { group.addTask { try await self.restock(item) } }
            defer { group.cancelAll() }
            var batch = Shop.Batch()
            for _ in 0..<Shop.Batch.tasks {
                do {
                    try await group.next()
                    batch.finished += 1
                } catch is CancellationError {
                    break
                } catch {
                    batch.errors[(error as? LockError).map { "\($0.code)" } ?? "\(error)", default: 0] += 1
                }
            }
            return batch
        }
    }

    /// Waits for a permit, or on Redlock for one of as many locks, and fills a shelf.
    private func restock(_ item: Int) async throws {
        if let workers = self.workers {
            try await workers.withPermit { _ in try await self.fillShelf(with: item) }
        } else {
            try await self.locks.withLock("shop/workers/\(item % Shop.Batch.permits)") { _ in
                try await self.fillShelf(with: item)
            }
        }
    }

    private func fillShelf(with item: Int) async throws {
        try await self.locks.withLock("shop/floor-plan", mode: .shared) { _ in
            self.grantedReads.add(1, ordering: .relaxed)
            try await self.locks.withLock("shop/shelves/\(item % 200)") { _ in
                try await Task.sleep(for: .milliseconds(item.isMultiple(of: 21) ? 500 : 10))
            }
        }
    }
}
