// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastRedisCache
import HoldfastTestSupport
import RedisTestSupport
import Testing

/// Keeps the machine busy for a while.
@Suite("Continuous writes to a cache on Redis", .fault, .timeLimit(.minutes(5)))
struct ChurnTests {
    @Test
    func `100,000 expiring entries with tags leave nothing behind (laravel 43850)`() async throws {
        try await Self.leavesNothing(try await .own(), entries: 100_000)
    }

    static func leavesNothing(_ bench: CacheBench, entries: Int) async throws {
        func write(_ numbers: Range<Int>, ttl: Duration) async throws {
            let writes = numbers.map { number in
                var envelope = Envelope(codec: 1)
                envelope.tags = ["all", "user \(number)"]
                let payload = envelope.encoded(for: "\(number)", in: "churn")
                return TierWrite(key: "\(number)", payload: payload, timeToLive: ttl)
            }
            _ = try await bench.tier.write(writes, in: "churn")
        }
        let size = CacheLimits.maximumBatch
        try await withThrowingTaskGroup(of: Void.self) { group in
            for start in stride(from: 0, to: entries, by: size) {
                if start >= 8 * size { try await group.next() }
                group.addTask { try await write(start..<min(entries, start + size), ttl: .milliseconds(300)) }
            }
            try await group.waitForAll()
        }
        for number in 0..<100 {
            let scope = InvalidationScope.tag("user \(number)")
            _ = try await bench.tier.invalidate(scope, in: "churn", keepFor: .seconds(1))
        }
        // No index has kept their names: once they have expired, nothing of them is there.
        try await eventually("something of the entries is left") {
            var (counts, cursor) = (KeyCounts(), String?.none)
            repeat {
                let page = try await bench.tier.countKeys(of: "churn", after: cursor)
                for count in page.counts.values { counts.add(count) }
                cursor = page.next
            } while cursor != nil
            return counts == KeyCounts()
        }
    }
}
