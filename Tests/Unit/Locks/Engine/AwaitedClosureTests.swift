// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("No call of the locks returns while its closure runs")
struct AwaitedClosureTests {
    enum Call: CaseIterable {
        case withLock, tryWithLock, withLocks, tryWithLocks
        case withPermit, tryWithPermit, withinLease, withinLeases, once, runScheduled
        case withLeadership, campaign, withMembership, withBarrier, withCountDown
    }

    enum Ending: CaseIterable { case cancellation, timeLimit, revocation, forcedRelease, outage, shutdown }

    private static func make(
        _ call: Call,
        on locks: LockService,
        atMost limit: Duration?,
        running closure: ClosureContract
    ) async throws {
        let options = LockOptions(atMost: limit)
        let semaphore = try DistributedSemaphore("a", permits: 1, on: locks)
        let election = try LeaderElection("a", on: locks)
        let work: @Sendable (Any) async -> Void = { _ in await closure.sleep() }
        switch call {
        case .withLock: try await locks.withLock("a", options: options) { await work($0) }
        case .tryWithLock: try await locks.tryWithLock("a", options: options) { await work($0) }
        case .withLocks: try await locks.withLocks(["a", "b"], options: options) { await work($0) }
        case .tryWithLocks: try await locks.tryWithLocks(["a", "b"], options: options) { await work($0) }
        case .withPermit: try await semaphore.withPermit(options: options) { await work($0) }
        case .tryWithPermit: try await semaphore.tryWithPermit(options: options) { await work($0) }
        case .withinLease: try await locks.withLock("a", options: options) { await $0.within { await work(()) } }
        case .withinLeases:
            try await locks.withLocks(["a", "b"], options: options) { await $0.within { await work(()) } }
        case .once: try await locks.once("a", keptFor: .seconds(60), options: options) { await work($0) }
        case .runScheduled:
            let options = ScheduleOptions(atMost: limit, retries: 1)
            try await locks.runScheduled("a", every: .interval(.seconds(60)), options: options) { await work($0) }
        case .withLeadership: try await election.withLeadership { await work($0) }
        case .campaign: try await election.campaign { await work($0) }
        case .withMembership: try await GroupMembership("a", on: locks).withMembership { await work($0) }
        case .withBarrier: try await Barrier("a", parties: 1, on: locks).withBarrier { await work($0) }
        case .withCountDown: try await CountDownLatch("a", count: 1, on: locks).withCountDown { await work(()) }
        }
    }

    private func bringAbout(_ ending: Ending, on bench: Bench) async throws {
        let held = await bench.store.base.survey("*", after: nil).resources.map(\.resource)
        switch ending {
        case .cancellation, .timeLimit: break
        case .revocation: for resource in held { _ = try await bench.store.revoke(resource) }
        case .forcedRelease: for resource in held { _ = try await bench.store.forceRelease(resource) }
        case .outage: bench.store.cutOff()
        case .shutdown: bench.locks.stop()
        }
        try await bench.clock.sleep(for: .seconds(120))
        if ending == .outage { bench.store.join() }
    }

    @Test(arguments: Call.allCases, Ending.allCases)
    func `a call waits for a closure that ignores its end`(call: Call, ending: Ending) throws {
        try Bench.idle { bench in
            try await withThrowingDiscardingTaskGroup { group in
                group.addTask { try await bench.locks.run() }
                defer { group.cancelAll() }
                try await ClosureContract.check(cancelling: ending == .cancellation, isEndless: true) { closure in
                    let limit: Duration? = ending == .timeLimit ? .seconds(5) : nil
                    try await Self.make(call, on: bench.locks, atMost: limit, running: closure)
                } end: {
                    try await self.bringAbout(ending, on: bench)
                }
            }
        }
    }
}
