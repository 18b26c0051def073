// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("The rule of rate limits") struct RateLimitTests {
    private static func seconds(_ seconds: Int64) -> Timestamp { Timestamp(nanoseconds: seconds * 1_000_000_000) }

    @Test("The example of redis-cell: CL.THROTTLE user123 15 30 60 1")
    func redisCell() throws {
        let limit = try RateLimit(30, per: .seconds(60), burst: 15)
        let (arrival, decision) = limit.take(1, at: Self.seconds(1000), arrival: nil)
        #expect(
            decision
                == RateLimitDecision(
                    isAllowed: true,
                    limit: 16,
                    remaining: 15,
                    retryAfter: nil,
                    resetAfter: .seconds(2)
                )
        )
        #expect(arrival == Self.seconds(1002))
    }

    @Test("The burst is allowed at once, then one permit for each interval; a refused request changes nothing")
    func burst() throws {
        let limit = try RateLimit(1, per: .seconds(10), burst: 2)
        var arrival: Timestamp?
        var decision: RateLimitDecision
        for remaining in [2, 1, 0] {
            (arrival, decision) = limit.take(1, at: .zero, arrival: arrival)
            #expect(decision.isAllowed)
            #expect(decision.remaining == remaining)
        }
        let full = arrival
        for _ in 0..<100 {
            (arrival, decision) = limit.take(1, at: Self.seconds(4), arrival: arrival)
            #expect(!decision.isAllowed)
            #expect(decision.retryAfter == .seconds(6))
            #expect(decision.resetAfter == .seconds(26))
            #expect(arrival == full)
        }
        #expect(limit.take(2, at: Self.seconds(4), arrival: arrival).decision.retryAfter == .seconds(16))
        #expect(limit.take(1, at: Self.seconds(10), arrival: arrival).decision.isAllowed)
        #expect(limit.take(3, at: Self.seconds(30), arrival: arrival).decision.isAllowed)
    }

    @Test("Zero permits are always free and change nothing; more than the capacity never are")
    func numbersOfPermits() throws {
        let limit = try RateLimit(1, per: .seconds(10), burst: 2)
        #expect(limit.take(0, at: .zero, arrival: nil).arrival == nil)
        let full = limit.take(3, at: .zero, arrival: nil).arrival
        let read = limit.take(0, at: .zero, arrival: full)
        #expect(read.decision.isAllowed)
        #expect(read.decision.remaining == 0)
        #expect(read.arrival == full)
        for permits in [-1, 4, .min, .max] {
            let (arrival, decision) = limit.take(permits, at: .zero, arrival: nil)
            #expect(!decision.isAllowed)
            #expect(decision.retryAfter == nil)
            #expect(arrival == nil)
            #expect(throws: LockError.self) { try limit.check(permits) }
        }
    }

    @Test("An arrival time that the limit does not permit means that no permit is free, and heals")
    func clockSetBack() throws {
        let limit = try RateLimit(1, per: .seconds(10), burst: 2)
        let (arrival, decision) = limit.take(1, at: .zero, arrival: Self.seconds(3600))
        #expect(!decision.isAllowed)
        #expect(decision.retryAfter == .seconds(10))
        #expect(arrival == Self.seconds(30))
        #expect(limit.take(1, at: Self.seconds(10), arrival: arrival).decision.isAllowed)
    }

    @Test("A rate that is no whole number of nanoseconds is never exceeded")
    func rounding() throws {
        let limit = try RateLimit(3, per: .nanoseconds(10), burst: 0)
        #expect(limit.interval == .nanoseconds(4))
        #expect(try RateLimit(7, per: .seconds(7), burst: 0).interval == .seconds(1))
    }

    @Test("Numbers out of range are refused when a limit is created")
    func ranges() {
        let refused: [(Int, Duration, Int)] = [
            (0, .seconds(1), 0), (-1, .seconds(1), 0), (.min, .seconds(1), 0), (1, .zero, 0), (1, .seconds(-1), 0),
            (2, .nanoseconds(1), 0), (1, .seconds(1), -1), (1, .seconds(1), .max), (1, .seconds(1), .max - 1),
            (.max, .seconds(Int64.max), 0), (1, .seconds(Int64.max), 0), (1, .seconds(101 * 86_400), 0),
            (1, .seconds(86_400), 100),
        ]
        for (count, period, burst) in refused {
            let error = #expect(throws: LockError.self) { try RateLimit(count, per: period, burst: burst) }
            #expect(error?.code == .invalidArgument)
        }
    }

    @Test("No limit, time or state overflows")
    func extremes() throws {
        let limits = [
            try RateLimit(1, per: .nanoseconds(1), burst: 0),
            try RateLimit(1, per: .seconds(100 * 86_400), burst: 0),
            try RateLimit(1_000_000_000, per: .seconds(1), burst: 100 * 86_400 * 1_000_000_000 - 1),
            try RateLimit(.max - 1, per: .nanoseconds(Int64.max - 1), burst: 8),
        ]
        let times: [Int64] = [.min, .min + 1, -1, 0, 1, .max - 1, .max]
        for limit in limits {
            for permits in [.min, -1, 0, 1, limit.capacity, .max] {
                for now in times.map({ Timestamp(nanoseconds: $0) }) {
                    for arrival in times.map({ Timestamp(nanoseconds: $0) }) + [nil] {
                        let decision = limit.take(permits, at: now, arrival: arrival).decision
                        #expect((0...limit.capacity).contains(decision.remaining))
                        #expect((.zero...RateLimit.maximumRecovery).contains(decision.resetAfter))
                    }
                }
            }
        }
    }

    /// A request is allowed exactly if, from each earlier grant on, no more permits are taken than the burst, one more,
    /// and those that became free since.
    @Test("Random requests are allowed exactly if they keep the limit in each stretch of time", arguments: 0..<40)
    func model(seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        let interval = Int64.random(in: 1...1000, using: &generator)
        let capacity = Int.random(in: 1...8, using: &generator)
        let limit = try RateLimit(1, per: .nanoseconds(interval), burst: capacity - 1)
        var taken: [(at: Int64, permits: Int)] = []
        var (now, arrival): (Int64, Timestamp?) = (0, nil)
        for _ in 0..<300 {
            now += Int64.random(in: 0...interval * Int64.random(in: 0...4, using: &generator), using: &generator)
            let permits = Int.random(in: 1...capacity, using: &generator)
            var sum = permits
            var isWithinLimit = sum <= capacity
            for earlier in taken.reversed() {
                sum += earlier.permits
                isWithinLimit = isWithinLimit && Int64(sum - capacity) * interval <= now - earlier.at
            }
            let result = limit.take(permits, at: Timestamp(nanoseconds: now), arrival: arrival)
            #expect(result.decision.isAllowed == isWithinLimit)
            if let retryAfter = result.decision.retryAfter {
                let later = Timestamp(nanoseconds: now).advanced(by: retryAfter)
                #expect(limit.take(permits, at: later, arrival: result.arrival).decision.isAllowed)
                let early = later.advanced(by: .nanoseconds(-1))
                #expect(!limit.take(permits, at: early, arrival: result.arrival).decision.isAllowed)
            }
            arrival = result.arrival
            if isWithinLimit { taken.append((now, permits)) }
        }
    }

    @Test("A table forgets names whose permits are all free")
    func table() throws {
        let limit = try RateLimit(1, per: .seconds(1), burst: 0)
        var table = RateLimitTable()
        for number in 0..<20_000 {
            let now = Timestamp(nanoseconds: Int64(number) * 10_000_000)
            let name = Resource("\(number)")
            #expect(table.take(1, of: name, within: limit, at: now).isAllowed)
            #expect(!table.take(1, of: name, within: limit, at: now).isAllowed)
            #expect(table.count <= 1024)
        }
    }
}
