// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

/// Where the wait of a client outside the process differs from that of a task.
@Suite("Locks for clients")
struct ClientLockTests {
    @Test
    func `a request stays queued beyond its limit, and is resumed with its id`() throws {
        try Bench.run { bench in
            let (clients, holder, request) = (bench.locks.clients, Make.request("a"), Make.request("a"))
            #expect(try await clients.acquire(holder, waitingAtMost: .zero).word == "held")
            #expect(try await clients.acquire(Make.request("a"), waitingAtMost: .zero).word == "busy")
            #expect(try await clients.acquire(request, waitingAtMost: .seconds(25)).word == "waiting")
            #expect(try await bench.store.status(of: "a").waiters.count == 1)
            let resumed = bench.start { try await clients.acquire(request, waitingAtMost: .seconds(5)).word }
            try await bench.sleep(.seconds(1))
            #expect(await clients.release(holder.key) == .released)
            #expect(try await resumed.value == "held")
            #expect(try await bench.store.status(of: "a").holders.first?.reference == request.id.reference)
            #expect(bench.events.all == ["acquired free", "notAcquired busy", "acquired waited"])
        }
    }

    @Test
    func `a cancelled wait leaves the request in the queue until its timeout`() throws {
        try Bench.run { bench in
            let clients = bench.locks.clients
            _ = try await clients.acquire(Make.request("a"), waitingAtMost: .zero)
            let wait = bench.start { try await clients.acquire(Make.request("a"), waitingAtMost: .seconds(5)) }
            try await bench.sleep(.seconds(1))
            wait.cancel()
            await #expect(throws: CancellationError.self) { try await wait.value }
            #expect(try await bench.store.status(of: "a").waiters.count == 1)
            try await bench.sleep(ClientLocks.queueTimeout + .seconds(1))
            #expect(try await bench.store.status(of: "a").waiters.isEmpty)
        }
    }

    @Test
    func `a waiter asks again when the store suggests it`() throws {
        try Bench.run { bench in
            let (clients, holder) = (bench.locks.clients, Make.request("a"))
            _ = try await clients.acquire(holder, waitingAtMost: .zero)
            // This waiter never claims the lock, so the store tells the next one when to check.
            _ = try await bench.store.acquire(Make.request("a", claimTimeout: .milliseconds(300)))
            let wait = bench.start { try await clients.acquire(Make.request("a"), waitingAtMost: .seconds(25)).word }
            try await bench.sleep(.seconds(1))
            _ = await clients.release(holder.key)
            try await bench.sleep(.milliseconds(500))
            #expect(bench.events.count("acquired waited") == 1)
            #expect(try await wait.value == "held")
        }
    }

    @Test(arguments: [0, 1])
    func `each of two calls for one request gets its answer`(leaving: Int) throws {
        try Bench.run { bench in
            let (clients, holder, request) = (bench.locks.clients, Make.request("a"), Make.request("a"))
            _ = try await clients.acquire(holder, waitingAtMost: .zero)
            var calls: [Task<String, any Error>] = []
            for number in 0..<2 {
                let limit: Duration = .seconds(number == leaving ? 1 : 20)
                calls.append(bench.start { try await clients.acquire(request, waitingAtMost: limit).word })
                try await bench.sleep(.milliseconds(300))
            }
            try await bench.sleep(.seconds(1))
            _ = await clients.release(holder.key)
            try await bench.sleep(.milliseconds(10))
            #expect(bench.events.count("acquired waited") == 1)
            for call in calls { call.cancel() }
            #expect(try await calls[leaving].value == "waiting")
            #expect(try await calls[1 - leaving].value == "held")
        }
    }

    @Test
    func `a request that has ended does not start again with another id`() throws {
        try Bench.run { bench in
            let (clients, request) = (bench.locks.clients, Make.request("a"))
            await clients.abandon(request)
            let answer = try await clients.acquire(request, waitingAtMost: .seconds(5))
            #expect(answer.word == "ended")
            #expect(bench.store.count("acquire") == 1)
        }
    }

    @Test
    func `a lost reply is an error at once, and the repeated request finds its grant`() throws {
        try Bench.run { bench in
            let (clients, request) = (bench.locks.clients, Make.request("a"))
            bench.store.script.withLock { $0.afterAcquire = { _ in throw LockError(.storeUnavailable, "lost") } }
            let code = await lockErrorCode { _ = try await clients.acquire(request, waitingAtMost: .seconds(5)) }
            #expect(code == .storeUnavailable)
            #expect(bench.store.count("acquire") == 1 && bench.store.count("withdraw") == 0)
            bench.store.script.withLock { $0.afterAcquire = nil }
            let answer = try await clients.acquire(request, waitingAtMost: .zero)
            #expect(answer.word == "held")
        }
    }

    @Test
    func `the younger of two requests in a deadlock is withdrawn`() throws {
        try Bench.run { bench in
            let (clients, a, b) = (bench.locks.clients, Make.request("a"), Make.request("b"))
            for request in [a, b] { _ = try await clients.acquire(request, waitingAtMost: .zero) }
            let (older, younger) = (Self.request(for: "b", holding: a), Self.request(for: "a", holding: b))
            let wait = bench.start { try await clients.acquire(older, waitingAtMost: .seconds(20)).word }
            try await bench.sleep(.milliseconds(50))
            let code = await lockErrorCode { _ = try await clients.acquire(younger, waitingAtMost: .seconds(20)) }
            #expect(code == .deadlock)
            #expect(bench.events.count("notAcquired deadlock") == 1)
            #expect(try await bench.store.status(of: "a").waiters.isEmpty)
            _ = await clients.release(b.key)
            #expect(try await wait.value == "held")
        }
    }

    private static func request(for resource: Resource, holding held: LockRequest) -> LockRequest {
        LockRequest(
            id: Make.request(resource).id,
            resource: resource,
            mode: .exclusive,
            owner: held.owner,
            lease: held.lease,
            holding: [held.id.reference]
        )
    }
}

extension ClientLocks.Answer {
    fileprivate var word: String {
        switch self {
        case .held: "held"
        case .waiting: "waiting"
        case .busy: "busy"
        case .ended: "ended"
        }
    }
}
