// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSQLiteLocks
import HoldfastTestSupport
import Testing

/// Callers on the store's own thread.
@Suite(.timeLimit(.minutes(15)))
struct ExecutorSuite {
    let sandbox: Sandbox

    init() throws { self.sandbox = try Sandbox() }

    private func store() -> SQLiteLockStore { SQLiteLockStore(path: self.sandbox.file, offersExecutor: true) }

    @Test func `there is none unless it is asked for`() {
        #expect(self.sandbox.store().executor == nil)
        #expect(self.store().executor != nil)
    }

    @Test func `tasks there lock and wait as anywhere, beside those of another store`() async throws {
        let store = self.store()
        let others = self.sandbox.store()
        let inside = Counter()
        @Sendable func work(_ locks: LockService) async throws {
            for _ in 0..<25 {
                try await locks.withLock("x") { _ in
                    inside.enter()
                    await Task.yield()
                    inside.leave()
                }
            }
        }
        try await withLockService(store: store) { locks in
            try await withLockService(store: others) { distant in
                try await withThrowingTaskGroup(of: Void.self) { group in
                    group.addTask { try await work(distant) }
                    group.addTask {
                        try await withTaskExecutorPreference(store.executor) {
                            try await withThrowingTaskGroup(of: Void.self) { group in
                                for _ in 0..<4 { group.addTask { try await work(locks) } }
                                try await group.waitForAll()
                            }
                        }
                    }
                    try await group.waitForAll()
                }
            }
        }
        #expect(inside.total == 125 && inside.most == 1)
    }
}
