// SPDX-License-Identifier: Apache-2.0

import Holdfast
import Testing

/// A store that implements only what every store has to.
private struct SmallStore: LockStore {
    private let locks = MemoryStore()

    let capabilities = StoreCapabilities(name: "small", scope: .process, modes: [.exclusive, .update])

    func acquire(_ request: LockRequest) async throws -> AcquireReply { try await self.locks.acquire(request) }
    func renew(_ renewals: [Renewal]) async throws -> [RenewReply] { await self.locks.renew(renewals) }
    func release(_ grant: GrantKey) async throws -> ReleaseReply { await self.locks.release(grant) }
    func withdraw(_ request: GrantKey) async throws -> WithdrawReply { await self.locks.withdraw(request) }
    func status(of resource: Resource) async throws -> ResourceStatus { await self.locks.status(of: resource) }

    func survey(_ pattern: ResourcePattern, after cursor: SurveyPage.Cursor?) async throws -> SurveyPage {
        await self.locks.survey(pattern, after: cursor)
    }

    func subscribe(_ handler: @escaping @Sendable (StoreSignal) -> Void) -> SignalSubscription {
        self.locks.subscribe(handler)
    }

    func run() async throws { try await self.locks.run() }
}

@Suite("Stores without optional abilities, and lock options") struct SmallStoreTests {
    @Test("A small store locks, and refuses clearly what it cannot do")
    func refusals() async throws {
        try await withLockService(store: SmallStore()) { locks in
            try await locks.withLock("a", mode: .update) { lease in
                let upgrade = await #expect(throws: LockError.self) { try await lease.upgrade() }
                #expect(upgrade?.code == .unsupported)
                let revoke = await #expect(throws: LockError.self) { try await locks.revoke("a") }
                #expect(revoke?.code == .unsupported)
                let force = await #expect(throws: LockError.self) { try await locks.forceRelease("a") }
                #expect(force?.code == .unsupported)
                try lease.checkValid()
            }
            #expect(try await locks.holders(of: "a").isEmpty)
        }
    }

    @Test("Lock options reach the store, in every function that takes them")
    func options() async throws {
        let options = LockOptions(waitLimit: .zero, lease: .seconds(60), priority: 3, label: "nightly")
        try await withLockService(store: MemoryStore()) { locks in
            try await locks.withLock("a", options: options) { lease in
                #expect(lease.owner.label == "nightly")
                let holders = try await locks.holders(of: "a")
                #expect(holders.map(\.owner?.label) == ["nightly"])
            }
            let grant = try await locks.acquire("a", options: options).detach()
            #expect(grant.lease == .seconds(60))
            try await locks.resume(grant).release()
            // Another owner finds it taken: one asks once and gives up, the other does not wait at all.
            let held = try await locks.acquire("a", options: options)
            let late = await #expect(throws: LockError.self) { try await locks.acquire("a", options: options) }
            #expect(late?.code == .timeout)
            #expect(try await locks.tryAcquire("a", options: options) == nil)
            #expect(try await locks.tryWithLocks(["b", "a"], options: options) { _ in 1 } == nil)
            await held.release()
            let several = try await locks.acquireAll(["b", "a"], options: options)
            #expect(several.owner.label == "nightly")
            await several.release()
            let semaphore = try DistributedSemaphore("s", permits: 1, on: locks)
            try await semaphore.withPermit(options: options) { permit in
                #expect(permit.owner.label == "nightly")
                let second = try await semaphore.tryAcquire(options: options)
                #expect(second == nil)
            }
        }
    }
}
