// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import Foundation
import Holdfast
import HoldfastCore
import HoldfastSQLiteLocks
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

/// Leases are renewed by threads of their own, whatever programs do with the pool that runs their tasks.
@Suite("Programs that block all threads of the pool", .fault, .serialized, .timeLimit(.minutes(5)))
struct OccupiedThreadsTests {
    /// Occupies every thread that Swift runs tasks on, until an instant.
    private func occupyThePool(until end: ContinuousClock.Instant) async {
        await withTaskGroup(of: Void.self) { group in
            for _ in 0..<(2 * ProcessInfo.processInfo.activeProcessorCount + 2) {
                group.addTask {
                    while ContinuousClock.now < end {}
                }
            }
        }
    }

    @Test(.row("H3"))
    func `leases are renewed while the program blocks all threads of the pool`() async throws {
        let store = MemoryStore()
        try await withLockService(store: store) { locks in
            let lease = try await locks.acquire("x", lease: .seconds(4))
            await self.occupyThePool(until: .now + .seconds(6))
            // Nobody looked at the lease meanwhile but the renewal threads.
            try lease.checkValid()
            let holders = try await locks.holders(of: "x")
            #expect(holders.first?.fencingToken == lease.fencingToken)
            #expect(await lease.release() == .released)
        }
    }

    @Test(.row("H3"))
    func `work that blocks all threads of the pool is cancelled when its lease is lost`() async throws {
        let store = ScriptedStore(clock: ContinuousClock())
        store.script.withLock { $0.beforeRenew = { _ in throw LockError(.storeUnavailable, "cut off") } }
        try await withLockService(store: store) { locks in
            let ends = await withTaskGroup(of: Bool.self) { group in
                for number in 0..<(2 * ProcessInfo.processInfo.activeProcessorCount + 2) {
                    group.addTask {
                        let wasCancelled = Mutex(true)
                        // Never gives its thread back, and looks at its cancellation all the time.
                        try? await locks.withLock(Resource("x/\(number)"), lease: .milliseconds(500)) { _ in
                            let end = ContinuousClock.now.advanced(by: .seconds(8))
                            while !Task.isCancelled, ContinuousClock.now < end {}
                            wasCancelled.withLock { $0 = Task.isCancelled }
                        }
                        return wasCancelled.withLock { $0 }
                    }
                }
                return await group.reduce(into: [Bool]()) { $0.append($1) }
            }
            #expect(ends.allSatisfy { $0 })
        }
    }

    @Test(.row("H3"))
    func `work that blocks the executor of the store loses no lease, and is notified of a revocation request`()
        async throws
    {
        let directory = try TestDirectory()
        let path = "\(directory.path)/locks.db"
        let store = SQLiteLockStore(path: path, offersExecutor: true)
        let others = SQLiteLockStore(path: path)
        try await withLockService(store: store) { locks in
            let lease = try await locks.acquire("x", lease: .seconds(4))
            await withTaskExecutorPreference(store.executor) {
                await withTaskGroup(of: Void.self) { group in
                    group.addTask {
                        // Past the lease. It blocks, as busy work would, and leaves the processor to others.
                        let end = ContinuousClock.now + .seconds(8)
                        while ContinuousClock.now < end { usleep(10_000) }
                    }
                }
            }
            try lease.checkValid()
            // Others still find who renewed it.
            #expect(try await others.revoke("x").reached == 1)
            for await event in lease.events where event == .revokeRequested { break }
            #expect(await lease.release() == .released)
        }
    }
}
