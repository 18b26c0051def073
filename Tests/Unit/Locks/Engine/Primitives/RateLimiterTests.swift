// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Rate limiters", .timeLimit(.minutes(15)))
struct RateLimiterTests {
    /// One permit a second, three at once.
    private static func limit() throws -> RateLimit { try RateLimit(60, per: .seconds(60), burst: 2) }

    @Test("Without waiting, the burst is allowed, then one permit for each interval, for all processes together")
    func tryAcquire() throws {
        try Bench.run { bench in
            let other = try bench.distantNeighbour()
            let limiters = try [bench, other].map { try RateLimiter("sms", limit: Self.limit(), on: $0.locks) }
            for (index, remaining) in [2, 1, 0].enumerated() {
                let decision = try await limiters[index % 2].tryAcquire()
                #expect(decision.isAllowed)
                #expect(decision.remaining == remaining)
            }
            for limiter in limiters {
                let decision = try await limiter.tryAcquire()
                #expect(!decision.isAllowed)
                #expect(decision.retryAfter == .seconds(1))
            }
            try await bench.sleep(.seconds(2))
            #expect(try await limiters[1].tryAcquire(2).isAllowed)
            #expect(try await !limiters[0].tryAcquire().isAllowed)
        }
    }

    @Test("Each key has permits of its own")
    func keys() throws {
        try Bench.run { bench in
            let limiter = try RateLimiter("api", limit: RateLimit(1, per: .seconds(60), burst: 0), on: bench.locks)
            for key in ["a", "b", "{c}\n", String(repeating: "d", count: 1000), nil] {
                #expect(try await limiter.tryAcquire(for: key).isAllowed)
                #expect(try await !limiter.tryAcquire(for: key).isAllowed)
            }
            let same = try RateLimiter("api/a", limit: limiter.limit, on: bench.locks)
            #expect(try await !same.tryAcquire().isAllowed)
        }
    }

    @Test("Tasks of one process get their permits in order of arrival, and exactly at the rate")
    func order() throws {
        try Bench.run { bench in
            let limiter = try RateLimiter("sms", limit: Self.limit(), on: bench.locks)
            let served = Collector<(Int, Duration)>()
            let start = bench.clock.now
            try await withThrowingTaskGroup(of: Void.self) { group in
                for number in 0..<20 {
                    group.addTask {
                        try await limiter.acquire()
                        served.append((number, start.duration(to: bench.clock.now)))
                    }
                    try await bench.sleep(.milliseconds(1))
                }
                try await group.waitForAll()
            }
            #expect(served.values.map(\.0) == Array(0..<20))
            for (number, time) in served.values {
                let due = Duration.seconds(max(0, number - 2))
                #expect((due...due + .milliseconds(20)).contains(time))
            }
            // At most a refusal for each task that waits.
            #expect(bench.store.count("takePermits") <= 40)
        }
    }

    @Test("Processes that wait get about the same number of permits, and together the whole rate")
    func fairness() throws {
        try Bench.run { bench in
            let served = Collector<Int>()
            try await withThrowingTaskGroup(of: Void.self) { group in
                for process in 0..<4 {
                    let locks = try bench.distantNeighbour().locks
                    let limiter = try RateLimiter("sms", limit: Self.limit(), on: locks)
                    for _ in 0..<3 {
                        group.addTask {
                            while true {
                                try await limiter.acquire()
                                served.append(process)
                            }
                        }
                    }
                }
                try await bench.sleep(.seconds(400))
                group.cancelAll()
            }
            let found = (0..<4).map { process in served.values.count { $0 == process } }
            #expect((400...403).contains(found.reduce(0, +)), "\(found)")
            #expect(found.allSatisfy { (80...120).contains($0) }, "\(found)")
        }
    }

    @Test("A wait that is too short fails at once, and costs no permit")
    func timeouts() throws {
        try Bench.run { bench in
            let limiter = try RateLimiter("sms", limit: Self.limit(), on: bench.locks)
            try await limiter.acquire(3, waitingAtMost: .zero)
            let start = bench.clock.now
            #expect(await lockErrorCode { try await limiter.acquire(waitingAtMost: .milliseconds(900)) } == .timeout)
            #expect(await lockErrorCode { try await limiter.acquire(3, waitingAtMost: .seconds(2)) } == .timeout)
            #expect(start == bench.clock.now)
            try await limiter.acquire(waitingAtMost: .seconds(1))
            #expect(start.duration(to: bench.clock.now) == .seconds(1))
            // Behind another task, which waits for three seconds, the wait ends at its limit.
            let first = bench.start { try await limiter.acquire(3) }
            try await bench.sleep(.milliseconds(1))
            #expect(await lockErrorCode { try await limiter.acquire(waitingAtMost: .seconds(1)) } == .timeout)
            #expect(start.duration(to: bench.clock.now) == .milliseconds(2001))
            _ = try await first.value
            #expect(await lockErrorCode { try await limiter.acquire(waitingAtMost: .seconds(-1)) } == .invalidArgument)
        }
    }

    @Test("A cancelled task leaves the line at once and takes no permit")
    func cancellation() throws {
        try Bench.run { bench in
            let limiter = try RateLimiter("sms", limit: Self.limit(), on: bench.locks)
            try await limiter.acquire(3)
            let start = bench.clock.now
            var tasks: [Task<RateLimitDecision, any Error>] = []
            for _ in 0..<4 {
                tasks.append(bench.start { try await limiter.acquire() })
                try await bench.sleep(.milliseconds(1))
            }
            // The first one sleeps, the third one waits in the line.
            for index in [0, 2] {
                tasks[index].cancel()
                await #expect(throws: CancellationError.self) { try await tasks[index].value }
            }
            #expect(start.duration(to: bench.clock.now) == .milliseconds(4))
            _ = try await tasks[1].value
            #expect(start.duration(to: bench.clock.now) < .milliseconds(1050))
            _ = try await tasks[3].value
            #expect(start.duration(to: bench.clock.now) < .milliseconds(2050))
            #expect(try await limiter.tryAcquire(0).remaining == 0)
        }
    }

    @Test("By default an outage is an error, which a task that waits lives through for a while")
    func outage() throws {
        try Bench.run { bench in
            let limiter = try RateLimiter("sms", limit: Self.limit(), on: bench.locks)
            bench.store.cutOff()
            #expect(await lockErrorCode { _ = try await limiter.tryAcquire() } == .storeUnavailable)
            let waiter = bench.start { try await limiter.acquire() }
            try await bench.sleep(.seconds(4))
            bench.store.join()
            #expect(try await waiter.value.isAllowed)
            bench.store.cutOff()
            let start = bench.clock.now
            #expect(await lockErrorCode { try await limiter.acquire() } == .storeUnavailable)
            #expect((.seconds(4.5)...Duration.seconds(5)).contains(start.duration(to: bench.clock.now)))
            #expect(
                await lockErrorCode { try await limiter.acquire(waitingAtMost: .seconds(1)) } == .storeUnavailable
            )
            #expect((.seconds(5.5)...Duration.seconds(6)).contains(start.duration(to: bench.clock.now)))
        }
    }

    @Test("A limiter that allows all during an outage waits for the store once a second, and then for a short time")
    func allowing() throws {
        try Bench.run { bench in
            let limiter = try RateLimiter(
                "sms",
                limit: Self.limit(),
                on: bench.locks,
                duringOutages: .allow,
                storeTimeout: .milliseconds(200)
            )
            // The service starts meanwhile; before, the timeout of the store applies.
            try await bench.sleep(.milliseconds(1))
            #expect(try await limiter.tryAcquire(3).isAllowed)
            #expect(try await !limiter.tryAcquire().isAllowed)
            // The store hangs, and does not even refuse. It has not just answered.
            try await bench.sleep(.milliseconds(100))
            bench.store.script.withLock { script in
                script.beforePermits = { try await bench.clock.sleep(for: .seconds(30)) }
            }
            let start = bench.clock.now
            for _ in 0..<100 { #expect(try await limiter.tryAcquire().isAllowed) }
            #expect(start.duration(to: bench.clock.now) == .milliseconds(200))
            #expect(bench.store.count("takePermits") == 3)
            try await bench.sleep(.milliseconds(1001))
            for _ in 0..<100 { #expect(try await limiter.tryAcquire().isAllowed) }
            #expect(start.duration(to: bench.clock.now) == .milliseconds(1401))
            #expect(bench.store.count("takePermits") == 4)
            bench.store.script.withLock { $0.beforePermits = nil }
            try await bench.sleep(.milliseconds(1001))
            #expect(try await limiter.tryAcquire(3).isAllowed == false)
        }
    }

    @Test("A process that counts for itself during an outage has its share of the rate and the burst")
    func localLimit() throws {
        try Bench.run { bench in
            let limiter = try RateLimiter(
                "sms",
                limit: RateLimit(4, per: .seconds(4), burst: 7),
                on: bench.locks,
                duringOutages: .limitLocally(processes: 4)
            )
            bench.store.cutOff()
            #expect(try await !limiter.tryAcquire(3).isAllowed)
            #expect(try await limiter.tryAcquire(2).isAllowed)
            let refusal = try await limiter.tryAcquire()
            #expect(!refusal.isAllowed)
            #expect(refusal.retryAfter == .seconds(4))
            let start = bench.clock.now
            for _ in 0..<10 { try await limiter.acquire() }
            #expect((.seconds(40)...Duration.seconds(41)).contains(start.duration(to: bench.clock.now)))
            bench.store.join()
            // More than the share is possible only with the store.
            try await limiter.acquire(8)
            #expect(start.duration(to: bench.clock.now) < .seconds(43))
        }
    }

    @Test("Errors other than an outage are thrown whatever the policy is")
    func otherErrors() throws {
        try Bench.run { bench in
            bench.store.script.withLock { script in
                script.beforePermits = { throw LockError(.storeRefused, "no permission") }
            }
            for policy in [RateLimiter.OutagePolicy.fail, .allow, .limitLocally(processes: 2)] {
                let limiter = try RateLimiter("sms", limit: Self.limit(), on: bench.locks, duringOutages: policy)
                #expect(await lockErrorCode { _ = try await limiter.tryAcquire() } == .storeRefused)
                #expect(await lockErrorCode { try await limiter.acquire() } == .storeRefused)
            }
        }
    }

    @Test("Numbers out of range, and stores without the ability, are refused before anything is sent")
    func refusals() throws {
        try Bench.run { bench in
            let limit = try Self.limit()
            for timeout in [Duration.zero, .seconds(-1), .seconds(3601)] {
                #expect(throws: LockError.self) {
                    try RateLimiter("sms", limit: limit, on: bench.locks, storeTimeout: timeout)
                }
            }
            for processes in [.min, 0, 10_001, .max] {
                #expect(throws: LockError.self) {
                    try RateLimiter(
                        "sms",
                        limit: limit,
                        on: bench.locks,
                        duringOutages: .limitLocally(processes: processes)
                    )
                }
            }
            let limiter = try RateLimiter("sms", limit: limit, on: bench.locks)
            for permits in [-1, 4] {
                #expect(await lockErrorCode { _ = try await limiter.tryAcquire(permits) } == .invalidArgument)
                #expect(await lockErrorCode { try await limiter.acquire(permits) } == .invalidArgument)
            }
            #expect(bench.store.count("takePermits") == 0)
            let server = SimulatedServer(clock: bench.clock)
            let plain = server.connect(deadline: .seconds(1))
            let faulty = FaultyStore(plain, plan: .none, seed: 1, clock: bench.clock)
            for (store, observer) in [(plain, nil), (plain, CallLog()), (faulty, nil)] as [(any LockStore, CallLog?)] {
                let locks = try LockService(store: store, observer: observer, clock: bench.clock)
                let error = #expect(throws: LockError.self) { try RateLimiter("sms", limit: limit, on: locks) }
                #expect(error?.code == .unsupported)
            }
        }
    }

    @Test("An observer of store calls sees those for permits, and a service that does not run can limit too")
    func observed() throws {
        try Bench.idle { bench in
            let log = CallLog()
            let locks = try LockService(store: bench.store, observer: log, clock: bench.clock)
            let limiter = try RateLimiter("sms", limit: Self.limit(), on: locks)
            try await limiter.acquire()
            bench.store.cutOff()
            #expect(await lockErrorCode { _ = try await limiter.tryAcquire() } == .storeUnavailable)
            #expect(log.calls.map(\.operation) == [.takePermits, .takePermits])
            #expect(log.calls.map(\.resource) == ["sms/3x1000000000ns", "sms/3x1000000000ns"])
            #expect(log.calls.map { $0.error == nil } == [true, false])
        }
    }
}

/// Collects the calls of a store.
private final class CallLog: StoreCallObserver {
    private let entries = Mutex<[StoreCall]>([])
    var calls: [StoreCall] { self.entries.withLock { $0 } }
    func observe(_ event: LockEvent) {}
    func observe(_ call: StoreCall) { self.entries.withLock { $0.append(call) } }

    @Test(arguments: [nil, "customer-7", String(repeating: "k", count: 600)])
    func `a limit for each second and one for each day both hold`(key: String?) throws {
        try Bench.run { bench in
            let daily = try bench.locks.rateLimiter("sms", 3, per: .seconds(86_400))
            let quick = try bench.locks.rateLimiter("sms", 10, per: .seconds(1))
            let start = bench.clock.now
            var sent = 0
            for _ in 0..<30 {
                try await quick.acquire(for: key)
                if try await daily.tryAcquire(for: key).isAllowed { sent += 1 }
            }
            #expect(sent == 3)
            #expect((.seconds(2) ..< .seconds(3)).contains(start.duration(to: bench.clock.now)))
        }
    }

    @Test func `a raised limit applies at once, and an equal one shares the permits`() throws {
        try Bench.run { bench in
            let day = Duration.seconds(86_400)
            #expect(try await bench.locks.rateLimiter("sms", 3, per: day).tryAcquire(3).isAllowed)
            let equal = try RateLimiter("sms", limit: RateLimit(6, per: day * 2, burst: 2), on: bench.locks)
            #expect(try await !equal.tryAcquire().isAllowed)
            #expect(try await bench.locks.rateLimiter("sms", 10, per: day).tryAcquire(7).isAllowed)
        }
    }
}
