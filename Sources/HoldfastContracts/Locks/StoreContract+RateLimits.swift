// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension StoreContract {
    /// The contract of `RateLimitingStore`.
    ///
    /// Check it only for stores that can keep rate limits.
    public static let rateLimitCases: [Case] = [
        Case("All clients share the permits of a name") { bench in
            let (a, b, name) = (try bench.a.limits(), try bench.b.limits(), try bench.resource())
            let limit = try slow(burst: 3)
            for (index, store) in [a, b, a, b].enumerated() {
                let decision = try await store.takePermits(1, of: name, within: limit)
                try bench.check(decision.isAllowed, message: "permit \(index) was refused")
                try bench.equal(decision.limit, to: 4)
                try bench.equal(decision.remaining, to: 3 - index)
                try bench.equal(decision.retryAfter, to: nil)
            }
            for store in [a, b, a] {
                let decision = try await store.takePermits(1, of: name, within: limit)
                try bench.check(!decision.isAllowed, message: "more permits were taken than the limit has")
                try bench.equal(decision.remaining, to: 0)
                try bench.near(decision.retryAfter ?? .zero, to: .seconds(3600))
                try bench.near(decision.resetAfter, to: .seconds(4 * 3600))
            }
        },
        Case("Requests that are sent at the same time take no more permits than the limit has") { bench in
            let stores = [try bench.a.limits(), try bench.b.limits()]
            let name = try bench.resource()
            let limit = try slow(burst: 9)
            let allowed = try await withThrowingTaskGroup(of: Bool.self) { group in
                for number in 0..<40 {
                    group.addTask {
                        try await stores[number % 2].takePermits(1, of: name, within: limit).isAllowed
                    }
                }
                return try await group.reduce(into: 0) { $0 += $1 ? 1 : 0 }
            }
            try bench.equal(allowed, to: 10)
        },
        Case("Each name has permits of its own, and a lock with the same name does not matter") { bench in
            let store = try bench.a.limits()
            let (x, y) = (try bench.resource("x"), try bench.resource("y"))
            let limit = try slow(burst: 0)
            let lock = try await bench.hold(x, by: bench.b)
            for name in [x, y] {
                for isAllowed in [true, false] {
                    try bench.equal(try await store.takePermits(1, of: name, within: limit).isAllowed, to: isAllowed)
                }
            }
            try bench.equal(try await bench.b.store.release(lock.key), to: .released)
            try bench.equal(try await store.takePermits(1, of: x, within: limit).isAllowed, to: false)
            let status = try await bench.b.store.status(of: x)
            try bench.check(status.isFree, message: "a rate limit looks like a lock: \(status)")
        },
        Case("Permits become free with time") { bench in
            let (a, b, name) = (try bench.a.limits(), try bench.b.limits(), try bench.resource())
            let limit = try RateLimit(1, per: bench.subject.shortLease, burst: 1)
            try bench.equal(try await a.takePermits(2, of: name, within: limit).isAllowed, to: true)
            try bench.equal(try await b.takePermits(2, of: name, within: limit).isAllowed, to: false)
            try await bench.passShortLease()
            try bench.equal(try await b.takePermits(1, of: name, within: limit).isAllowed, to: true)
        },
        Case("Zero permits only read, and numbers out of range are refused") { bench in
            let (store, name) = (try bench.a.limits(), try bench.resource())
            let limit = try slow(burst: 1)
            for remaining in [2, 1, 0] {
                let read = try await store.takePermits(0, of: name, within: limit)
                try bench.check(read.isAllowed, message: "a read was refused")
                try bench.equal(read.remaining, to: remaining)
                _ = try await store.takePermits(1, of: name, within: limit)
            }
            for permits in [-1, 3, .min, .max] {
                try await bench.fails(.invalidArgument) {
                    _ = try await store.takePermits(permits, of: name, within: limit)
                }
            }
        },
        Case("The longest and the shortest limits are exact") { bench in
            let store = try bench.a.limits()
            let long = try RateLimit(1, per: .seconds(86_400), burst: 99)
            let first = try await store.takePermits(99, of: try bench.resource("long"), within: long)
            try bench.equal(first.remaining, to: 1)
            try bench.equal(first.resetAfter, to: .seconds(99 * 86_400))
            let odd = try RateLimit(7, per: .seconds(3600), burst: 9)
            let second = try await store.takePermits(9, of: try bench.resource("odd"), within: odd)
            try bench.equal(second.resetAfter, to: odd.interval * 9)
            let short = try RateLimit(1_000_000_000, per: .seconds(1), burst: 0)
            let third = try await store.takePermits(1, of: try bench.resource("short"), within: short)
            try bench.equal(third.resetAfter, to: .nanoseconds(1))
        },
        Case("Another limit for a name that has none left applies at once") { bench in
            let (store, name) = (try bench.a.limits(), try bench.resource())
            _ = try await store.takePermits(100, of: name, within: try slow(burst: 99))
            let decision = try await store.takePermits(1, of: name, within: try slow(burst: 1))
            try bench.check(!decision.isAllowed, message: "permits were free")
            try bench.near(decision.resetAfter, to: .seconds(2 * 3600))
            let after = try await store.takePermits(0, of: name, within: try slow(burst: 99))
            try bench.equal(after.remaining, to: 98)
        },
        Case("Random requests get the decisions of RateLimit") { bench in
            let stores = [try bench.a.limits(), try bench.b.limits()]
            for round in 0..<10 {
                let name = try bench.resource("\(round)")
                let limit = try slow(burst: Int.random(in: 0...9))
                var arrival: Timestamp?
                for _ in 0..<12 {
                    let permits = Int.random(in: 0...limit.capacity)
                    let found = try await stores.randomElement()?.takePermits(permits, of: name, within: limit)
                    let (next, expected) = limit.take(permits, at: .zero, arrival: arrival)
                    arrival = next
                    try bench.equal(found?.isAllowed, to: expected.isAllowed)
                    try bench.equal(found?.remaining, to: expected.remaining)
                    try bench.near(found?.resetAfter ?? .zero, to: expected.resetAfter)
                    try bench.near(found?.retryAfter ?? .zero, to: expected.retryAfter ?? .zero)
                }
            }
        },
    ]

    /// A limit of which no further permit becomes free while a test case runs.
    private static func slow(burst: Int) throws -> RateLimit { try RateLimit(1, per: .seconds(3600), burst: burst) }
}

extension ContractBench {
    /// Checks a duration of which some time has passed already.
    fileprivate func near(_ found: Duration, to expected: Duration, line: Int = #line) throws {
        let range = max(.zero, expected - .seconds(1800))...expected
        try self.check(range.contains(found), message: "expected \(expected) or a bit less, found \(found)", line: line)
    }
}

extension ContractBench.Client {
    fileprivate func limits() throws -> any RateLimitingStore { try self.store.limitingRates() }
}
