// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Barging requests, and the wait-for graph of waiting requests.
extension StoreContract {
    /// Barging requests.
    static let barging: [Case] = [
        Case("A released lock goes to the first barging request that asks for it", if: barges) { bench in
            let name = try bench.resource()
            let holder = try await bench.hold(name, by: bench.a)
            let waiter = bench.request(name, by: bench.b) { $0.fairness = .barging }
            try await bench.wait(waiter, by: bench.b)
            _ = try await bench.a.store.release(holder.key)
            try await bench.signal(to: bench.b, "check") { $0 == .check(waiter.id, after: .zero) }
            try bench.equal(try await bench.a.store.status(of: name).holders, to: [])
            let newcomer = try await bench.hold(name, by: bench.a)
            try await bench.wait(waiter, by: bench.b)
            _ = try await bench.a.store.release(newcomer.key)
            try await bench.take(waiter, by: bench.b)
            try bench.equal(try await bench.a.store.status(of: name).waiters, to: [])
        },
        Case("Silent barging and fair requests delay a free lock by their claim timeouts", if: barges) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            for fairness in [LockRequest.Fairness.barging, .fair] {
                let silent = bench.request(held.resource, by: bench.a) {
                    ($0.fairness, $0.claimTimeout) = (fairness, bench.subject.shortLease)
                }
                try await bench.wait(silent, by: bench.a)
            }
            let next = try await bench.enqueue(held.resource, by: bench.b)
            _ = try await bench.a.store.release(held.key)
            try await bench.passShortLease()
            _ = try await bench.b.store.acquire(next)
            try await bench.passShortLease()
            try await bench.take(next, by: bench.b)
        },
        Case("A barging reader is granted beside other readers while a writer waits", if: readersBarge) { bench in
            let name = try bench.resource()
            let reader = bench.request(name, by: bench.a, mode: .shared)
            try await bench.take(reader, by: bench.a)
            let writer = try await bench.enqueue(name, by: bench.b)
            if bench.a.store.capabilities.handsOver {
                try await bench.wait(bench.request(name, by: bench.a, mode: .shared), by: bench.a)
            }
            let barging = bench.request(name, by: bench.a, mode: .shared) { $0.fairness = .barging }
            try await bench.take(barging, by: bench.a)
            try bench.equal(try await bench.a.store.status(of: name).waiters.first?.reference, to: writer.id.reference)
        },
    ]

    /// The wait-for graph.
    static let waits: [Case] = [
        Case("The waits of an owner include those of the owners that block it", if: \.showsWaits) { bench in
            let (x, y) = (try bench.resource("x"), try bench.resource("y"))
            let first = try await bench.hold(x, by: bench.a)
            let second = try await bench.hold(y, by: bench.b)
            let forward = bench.request(y, by: bench.a) { $0.nest(in: first) }
            let back = bench.request(x, by: bench.b) { $0.nest(in: second) }
            try await bench.wait(forward, by: bench.a)
            // A store may know only the waits of owners for which this function has been called.
            _ = try await bench.a.store.waits(of: forward.owner, for: y)
            try await bench.subject.pass(.milliseconds(2))
            try await bench.wait(back, by: bench.b)
            let statuses = try await bench.b.store.waits(of: back.owner, for: x)
            try bench.equal(Set(statuses.map(\.resource)), to: [x, y])
            let found = WaitForGraph(statuses).deadlock(of: back.id.reference)
            try bench.equal(found?.victim.waiter.reference, to: back.id.reference)
            try bench.equal(found?.cycle.map(\.from.resource), to: [x, y])
            try bench.equal(found?.cycle.map(\.grant?.owner), to: [first.owner, second.owner])
            _ = try await bench.b.store.withdraw(back.key)
            let rest = try await bench.a.store.waits(of: forward.owner, for: y)
            try bench.equal(WaitForGraph(rest).deadlocks, to: [])
        },
        Case("A withdrawn request is not part of the wait-for graph", if: \.showsWaits) { bench in
            let (x, y) = (try bench.resource("x"), try bench.resource("y"))
            let first = try await bench.hold(x, by: bench.a)
            let second = try await bench.hold(y, by: bench.b)
            let forward = bench.request(y, by: bench.a) { $0.nest(in: first) }
            try await bench.wait(forward, by: bench.a)
            _ = try await bench.a.store.waits(of: forward.owner, for: y)
            _ = try await bench.a.store.withdraw(forward.key)
            let back = bench.request(x, by: bench.b) { $0.nest(in: second) }
            try await bench.wait(back, by: bench.b)
            let statuses = try await bench.b.store.waits(of: back.owner, for: x)
            try bench.equal(statuses.map(\.resource), to: [x])
            try bench.equal(WaitForGraph(statuses).deadlocks, to: [])
        },
        // If two clients each regard the other one as the younger, neither gives up, and the deadlock remains.
        Case("All requests of a cycle select the same victim", if: \.showsWaits) { bench in
            for round in 0..<10 {
                let (x, y) = (try bench.resource("x\(round)"), try bench.resource("y\(round)"))
                let first = try await bench.hold(x, by: bench.a)
                let second = try await bench.hold(y, by: bench.b)
                let forward = bench.request(y, by: bench.a) { $0.nest(in: first) }
                let back = bench.request(x, by: bench.b) { $0.nest(in: second) }
                // Sent at the same time and in both orders, because the round-trip time must not affect the result.
                async let one = bench.wait(round % 2 == 0 ? forward : back, by: round % 2 == 0 ? bench.a : bench.b)
                async let other = bench.wait(round % 2 == 0 ? back : forward, by: round % 2 == 0 ? bench.b : bench.a)
                _ = try await (one, other)
                try await bench.agree((forward, bench.a), with: (back, bench.b))
            }
        },
        Case("All clients see the same age of a waiting upgrade", if: upgradesAndShowsWaits) {
            bench in
            let (x, y) = (try bench.resource("x"), try bench.resource("y"))
            let held = try await bench.hold(y, by: bench.a)
            let upgrader = bench.request(x, by: bench.a, mode: .update) { $0.nest(in: held) }
            let reader = bench.request(x, by: bench.b, mode: .shared)
            try await bench.take(upgrader, by: bench.a)
            try await bench.take(reader, by: bench.b)
            try await bench.subject.pass(.milliseconds(20))
            let waiter = bench.request(y, by: bench.b) { $0.nest(in: reader) }
            try await bench.wait(waiter, by: bench.b)
            try await bench.subject.pass(.milliseconds(20))
            // The upgrader acquired its lock first but waits last. The age of the wait is what counts.
            let conversion = Conversion(
                upgrader.key,
                to: .exclusive,
                contention: .queue,
                holding: [held.id.reference]
            )
            guard case .waiting = try await bench.a.store.convert(conversion) else {
                throw Violation(description: "an upgrade beside a reader does not wait")
            }
            try await bench.agree((upgrader, bench.a), with: (waiter, bench.b), victim: upgrader)
        },
    ]
}

extension ContractBench {
    /// Checks that two requests of a cycle select the same victim.
    fileprivate func agree(
        _ one: (request: LockRequest, client: Client),
        with other: (request: LockRequest, client: Client),
        victim expected: LockRequest? = nil,
        line: Int = #line
    ) async throws {
        var victims: [String?] = []
        // The first round registers the waits in stores that know only the waits they were asked for.
        for (request, client) in [one, other, one, other] {
            let statuses = try await client.store.waits(of: request.owner, for: request.resource)
            let ignoresAges = !self.subject.agreesOnAges
            let found = WaitForGraph(statuses).deadlock(of: request.id.reference, ignoringAges: ignoresAges)
            victims.append(found?.victim.waiter.reference)
        }
        if let expected, self.subject.agreesOnAges { try self.equal(victims[2], to: expected.id.reference, line: line) }
        try self.equal(victims[3], to: victims[2], line: line)
        try self.check(victims[2] != nil, message: "no cycle was found", line: line)
    }
}
