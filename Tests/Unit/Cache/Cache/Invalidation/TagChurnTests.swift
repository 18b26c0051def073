// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Uses a processor core for a while.
@Suite("Unlimited numbers of tags and keys", .timeLimit(.minutes(15)))
struct TagChurnTests {
    @Test("expired entries with tags of their own leave neither tags nor entries behind (laravel 43850)")
    func expiring() throws {
        // The number of entries at one time; fifty times as many are stored in all.
        let living = Trials.count(quick: 1000, thorough: 20_000)
        let clock = ManualClock()
        let service = try CacheService(clock: clock)
        let cache = try service.cache("test", of: Int.self, keyedBy: Int.self) { configuration in
            configuration.capacity = .entries(living)
            configuration.options.timeToLive = .seconds(10)
        }
        var options = CacheOptions()
        options.timeToLive = .seconds(10)
        var most = 0
        for number in 0..<50 * living {
            options.tags = ["user \(number)", "all"]
            try cache.set(number, for: number, options: options)
            if number % (living / 20) == 0 {
                clock.advance(by: .milliseconds(500))
                cache.invalidate(tag: "user \(number - living / 40)")
                most = max(most, cache.rememberedTags)
            }
        }
        // The tags of present entries, as many unused ones, and the minimum that is kept.
        #expect(most <= 2 * living + 1024, "\(most)")
        clock.advance(by: .seconds(20))
        for number in 49 * living..<50 * living { #expect(cache.cached(number) == nil) }
        for number in 0..<5 * living { cache.invalidate(tag: "other \(number)") }
        #expect(cache.rememberedTags <= 2 * living + 1024, "\(cache.rememberedTags)")
    }
}
