// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastTestSupport
import Synchronization
import Testing

/// A store whose first release waits until the test lets it pass.
private final class SlowReleaseStore: LockStore {
    let locks = MemoryStore()
    let gate = Wakeup()
    private let isFirst = Atomic(true)

    var capabilities: StoreCapabilities { self.locks.capabilities }

    func release(_ grant: GrantKey) async throws -> ReleaseReply {
        if self.isFirst.exchange(false, ordering: .relaxed) { _ = await self.gate.waitUncancelled() }
        return await self.locks.release(grant)
    }

    func acquire(_ request: LockRequest) async throws -> AcquireReply { try await self.locks.acquire(request) }
    func renew(_ renewals: [Renewal]) async throws -> [RenewReply] { await self.locks.renew(renewals) }
    func withdraw(_ request: GrantKey) async throws -> WithdrawReply { await self.locks.withdraw(request) }
    func status(of resource: Resource) async throws -> ResourceStatus { await self.locks.status(of: resource) }

    func survey(_ pattern: ResourcePattern, after cursor: SurveyPage.Cursor?) async throws -> SurveyPage {
        await self.locks.survey(pattern, after: cursor)
    }

    func subscribe(_ handler: @escaping @Sendable (StoreSignal) -> Void) -> SignalSubscription {
        self.locks.subscribe(handler)
    }

    func run() async throws { try await self.locks.run() }

    /// Lets the release pass once other tasks have had the time to go wrong.
    func passSoon() async {
        for _ in 0..<1000 { await Task.yield() }
        self.gate.wake(.finished)
    }
}

@Suite("Releases that are not waited for", .timeLimit(.minutes(15)))
struct BackgroundReleaseTests {
    private let store = SlowReleaseStore()

    private func takeAndLeave(_ locks: LockService) async throws {
        // On a busy machine, the yields of `passSoon` can outlast the usual lease.
        var options = LockOptions(lease: .seconds(3600))
        options.awaitsRelease = false
        #expect(try await locks.tryWithLock("a", options: options) { _ in 7 } == 7)
        #expect(try await locks.holders(of: "a").count == 1)
    }

    enum NextRequest: CaseIterable {
        case queueing, trying, withoutWaiting
    }

    @available(macOS 26.0, *)
    @Test(arguments: NextRequest.allCases)
    func `the call returns before the reply, and the next request gets the lock`(_ next: NextRequest) async throws {
        try await withLockService(store: self.store) { locks in
            try await self.takeAndLeave(locks)
            async let passed: Void = self.store.passSoon()
            let lease: Lease? =
                switch next {
                case .queueing: try await locks.acquire("a")
                case .trying: try await locks.tryAcquire("a")
                case .withoutWaiting: try await locks.acquire("a", waitingAtMost: .zero)
                }
            #expect(await lease?.release() == .released)
            await passed
        }
    }

    @available(macOS 26.0, *)
    @Test func `the service completes the release before it ends`() async throws {
        let log = EventLog()
        try await withThrowingTaskGroup(of: Void.self) { group in
            let locks = try LockService(store: self.store, observer: log)
            group.addTask {
                try await locks.run()
                #expect(log.count("released released") == 1)
            }
            try await self.takeAndLeave(locks)
            group.cancelAll()
            await self.store.passSoon()
            try await group.waitForAll()
        }
        #expect(await self.store.locks.status(of: "a").isFree)
    }
}
