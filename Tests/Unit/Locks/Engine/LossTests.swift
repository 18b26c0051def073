// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Work learns of each loss", .timeLimit(.minutes(15)))
struct LossTests {
    enum Form: CaseIterable {
        case withLock, tryWithLock, withLocks, tryWithLocks, withPermit, withLeadership, withBarrier

        func run(on locks: LockService, _ work: @escaping @Sendable () async throws -> Void) async throws {
            switch self {
            case .withLock: try await locks.withLock("a") { _ in try await work() }
            case .tryWithLock: try await locks.tryWithLock("a") { _ in try await work() }
            case .withLocks: try await locks.withLocks(["b", "a"]) { _ in try await work() }
            case .tryWithLocks: try await locks.tryWithLocks(["a", "b"]) { _ in try await work() }
            case .withPermit:
                try await DistributedSemaphore("a", permits: 2, on: locks).withPermit { _ in try await work() }
            case .withLeadership: try await LeaderElection("a", on: locks).withLeadership { _ in try await work() }
            case .withBarrier: try await Barrier("a", parties: 1, on: locks).withBarrier { _ in try await work() }
            }
        }
    }

    private struct OwnError: Error {}

    @Test(arguments: Form.allCases)
    func `a lock that is gone at its release is lost, and reported once`(form: Form) throws {
        try Bench.run { bench in
            let code = await lockErrorCode { try await form.run(on: bench.locks) { try await bench.loseSilently("a") } }
            #expect(code == .lost)
            #expect(bench.events.count("lost") == 1)
            let isFree = try await bench.isAllFree()
            #expect(isFree)
        }
    }

    @Test(arguments: Form.allCases)
    func `an unanswered release is no loss`(form: Form) throws {
        try Bench.run { bench in
            try await form.run(on: bench.locks) {
                // A party waits until its hold has gone, which the repeated release brings about.
                bench.store.script.withLock { $0.beforeRelease = { _ in throw LockError(.storeUnavailable, "silent") } }
            }
            #expect(bench.events.count("lost") == 0)
        }
    }

    @Test
    func `the error of the work wins over a loss at the release`() throws {
        try Bench.run { bench in
            await #expect(throws: OwnError.self) {
                try await bench.locks.withLock("a") { _ in
                    try await bench.loseSilently("a")
                    throw OwnError()
                }
            }
        }
    }

    @Test
    func `work that has released or detached its lock succeeds`() throws {
        try Bench.run { bench in
            let reply = try await bench.locks.withLock("a") { lease in
                try await bench.loseSilently("a")
                return await lease.release()
            }
            #expect(reply == .alreadyLost)
            try await bench.locks.withLock("a") { lease in
                _ = try await lease.detach()
                try await bench.loseSilently("a")
            }
        }
    }

    @Test
    func `a recorded once stays a success`() throws {
        try Bench.run { bench in
            let result = try await bench.locks.once("a", keptFor: .seconds(60)) { _ in
                try await bench.loseSilently("a")
                return 1
            }
            #expect(result == 1)
            #expect(try await bench.locks.once("a", keptFor: .seconds(60)) { _ in 2 } == nil)
        }
    }

    @Test
    func `a campaign goes on after a term that was gone at its end`() throws {
        try Bench.run { bench in
            let terms = Collector<Int>()
            let campaign = bench.start {
                try await LeaderElection("a", on: bench.locks).campaign { _ in
                    terms.append(1)
                    if terms.values.count == 1 { try await bench.loseSilently("a") } else { throw OwnError() }
                }
            }
            await #expect(throws: OwnError.self) { try await campaign.value }
        }
    }

    @Test(arguments: [1, 2])
    func `within cancels its work before the deadline, but not its caller`(count: Int) throws {
        try Bench.run { bench in
            let held = try await bench.locks.acquireAll(Array(["a", "b"].prefix(count)))
            bench.store.cutOff()
            let code = await lockErrorCode {
                if count == 1 {
                    try await held.leases[0].within { try await bench.sleep(.seconds(45)) }
                } else {
                    try await held.within { try await bench.sleep(.seconds(45)) }
                }
            }
            #expect(code == .lost)
            #expect(bench.clock.now < held.validUntil)
            #expect(!Task.isCancelled)
            await held.release()
        }
    }

    @Test
    func `within throws after a loss that its work has ignored, unless the work cannot throw`() throws {
        try Bench.run { bench in
            let lease = try await bench.locks.acquire("a")
            let code = await lockErrorCode { try await lease.within { _ = try await bench.store.forceRelease("a") } }
            #expect(code == .lost)
            #expect(await lease.within { Task.isCancelled })
            await lease.release()
        }
    }

    @Test(arguments: [true, false])
    func `work within a lease goes on after its release or detachment`(detaches: Bool) throws {
        try Bench.run { bench in
            let lease = try await bench.locks.acquire("a")
            var steps = 0
            try await lease.within {
                if detaches { _ = try await lease.detach() } else { await lease.release() }
                try await bench.sleep(.seconds(100))
                steps += 1
            }
            #expect(steps == 1)
        }
    }
}
