// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastRuntime
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("No service or write returns while its closure runs", .timeLimit(.minutes(15)))
struct AwaitedClosureTests {
    enum Call: CaseIterable { case withLockService, withCacheService, withHoldfast }

    private struct Writer: CacheWriter {
        let closure: ClosureContract

        @concurrent
        func write(_ changes: [CacheChange<Int, Int>]) async { await self.closure.sleep() }
    }

    @Test(arguments: Call.allCases, [false, true])
    func `a call that is cancelled or shut down waits for its closure`(call: Call, isCancelled: Bool) async throws {
        let stops = Collector<@Sendable () async -> Void>()
        try await ClosureContract.check(cancelling: isCancelled) { closure in
            switch call {
            case .withLockService:
                try await withLockService(store: MemoryStore()) { locks in
                    stops.append { locks.stop() }
                    await closure.sleep()
                }
            case .withCacheService:
                try await withCacheService(try CacheService()) { caches in
                    stops.append { caches.shutDown() }
                    await closure.sleep()
                }
            case .withHoldfast:
                let service = try HoldfastService(locks: LockService(store: MemoryStore()), caches: CacheService())
                try await withHoldfast(service) { service in
                    stops.append { await service.shutDown() }
                    await closure.sleep()
                }
            }
        } end: {
            if !isCancelled { await stops.values[0]() }
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    @Test func `a cancelled write waits for its writer`() async throws {
        _ = try await withCacheService(try CacheService()) { caches in
            try await ClosureContract.check(cancelling: true) { closure in
                let cache = try caches.cache("numbers", of: Int.self, keyedBy: Int.self) {
                    $0.writing = .through(Writer(closure: closure))
                }
                try await cache.writeToSource(1, for: 1)
            } end: {
                try await Task.sleep(for: .milliseconds(100))
            }
        }
    }
}
