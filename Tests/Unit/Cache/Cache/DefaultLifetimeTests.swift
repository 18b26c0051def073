// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Entries end unless a program says otherwise", .timeLimit(.minutes(15)))
struct DefaultLifetimeTests {
    @Test
    func `a value lives five minutes, and an absence ten seconds`() async throws {
        let clock = ManualClock()
        try await withCache(clock: clock) { cache in
            try cache.set("old", for: "present")
            _ = try? await cache.value(for: "absent") { throw NotFound() }
            clock.advance(by: .seconds(8))
            await #expect(throws: NotFound.self) { try await cache.value(for: "absent") { "new" } }
            clock.advance(by: .seconds(2))
            #expect(try await cache.value(for: "absent") { "new" } == "new")
            clock.advance(by: .seconds(259))
            #expect(cache.cached("present") == "old")
            clock.advance(by: .seconds(31))
            #expect(cache.cached("present") == nil)
        }
    }

    @Test
    func `an absence does not outlive a value by default`() async throws {
        let clock = ManualClock()
        try await withCache(clock: clock, options: CacheOptions().with { $0.timeToLive = .seconds(1) }) {
            cache throws in
            _ = try? await cache.value(for: "k") { throw NotFound() }
            clock.advance(by: .seconds(1))
            #expect(try await cache.value(for: "k") { "new" } == "new")
        }
    }

    @Test
    func `nil asks for no limit`() async throws {
        let clock = ManualClock()
        let endless = CacheOptions().with { options in
            options.timeToLive = nil
            options.negativeTimeToLive = nil
        }
        try await withCache(clock: clock, options: endless) { cache in
            try cache.set("old", for: "present")
            _ = try? await cache.value(for: "absent") { throw NotFound() }
            clock.advance(by: .seconds(365 * 86_400))
            #expect(cache.cached("present") == "old")
            await #expect(throws: NotFound.self) { try await cache.value(for: "absent") { "new" } }
        }
    }

    enum Chooser: CaseIterable { case cache, call, loader }

    @Test(arguments: Chooser.allCases)
    func `a shorter time to live ends the entries of the former release, unless theirs was chosen`(chooser: Chooser)
        throws
    {
        try simulate { clock in
            let tier = MemoryCacheTier(clock: clock)
            let day = Duration.seconds(86_400)
            try await withCacheService(CacheService(tier: tier, clock: clock)) { former in
                let cache: SharedCache<String, String> = try former.sharedCache("c") { $0.options.timeToLive = day * 2 }
                let options = chooser == .call ? cache.options.with { $0.timeToLive = day } : nil
                _ = try await cache.value(for: "k", options: options) { context in
                    if chooser == .loader { context.timeToLive = day }
                    return "old"
                }
            }
            try await withCacheService(CacheService(tier: tier, clock: clock)) { next in
                let cache: SharedCache<String, String> = try next.sharedCache("c") { $0.options = tenSeconds }
                #expect(try await cache.value(for: "k") { "new" } == "old")
                try await clock.sleep(for: .seconds(11))
                #expect(try await cache.value(for: "k") { "new" } == (chooser == .cache ? "new" : "old"))
            }
        }
    }

    @Test
    func `a queued change outlasts the time to live, and then has that of its cache`() throws {
        let source = Source()
        let journals = Kept<PaperJournal>()
        try simulateNodes(2) { configuration in
            guard journals.all.isEmpty else { return }
            journals.add(PaperJournal())
            configuration.writing = .behind(source, journal: journals.all[0])
        } _: { shared, nodes in
            source.fail { _ in Failure() }
            try await nodes[0].cache.writeToSource("queued", for: "k")
            try await shared.clock.sleep(for: .seconds(30))
            #expect(try await nodes[1].value("k", "older") == "queued")
            source.fail(nil)
            try await shared.clock.wait { source.rows["k"] == "queued" }
            try await shared.clock.sleep(for: .seconds(15))
            #expect(try await nodes[1].value("k", "later") == "later")
        }
    }
}
