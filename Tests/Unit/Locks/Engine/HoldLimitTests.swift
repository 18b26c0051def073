// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("The limit on a hold", .timeLimit(.minutes(15)))
struct HoldLimitTests {
    private static let minute = LockOptions(atMost: .seconds(60))

    enum Way: CaseIterable {
        case withLock, tryWithLock, withLocks, tryWithLocks, permit, reentry, outerLimit

        func hold(on locks: LockService, _ work: @escaping @Sendable () async throws -> Void) async throws {
            let options = HoldLimitTests.minute
            switch self {
            case .withLock: try await locks.withLock("a", options: options) { _ in try await work() }
            case .tryWithLock: try await locks.tryWithLock("a", options: options) { _ in try await work() }
            case .withLocks: try await locks.withLocks(["a", "b"], options: options) { _ in try await work() }
            case .tryWithLocks: try await locks.tryWithLocks(["a", "b"], options: options) { _ in try await work() }
            case .permit:
                try await locks.withLock("a", mode: .permit(of: 1), options: options) { _ in try await work() }
            case .reentry: try await locks.withLock("a") { _ in try await Way.withLock.hold(on: locks, work) }
            case .outerLimit:
                try await Way.withLock.hold(on: locks) {
                    try await locks.withLock("a", options: LockOptions(atMost: .seconds(200))) { _ in try await work() }
                }
            }
        }
    }

    @Test(arguments: Way.allCases, [false, true])
    func `hung work is cancelled at the limit, and its lock passes on a margin later`(way: Way, isLocal: Bool) throws {
        try Bench.run { bench in
            let other = try bench.neighbour()
            try await other.whileRunning {
                let start = bench.clock.now
                let next = bench.start {
                    try await bench.sleep(.seconds(1))
                    let lease = try await (isLocal ? bench : other).locks.acquire("a")
                    let waited = start.duration(to: bench.clock.now)
                    try await bench.sleep(.seconds(300))
                    try lease.checkValid()
                    #expect(await lease.release() == .released)
                    return waited
                }
                let error = await #expect(throws: LockError.self) {
                    try await way.hold(on: bench.locks) {
                        try? await bench.sleep(.seconds(500))
                        #expect((.seconds(60) ... .seconds(60.1)).contains(start.duration(to: bench.clock.now)))
                        try await bench.start { try await bench.sleep(.seconds(200)) }.value
                    }
                }
                #expect(error?.code == .lost && error?.exceededHoldLimit == .seconds(60))
                let waited = try await next.value
                #expect((.seconds(63) ... .seconds(64)).contains(waited))
                #expect(try await bench.isAllFree())
            }
        }
    }

    @Test func `a lease with a limit promises no more than the limit, and cannot be detached`() throws {
        try Bench.run { bench in
            let start = bench.clock.now
            let lease = try await bench.locks.acquire(
                "a",
                options: LockOptions(lease: .seconds(3600), atMost: .seconds(5))
            )
            #expect(lease.grant.lease == .seconds(10))
            #expect(start.duration(to: lease.validUntil) == .seconds(6))
            #expect(await lockErrorCode { _ = try await lease.detach() } == .invalidArgument)
            try await bench.sleep(.seconds(7))
            #expect(#expect(throws: LockError.self) { try lease.checkValid() }?.exceededHoldLimit == .seconds(5))
            #expect(try await bench.isFree("a"))
            #expect(await lease.release() == .alreadyLost)
        }
    }

    @Test func `a limit ends with its hold, and a wait for several locks does not count`() throws {
        try Bench.run { bench in
            try await bench.locks.withLock("a") { _ in
                try await Way.withLock.hold(on: bench.locks) { try await bench.sleep(.seconds(59)) }
                try await bench.sleep(.seconds(100))
            }
            let blocker = try await bench.locks.acquire("b")
            async let both: Void = Way.withLocks.hold(on: bench.locks) { try await bench.sleep(.seconds(59)) }
            try await bench.sleep(.seconds(100))
            await blocker.release()
            try await both
            #expect(bench.events.count("lost") == 0)
        }
    }

    @Test func `hung work that lost its lock for another reason lets its own process go on after the limit`() throws {
        try Bench.run { bench in
            let lease = try await bench.locks.acquire("a", options: Self.minute)
            _ = try await bench.locks.forceRelease("a")
            await (try await bench.locks.acquire("a", waitingAtMost: .seconds(64))).release()
            let error = #expect(throws: LockError.self) { try lease.checkValid() }
            #expect(error?.exceededHoldLimit == nil)
        }
    }

    @Test(arguments: [Duration.zero, .seconds(-1)])
    func `a limit that is not above zero is refused`(limit: Duration) throws {
        try Bench.run { bench in
            let options = LockOptions(atMost: limit)
            #expect(
                await lockErrorCode { _ = try await bench.locks.acquireAll(["a", "b"], options: options) }
                    == .invalidArgument
            )
            #expect(bench.store.count("acquire") == 0)
        }
    }
}
