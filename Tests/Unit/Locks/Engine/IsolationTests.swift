// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Scoped calls with a plain closure", .timeLimit(.minutes(15)))
struct IsolationTests {
    /// A type that is not `Sendable`.
    final class Counter {
        var count = 0
    }

    struct Failure: Error {}

    enum Way: CaseIterable {
        case withLock, tryWithLock, withLocks, tryWithLocks, permit, tryPermit, once

        /// Runs work under the lock `name`.
        @discardableResult
        func hold<Result>(
            _ name: Resource = "a",
            on locks: LockService,
            options: LockOptions = LockOptions(),
            _ work: (Lease) async throws -> Result
        ) async throws -> Result? {
            let semaphore = try DistributedSemaphore(name, permits: 1, on: locks)
            let names = [name, Resource("\(name.name)/other")]
            return switch self {
            case .withLock: try await locks.withLock(name, options: options, work)
            case .tryWithLock: try await locks.tryWithLock(name, options: options, work)
            case .withLocks: try await locks.withLocks(names, options: options) { try await work($0.leases[0]) }
            case .tryWithLocks: try await locks.tryWithLocks(names, options: options) { try await work($0.leases[0]) }
            case .permit: try await semaphore.withPermit(options: options, work)
            case .tryPermit: try await semaphore.tryWithPermit(options: options, work)
            case .once: try await locks.once(name, keptFor: .seconds(60), options: options, work)
            }
        }
    }

    actor Account {
        private let counter = Counter()
        private var visits = 0

        var counts: [Int] { [self.counter.count, self.visits] }

        func visit(_ name: Resource, on locks: LockService, way: Way) async throws {
            // A closure that does not capture `self` has no isolation of its own, but can still reach the actor's state.
            let (actor, counter): (any Actor, Counter) = (self, self.counter)
            let returned = try await way.hold(name, on: locks) { _ in
                actor.assertIsolated()
                counter.count += 1
                await Task.yield()
                actor.assertIsolated()
                counter.count += 1
                return counter
            }
            actor.assertIsolated()
            #expect(returned === counter)
            try await locks.withLock("visits", mode: .shared) { _ in
                self.assertIsolated()
                self.visits += 1
            }
        }
    }

    /// An actor whose steps run only when the test lets them.
    actor BusyActor {
        final class Queue: SerialExecutor {
            let (jobs, continuation) = AsyncStream<UnownedJob>.makeStream()

            func enqueue(_ job: consuming ExecutorJob) { self.continuation.yield(UnownedJob(job)) }
        }

        nonisolated let queue = Queue()
        nonisolated var unownedExecutor: UnownedSerialExecutor { self.queue.asUnownedSerialExecutor() }

        /// Returns whether work under a lock has begun, and the error of the call.
        func work(on locks: LockService, way: Way) async -> (hasBegun: Bool, code: LockError.Code?) {
            var hasBegun = false
            do { try await way.hold(on: locks) { _ in hasBegun = true } } catch {
                return (hasBegun, (error as? LockError)?.code)
            }
            return (hasBegun, nil)
        }
    }

    @TaskLocal static var request = 0

    @Test(arguments: Way.allCases)
    func `work runs on the calling actor, also beside other calls of it`(way: Way) async throws {
        let account = Account()
        try await withLockService(store: MemoryStore()) { locks in
            try await withThrowingTaskGroup(of: Void.self) { group in
                for number in 0..<200 {
                    group.addTask { try await account.visit("a/\(number)", on: locks, way: way) }
                }
                try await group.waitForAll()
            }
        }
        #expect(await account.counts == [400, 200])
    }

    @Test(arguments: Way.allCases)
    func `work runs on the main actor`(way: Way) async throws {
        @MainActor @Sendable func count(on locks: LockService) async throws -> Int {
            var total = 0
            try await way.hold(on: locks) { _ in
                MainActor.assertIsolated()
                await Task.yield()
                MainActor.assertIsolated()
                total += 1
            }
            return total
        }
        #expect(try await withLockService(store: MemoryStore()) { try await count(on: $0) } == 1)
    }

    @Test(arguments: Way.allCases)
    func `work changes local variables, sees task-local values and may return nil`(way: Way) throws {
        try Bench.run { bench in
            try await Self.$request.withValue(7) {
                var total = 0
                let result = try await way.hold(on: bench.locks) { _ -> Int? in
                    total += Self.request
                    return nil
                }
                #expect(total == 7 && result == .some(nil))
            }
            #expect(try await bench.isFree("a"))
        }
    }

    @Test(arguments: Way.allCases)
    func `work is cancelled before the lock passes on, and its caller can try again`(way: Way) throws {
        try Bench.run { bench in
            let code = await lockErrorCode {
                try await way.hold(on: bench.locks) { lease in
                    bench.store.script.withLock { $0.beforeRenew = { _ in throw LockError(.storeUnavailable, "down") } }
                    try? await bench.sleep(.seconds(100))
                    #expect(Task.isCancelled && bench.clock.now < lease.validUntil)
                    let isFree = try await bench.isFree("a")
                    #expect(!isFree)
                }
            }
            #expect(code == .lost && !Task.isCancelled)
            bench.store.script.withLock { $0.beforeRenew = nil }
            let isCancelled = try await way.hold(on: bench.locks) { _ in Task.isCancelled }
            #expect(isCancelled == false)
        }
    }

    @Test(arguments: Way.allCases, [true, false])
    func `work that has waited for its actor begins only if the lock is still held`(way: Way, isLost: Bool) throws {
        try Bench.run { bench in
            let actor = BusyActor()
            let caller = bench.start {
                defer { actor.queue.continuation.finish() }
                return await actor.work(on: bench.locks, way: way)
            }
            let locks = [.withLocks, .tryWithLocks].contains(way) ? 2 : 1
            var hasWaited = false
            for await job in actor.queue.jobs {
                if !hasWaited, bench.events.count("acquired") == locks {
                    hasWaited = true
                    if isLost { _ = try await bench.locks.forceRelease("a") }
                    try await bench.sleep(.seconds(100))
                }
                job.runSynchronously(on: actor.unownedExecutor)
            }
            let (hasBegun, code) = try await caller.value
            #expect(hasWaited && hasBegun == !isLost && code == (isLost ? .lost : nil))
        }
    }

    @Test(arguments: Way.allCases)
    func `the error of the work wins over a loss`(way: Way) throws {
        try Bench.run { bench in
            await #expect(throws: Failure.self) {
                try await way.hold(on: bench.locks) { _ -> Void in
                    _ = try await bench.locks.forceRelease("a")
                    try? await bench.sleep(.seconds(100))
                    throw Failure()
                }
            }
            let isFree = try await bench.isAllFree()
            #expect(isFree)
        }
    }

    @Test(arguments: Way.allCases)
    func `the cancellation of the caller reaches the work and is no loss`(way: Way) throws {
        try Bench.run { bench in
            let caller = bench.start {
                try await way.hold(on: bench.locks) { _ in try await bench.sleep(.seconds(99)) }
            }
            try await bench.sleep(.seconds(1))
            caller.cancel()
            await #expect(throws: CancellationError.self) { try await caller.value }
            #expect(try await bench.isAllFree())
        }
    }

    @Test(arguments: Way.allCases)
    func `the limit on a hold applies`(way: Way) throws {
        try Bench.run { bench in
            let error = await #expect(throws: LockError.self) {
                try await way.hold(on: bench.locks, options: LockOptions(atMost: .seconds(60))) { _ in
                    try await bench.sleep(.seconds(500))
                }
            }
            #expect(error?.exceededHoldLimit == .seconds(60))
        }
    }

    @Test(arguments: [Way.tryWithLock, .tryWithLocks, .tryPermit])
    func `a try does not run its work while the lock is held`(way: Way) throws {
        try Bench.run { bench in
            let held = try await bench.locks.acquire("a")
            #expect(try await way.hold(on: bench.locks) { _ in 1 } == nil)
            await held.release()
        }
    }

    @Test func `once shares its records with once`() throws {
        try Bench.run { bench in
            let first = try await bench.locks.once("a", keptFor: .seconds(60)) { _ in 1 }
            #expect(first == 1)
            #expect(try await bench.locks.once("a", keptFor: .seconds(60)) { _ in 2 } == nil)
            #expect(try await bench.locks.once("a", keptFor: .seconds(60)) { _ in 3 } == nil)
        }
    }

    @Test func `the labels reach the store`() throws {
        try Bench.run { bench in
            let (locks, term) = (bench.locks, Duration.seconds(7))
            let semaphore = try DistributedSemaphore("a", permits: 2, on: locks)
            let leases = [
                try await locks.withLock("a", mode: .shared, lease: term, label: "x") { $0 },
                try await locks.tryWithLock("a", mode: .shared, lease: term, label: "x") { $0 },
                try await locks.withLocks(["a"], mode: .shared, lease: term, label: "x") { $0.leases[0] },
                try await locks.tryWithLocks(["a"], mode: .shared, lease: term, label: "x") { $0.leases[0] },
                try await semaphore.withPermit(lease: term, label: "x") { $0 },
                try await semaphore.tryWithPermit(lease: term, label: "x") { $0 },
            ]
            #expect(leases.map { $0?.mode } == [.shared, .shared, .shared, .shared, .permit(of: 2), .permit(of: 2)])
            #expect(leases.allSatisfy { $0?.grant.lease == term && $0?.owner.label == "x" })
            let held = try await locks.acquire("a")
            #expect(await lockErrorCode { try await locks.withLock("a", waitingAtMost: term) { _ in } } == .timeout)
            #expect(await lockErrorCode { try await locks.withLocks(["a"], waitingAtMost: term) { _ in } } == .timeout)
            #expect(await lockErrorCode { try await semaphore.withPermit(waitingAtMost: term) { _ in } } == .timeout)
            await held.release()
        }
    }

    @Test func `a deadlock is found`() throws {
        try Bench.run { bench in
            let callers = [["a", "b"], ["b", "a"]].map { (names: [Resource]) in
                bench.start {
                    await lockErrorCode {
                        try await bench.locks.withLock(names[0]) { _ in
                            try await bench.sleep(.milliseconds(20))
                            try await bench.locks.withLock(names[1]) { _ in }
                        }
                    }
                }
            }
            let codes = [try await callers[0].value, try await callers[1].value]
            #expect(codes.compactMap(\.self) == [.deadlock])
        }
    }

    @Test func `the result of work that lost its lock is gone when the call throws`() throws {
        try Bench.run { bench in
            weak var result: Counter?
            let code = await lockErrorCode {
                _ = try await bench.locks.withLock("a") { _ in
                    _ = try await bench.locks.forceRelease("a")
                    try? await bench.sleep(.seconds(100))
                    let counter = Counter()
                    result = counter
                    return counter
                }
            }
            #expect(code == .lost && result == nil)
        }
    }

    @Test func `an argument replaces the value in the options, and the others stay`() throws {
        try Bench.run { bench in
            let options = LockOptions(lease: .seconds(7), label: "options", atMost: .seconds(60))
            let error = await #expect(throws: LockError.self) {
                try await bench.locks.withLock("a", label: "argument", options: options) { _ in
                    let holder = try #require(try await bench.locks.holders(of: "a").first)
                    #expect(holder.owner?.label == "argument" && holder.remaining == .seconds(7))
                    try await bench.sleep(.seconds(61))
                }
            }
            #expect(error?.exceededHoldLimit != nil)
        }
    }
}
