// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Another server takes over", .timeLimit(.minutes(15)))
struct TakeoverTests {
    /// Runs a test with two processes, each with its own way to the store.
    private func withTwo(_ body: @escaping @Sendable (Bench, Bench) async throws -> Void) throws {
        try Bench.run { bench in
            let other = try bench.distantNeighbour()
            try await other.whileRunning { try await body(bench, other) }
        }
    }

    @Test(arguments: ["wait", "try", "no wait", "short lease", "client"])
    func `a holder whose lock is gone stops before the next one begins, even if it notices late`(form: String) throws {
        try self.withTwo { bench, other in
            let room = Occupancy()
            let first = bench.start {
                try await bench.locks.withLock("a") { _ in
                    room.enter()
                    defer { room.leave() }
                    try await bench.sleep(.seconds(20))
                }
            }
            try await bench.sleep(.seconds(1))
            try await bench.loseSilently("a")
            other.store.tell(.serverReplaced(server: 0))
            let late = bench.start {
                try await bench.sleep(.seconds(1))
                bench.store.cutOff()
                bench.store.tell(.serverReplaced(server: 0))
                try await bench.sleep(.seconds(1))
                bench.store.join()
            }
            let work: @Sendable (Lease?) async throws -> Void = { _ in try await room.visit(on: bench) }
            switch form {
            case "try": try await other.locks.tryWithLock("a", work)
            case "no wait": try await other.locks.withLock("a", waitingAtMost: .zero, work)
            case "short lease": try await other.locks.withLock("a", lease: .milliseconds(500), work)
            case "client":
                let request = Make.request("a", lease: .seconds(30))
                if case .held = try await other.locks.clients.acquire(request, waitingAtMost: .zero) {
                    try await work(nil)
                }
            default: try await other.locks.withLock("a", work)
            }
            #expect(room.most == 1 && room.visits == 2)
            #expect(await lockErrorCode { try await first.value } == .lost)
            try await late.value
        }
    }

    @Test
    func `a grant waits if the change was noticed while its request was on the way, and so does an upgrade`() throws {
        try Bench.run { bench in
            let reader = try await bench.locks.acquire("b", mode: .update)
            bench.store.script.withLock { script in
                script.beforeAcquire = { _ in
                    bench.store.script.withLock { $0.beforeAcquire = nil }
                    bench.store.tell(.serverReplaced(server: 0))
                }
            }
            var start = bench.clock.now
            try await bench.locks.withLock("a") { [start] _ in #expect(bench.clock.now >= start + .seconds(3)) }
            start = bench.clock.now
            bench.store.tell(.serverReplaced(server: 0))
            try await reader.upgrade()
            #expect(bench.clock.now >= start + .seconds(3))
            await reader.release()
        }
    }

    @Test
    func `the wait does not count as a part of the outage before it`() throws {
        try Bench.run { bench in
            bench.store.cutOff()
            let callers = (0..<1000).map { _ in bench.start { try await bench.locks.withLock("a") { _ in } } }
            try await bench.sleep(.seconds(4))
            bench.store.join()
            bench.store.tell(.serverReplaced(server: 0))
            for caller in callers { try await caller.value }
        }
    }

    @Test
    func `a lock that has survived is kept, and a cancelled request leaves nothing behind`() throws {
        try Bench.run { bench in
            let held = try await bench.locks.acquire("a")
            bench.store.tell(.serverReplaced(server: 0))
            let request = bench.start { try await bench.locks.withLock("b") { _ in Issue.record("it has begun") } }
            try await bench.sleep(.seconds(1))
            request.cancel()
            await #expect(throws: CancellationError.self) { try await request.value }
            #expect(try await bench.isFree("b"))
            try await bench.sleep(.seconds(100))
            #expect(await held.release() == .released)
        }
    }

    @Test
    func `nothing waits after a reconnect, for another shard, for a load, or once the time is over`() throws {
        try Bench.run { bench in
            try await bench.sleep(.seconds(1))
            var start = bench.clock.now
            for signal in [StoreSignal.doubted, .interrupted, .serverReplaced(server: 1)] {
                bench.store.tell(signal)
                try await bench.locks.withLock("a") { _ in }
            }
            bench.store.tell(.serverReplaced(server: 0))
            var load = LockOptions()
            load.isExpendable = true
            try await bench.locks.withLock("a", options: load) { _ in }
            #expect(bench.clock.now == start)
            try await bench.sleep(.seconds(3))
            start = bench.clock.now
            try await bench.locks.withLock("a") { _ in }
            #expect(bench.clock.now == start)
        }
    }

    @Test(arguments: [0, 1])
    func `records of once are written again before another process looks, and last no longer than before`(shard: Int)
        throws
    {
        try self.withTwo { bench, other in
            other.store.script.withLock { $0.server = { $0.name.hasSuffix("/done") ? shard : 0 } }
            let names = (0..<600).map { Resource("message/\($0)") }
            for name in names { try await bench.locks.once(name, keptFor: .seconds(100)) { _ in } }
            _ = try? await bench.locks.once("failed", keptFor: .seconds(100)) { _ in throw CancellationError() }
            try await bench.sleep(.seconds(50))
            for name in names { try await bench.loseSilently(Resource("\(name)/done")) }
            other.store.tell(.serverReplaced(server: shard))
            let repeated = other.start { try await other.locks.once(names[0], keptFor: .seconds(100)) { _ in true } }
            try await bench.sleep(.seconds(1))
            bench.store.cutOff()
            bench.store.tell(.serverReplaced(server: 0))
            try await bench.sleep(.milliseconds(500))
            bench.store.join()
            #expect(try await repeated.value == nil)
            for name in names { #expect(try await other.locks.once(name, keptFor: .seconds(1)) { _ in true } == nil) }
            #expect(try await other.locks.once("failed", keptFor: .seconds(1)) { _ in true } == true)
            try await bench.sleep(.seconds(48))
            #expect(try await other.locks.once(names[1], keptFor: .seconds(1)) { _ in true } == true)
        }
    }
}
