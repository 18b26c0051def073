// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Many waiters in one process", .timeLimit(.minutes(15)))
struct LocalQueueTests {
    /// What the tasks of a crowd hold while they wait.
    enum Nesting: CaseIterable {
        case oneJob
        case lockOfTheirOwn
    }

    @Test(arguments: Nesting.allCases, [20, 700])
    func `tasks under a lock cost the store what they cost outside of one`(nesting: Nesting, milliseconds: Int) throws {
        try Bench.run { bench in
            @Sendable func upload() async throws {
                try await bench.locks.withLock("uploads", mode: .permit(of: 8)) { _ in
                    try await bench.sleep(.milliseconds(milliseconds))
                }
            }
            try await crowd(of: 400) { number in
                if nesting == .lockOfTheirOwn { try await bench.locks.withLock("items/\(number)") { _ in } }
                try await upload()
            }
            let outside = bench.calls
            switch nesting {
            case .oneJob:
                try await bench.locks.withLock("job") { _ in try await crowd(of: 400) { _ in try await upload() } }
            case .lockOfTheirOwn:
                try await crowd(of: 400) { try await bench.locks.withLock("items/\($0)") { _ in try await upload() } }
            }
            #expect(bench.calls - outside <= outside * 3 / 2)
            #expect(bench.store.count("waits") <= 100)
        }
    }

    @Test func `a backlog of brief holds is worked off without waits in the store`() throws {
        try Bench.run { bench in
            bench.store.script.withLock { $0.beforeAcquire = { _ in try await bench.sleep(.milliseconds(1)) } }
            try await crowd(of: 500) { number in
                try await bench.locks.withLock("a") { _ in if number == 0 { try await bench.sleep(.seconds(1)) } }
            }
            #expect(bench.store.count("acquire") < 550)
        }
    }

    @Test func `holds that take no time keep their order before a later process`() throws {
        try Bench.run { bench in
            let other = try bench.neighbour()
            try await other.whileRunning {
                let order = Collector<Int>()
                let holder = try await bench.locks.acquire("a")
                bench.store.script.withLock { $0.beforeAcquire = { _ in try await bench.sleep(.milliseconds(1)) } }
                try await crowd(of: 8) { number in
                    try await bench.sleep(.seconds(number))
                    guard number < 7 else {
                        _ = await holder.release()
                        return
                    }
                    try await (number == 4 ? other : bench).locks.withLock("a") { _ in order.append(number) }
                }
                #expect(order.values == Array(0..<7))
            }
        }
    }

    @Test(arguments: [nil, Duration.seconds(2)], [false, true])
    func `all waiters learn of an outage in time`(limit: Duration?, isHeldHere: Bool) throws {
        try Bench.run { bench in
            let holder = isHeldHere ? try await bench.locks.acquire("a") : nil
            bench.store.script.withLock { script in
                script.beforeAcquire = { _ in
                    try await bench.sleep(.seconds(1))
                    throw LockError(.storeUnavailable, "no reply")
                }
            }
            try await crowd(of: 50) { number in
                try await bench.sleep(.milliseconds(100 * number))
                let start = bench.clock.now
                let code = await lockErrorCode { _ = try await bench.locks.acquire("a", waitingAtMost: limit) }
                let excess = bench.clock.now - start - (limit ?? .seconds(5))
                #expect(code == .storeUnavailable)
                #expect((.milliseconds(-500) ... .milliseconds(1200)).contains(excess))
            }
            await holder?.release()
        }
    }

    @Test func `a store that hangs is no busy lock`() throws {
        try Bench.run { bench in
            bench.store.script.withLock { $0.beforeAcquire = { _ in try await bench.sleep(.seconds(8)) } }
            try await crowd(of: 10) { _ in
                let code = await lockErrorCode { _ = try await bench.locks.acquire("a", waitingAtMost: .seconds(1)) }
                #expect(code == .storeUnavailable)
            }
        }
    }

    @Test func `a timeout behind other waiters names the holder`() throws {
        try Bench.run { bench in
            _ = try await bench.store.acquire(Make.request("a", label: "export"))
            try await crowd(of: 3) { number in
                try await bench.sleep(.milliseconds(number))
                let error = await #expect(throws: LockError.self) {
                    try await bench.locks.acquire("a", waitingAtMost: .seconds(3 - number))
                }
                #expect(error?.blockers.map(\.owner?.label) == ["export"])
            }
        }
    }

    @Test(arguments: [true, false])
    func `a busy lock is a timeout, also for requests that are sent just before their limit`(backdates: Bool) throws {
        try Bench.run { bench in
            _ = try await bench.store.acquire(Make.request("a", label: "export"))
            bench.store.script.withLock { script in
                script.backdates = backdates
                script.afterAcquire = { _ in try await bench.sleep(.milliseconds(400)) }
            }
            let distant = try bench.neighbour()
            try await distant.whileRunning {
                try await crowd(of: 200) { number in
                    try await bench.sleep(.milliseconds(50 * number))
                    let error = await #expect(throws: LockError.self) {
                        try await distant.locks.acquire("a", waitingAtMost: .seconds(3))
                    }
                    #expect(error?.code == .timeout)
                    #expect(error?.blockers.map(\.owner?.label) == ["export"])
                }
            }
        }
    }

    @Test(arguments: [true, false], [true, false])
    func `hundreds of readers go before a later writer of another process`(backdates: Bool, behindOwnWriter: Bool)
        throws
    {
        try Bench.run { bench in
            bench.store.script.withLock { $0.backdates = backdates }
            let web = try bench.neighbour()
            try await web.whileRunning {
                let order = Collector<LockMode>()
                let first = try await bench.locks.acquire("a")
                try await crowd(of: 303) { number in
                    try await bench.sleep(.milliseconds(number <= 300 ? 5 * number : 3000 + number))
                    switch number {
                    case 0: if behindOwnWriter { try await web.locks.withLock("a") { _ in } }
                    case 301: try await bench.locks.withLock("a") { order.append($0.mode) }
                    case 302: await first.release()
                    default: try await web.locks.withLock("a", mode: .shared) { order.append($0.mode) }
                    }
                }
                #expect(order.values.firstIndex(of: .exclusive) == 300)
            }
        }
    }

    @Test func `a request that is told to ask before it sleeps asks at once`() throws {
        try Bench.run { bench in
            let holder = Make.request("a")
            _ = try await bench.store.acquire(holder)
            bench.store.script.withLock { $0.afterAcquire = { _ in _ = await bench.store.base.release(holder.key) } }
            let start = bench.clock.now
            try await bench.locks.withLock("a", options: LockOptions(fairness: .barging)) { _ in }
            #expect(bench.clock.now - start < .milliseconds(100))
        }
    }

    @Test func `a barging reader passes a writer that waits in its process`() throws {
        try Bench.run { bench in
            let reader = try await bench.locks.acquire("a", mode: .shared)
            let writer = bench.start { try await bench.locks.withLock("a") { _ in } }
            try await bench.sleep(.milliseconds(10))
            let options = LockOptions(waitLimit: .zero, fairness: .barging)
            #expect(try await bench.locks.withLock("a", mode: .shared, options: options) { $0.mode } == .shared)
            await reader.release()
            try await writer.value
        }
    }

    @Test func `two tasks exclude each other although the store has forgotten the holder`() throws {
        try Bench.run { bench in
            let first = try await bench.locks.acquire("a")
            let second = bench.start { try await bench.locks.acquire("a") }
            try await bench.sleep(.seconds(1))
            _ = try await bench.store.release(first.grant.key)
            let lease = try await second.value
            #expect(throws: LockError.self) { try first.checkValid() }
            #expect(await lease.release() == .released)
        }
    }

    @Test func `a crowd with locks of its own stays in its process behind a long hold`() throws {
        try Bench.run { bench in
            let holder = Make.request("a")
            _ = try await bench.store.acquire(holder)
            async let tasks: Void = crowd(of: 300) { number in
                try await bench.sleep(.milliseconds(1))
                try await bench.locks.withLock("items/\(number)") { _ in try await bench.locks.withLock("a") { _ in } }
            }
            try await bench.sleep(.seconds(20))
            #expect(try await bench.store.status(of: "a").waiters.count == 33)
            _ = try await bench.store.release(holder.key)
            try await tasks
        }
    }

    @Test func `a deadlock is found while readers with a priority pass it`() throws {
        try Bench.run { bench in
            let start = bench.clock.now
            let failures = Collector<Duration>()
            async let readers: Void = crowd(of: 100) { number in
                try await bench.sleep(.milliseconds(50 * number))
                try await bench.locks.withLock("lock/0", mode: .shared, priority: 30) { _ in }
            }
            try await crowd(of: 2) { side in
                try await bench.locks.withLock("lock/\(side)", mode: .shared) { _ in
                    try await bench.sleep(.milliseconds(10 + side))
                    let code = await lockErrorCode { try await bench.locks.withLock("lock/\(1 - side)") { _ in } }
                    if code == .deadlock { failures.append(bench.clock.now - start) }
                }
            }
            try await readers
            #expect(failures.values.map { $0 < .milliseconds(300) } == [true])
        }
    }

    /// Each process holds one lock, for which 200 tasks of the other one wait.
    @Test(arguments: [(hidden: 1, limit: 0.5), (hidden: 2, limit: 10)])
    func `a deadlock at the end of long queues has one victim`(hidden: Int, limit: Double) throws {
        try Bench.run { bench in
            let other = try bench.neighbour()
            try await other.whileRunning {
                let failures = Collector<Duration>()
                let start = bench.clock.now
                try await crowd(of: 2) { side in
                    let locks = [bench, other][side].locks
                    let last = side < hidden ? 200 : 0
                    try await crowd(of: last + 1) { number in
                        let code = await lockErrorCode {
                            try await locks.withLock(number == last ? "lock/\(side)" : "items/\(side)/\(number)") { _ in
                                try await bench.sleep(.milliseconds(number == last ? 20 - side : 10))
                                try await locks.withLock("lock/\(1 - side)") { _ in }
                            }
                        }
                        if code != nil { failures.append(bench.clock.now - start) }
                    }
                }
                #expect(failures.values.count == 1)
                #expect(failures.values.allSatisfy { $0 < .seconds(limit) })
            }
        }
    }
}

/// Runs numbered tasks in a group.
private func crowd(of count: Int, _ work: @escaping @Sendable (Int) async throws -> Void) async throws {
    try await withThrowingDiscardingTaskGroup { group in
        for number in 0..<count { group.addTask { try await work(number) } }
    }
}

extension Bench {
    fileprivate var calls: Int { self.store.script.withLock { $0.calls.values.reduce(0, +) } }
}
