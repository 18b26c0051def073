// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Scheduled invalidation", .timeLimit(.minutes(15)))
struct ScheduledTests {
    private let clock = ManualClock()

    @Test("keys, tags, prefixes and everything are invalidated after the delay, and not before")
    func scopes() async throws {
        try await withCache(clock: self.clock) { cache in
            let tagged = CacheOptions().with { $0.tags = ["t"] }
            for key in ["key", "p/1", "rest"] { try cache.set("v", for: key) }
            try cache.set("v", for: "tagged", options: tagged)
            func there() -> Set<String> { Set(["key", "tagged", "p/1", "rest"].filter { cache.contains($0) }) }
            try cache.remove("key", after: .seconds(1))
            try cache.invalidate(tag: "t", after: .seconds(2))
            try cache.invalidate(prefix: "p/", after: .seconds(3))
            try cache.invalidateAll(after: .seconds(4))
            self.clock.advance(by: .milliseconds(999))
            #expect(there().count == 4)
            for (gone, left) in [("key", 3), ("tagged", 2), ("p/1", 1), ("rest", 0)] {
                self.clock.advance(by: .milliseconds(gone == "key" ? 1 : 1000))
                #expect(await eventually { !cache.contains(gone) })
                #expect(there().count == left)
            }
        }
    }

    @Test("a cancelled invalidation does not happen, and `cancel` returns whether it was pending")
    func cancel() async throws {
        try await withCache(clock: self.clock) { cache in
            try cache.set("v", for: "a")
            let plan = try cache.remove("a", after: .seconds(1))
            #expect(plan.isPending)
            #expect(plan.cancel())
            #expect(!plan.isPending && !plan.cancel())
            let other = try cache.remove("b", after: .seconds(1))
            self.clock.advance(by: .seconds(2))
            #expect(await eventually { !other.isPending })
            #expect(!other.cancel())
            #expect(cache.contains("a"))
        }
    }

    @Test("the earliest of several invalidations of one scope replaces the others")
    func coalesced() async throws {
        try await withCache(clock: self.clock) { cache in
            try cache.set("v", for: "a")
            let late = try cache.remove("a", after: .seconds(10))
            let early = try cache.remove("a", after: .seconds(5))
            let latest = try cache.remove("a", after: .seconds(20))
            self.clock.advance(by: .seconds(5))
            #expect(await eventually { !cache.contains("a") })
            #expect(!late.isPending && !early.isPending && !latest.isPending)
            // A value that is stored later is not affected.
            try cache.set("w", for: "a")
            self.clock.advance(by: .seconds(30))
            #expect(await eventually { cache.statistics().invalidations == 1 })
            #expect(cache.cached("a") == "w")
        }
    }

    @Test("cancelling the earliest leaves the others of its scope")
    func cancelEarliest() async throws {
        try await withCache(clock: self.clock) { cache in
            try cache.set("v", for: "a")
            let early = try cache.remove("a", after: .seconds(5))
            try cache.remove("a", after: .seconds(10))
            early.cancel()
            self.clock.advance(by: .seconds(9))
            #expect(cache.contains("a"))
            self.clock.advance(by: .seconds(1))
            #expect(await eventually { !cache.contains("a") })
        }
    }

    @Test("the number is limited, cancelling frees a slot, and a negative delay is rejected")
    func bound() async throws {
        try await withCache(clock: self.clock) { cache in
            var plans: [ScheduledInvalidation] = []
            for number in 0..<CacheLimits.maximumScheduled {
                plans.append(try cache.remove("\(number)", after: .seconds(60)))
            }
            let error = #expect(throws: CacheError.self) { try cache.remove("more", after: .seconds(60)) }
            #expect(error?.code == .invalidArgument)
            #expect(throws: CacheError.self) { try cache.remove("a", after: .seconds(-1)) }
            plans[0].cancel()
            try cache.remove("more", after: .seconds(60))
        }
    }
}
