// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Callers get the loaded value, whatever settings the loader makes.
@Suite("Settings of a loader", .timeLimit(.minutes(15)))
struct LoaderSettingsTests {
    private static let options = CacheOptions().with {
        $0.timeToLive = .seconds(300)
        $0.jitter = 0
    }

    /// Settings that are out of range, and whether the value is stored in spite of them.
    private static let settings: [(name: String, isKept: Bool, say: @Sendable (LoadContext<String>) -> Void)] = [
        ("max-age=0", false, { $0.timeToLive = .zero }),
        ("a token that ended", false, { $0.timeToLive = .seconds(30 - 60) }),
        ("an idle time of zero", true, { $0.options.idleTimeToLive = .zero }),
        (
            "no end, but stale times", true,
            { context in
                context.options = context.options.with {
                    $0.timeToLive = nil
                    $0.staleIfError = .seconds(60)
                    $0.refreshAhead = .after(fraction: 0.5)
                }
            }
        ),
        ("jitter that is no number", true, { $0.options.jitter = .nan }),
        (
            "times below zero", true,
            { context in
                context.options = context.options.with {
                    ($0.staleWhileRevalidate, $0.staleIfError) = (.seconds(-1), .seconds(-1))
                    ($0.errorBackoff, $0.negativeTimeToLive) = (.seconds(-1), .seconds(-1))
                }
            }
        ),
        ("a refresh after the end", true, { $0.options.refreshAhead = .after(fraction: 1.5) }),
    ]

    @Test(
        "callers get the value whatever the loader sets, and corrected settings are counted",
        arguments: settings.indices
    )
    func values(index: Int) async throws {
        let (name, isKept, say) = Self.settings[index]
        try await withCache(options: Self.options) { cache in
            let value = try await cache.value(for: "k") { context in
                say(context)
                return "loaded"
            }
            #expect(value == "loaded", "\(name)")
            #expect(cache.contains("k") == isKept, "\(name)")
            let statistics = cache.statistics()
            #expect(statistics.adjustedLoads == 1 && statistics.loads == 1 && statistics.loadFailures == 0, "\(name)")
        }
    }

    @Test("a value that is stale from the beginning is stored if the options allow stale values")
    func staleAtOnce() async throws {
        try await withCache(options: Self.options.with { $0.staleIfError = .seconds(60) }) { cache in
            _ = try await cache.value(for: "k") { context in
                context.timeToLive = .zero
                return "first"
            }
            let second = try await cache.value(for: "k") { throw Failure() }
            #expect(second == "first")
        }
    }

    @Test("the absence of a value has its own time to live, whatever the loader sets for values")
    func negative() async throws {
        try await withCache(options: Self.options.with { $0.negativeTimeToLive = .seconds(5) }) { cache in
            let runs = Counter()
            for _ in 0..<2 {
                await #expect(throws: NotFound.self) {
                    try await cache.value(for: "k") { context in
                        runs.next()
                        context.timeToLive = .zero
                        throw NotFound()
                    }
                }
            }
            #expect(runs.value == 1)
        }
    }

    /// Tags that a tier does not accept.
    private static let tags: [Set<String>] = [
        Set((1...33).map { "product/\($0)" }), [""], [String(repeating: "a long title ", count: 10)],
    ]

    @Test("in a cache of one process, tags of any number and length work", arguments: tags)
    func localTags(tags: Set<String>) async throws {
        try await withCache(options: Self.options) { cache in
            let values = try await cache.values(for: ["a", "b"]) { keys, context in
                context.tags = tags
                return Dictionary(uniqueKeysWithValues: keys.map { ($0, "loaded") })
            }
            #expect(values == ["a": "loaded", "b": "loaded"])
            #expect(cache.contains("a") && cache.contains("b"))
            cache.invalidate(tag: try #require(tags.max()))
            #expect(cache.cached("a") == nil && cache.cached("b") == nil)
        }
    }

    @Test("a value with tags that a tier does not accept stays in this process, and is counted", arguments: tags)
    func sharedTags(tags: Set<String>) async throws {
        try await withNodes(2) { (_, nodes) async throws in
            let value = try await nodes[0].cache.value(for: "k") { context in
                context.tags = tags
                return "loaded"
            }
            #expect(value == "loaded" && nodes[0].cache.cached("k") == "loaded")
            #expect(nodes[0].statistics.unshared == 1)
            #expect(try await nodes[1].value("k", "other") == "other")
        }
    }
}

/// Keys that a dictionary never finds.
@Suite("Keys that are not equal to themselves", .timeLimit(.minutes(15)))
struct UnequalKeyTests {
    private struct Coordinate: Hashable, Sendable {
        var latitude: Double
    }

    private static let nowhere = Coordinate(latitude: .nan)

    @Test("are loaded for each caller, and are not kept")
    func loads() async throws {
        let clock = ManualClock()
        let service = try CacheService(clock: clock)
        let cache = try service.cache("places", of: String.self, keyedBy: Coordinate.self)
        try await withCacheService(service) { _ in
            for _ in 0..<3 {
                let value = try await cache.value(for: Self.nowhere) { "loaded" }
                #expect(value == "loaded")
                await #expect(throws: Failure.self) { try await cache.value(for: Self.nowhere) { throw Failure() } }
            }
            try cache.set("set", for: Self.nowhere)
            #expect(cache.statistics().count == 0 && cache.statistics().loads == 3)
            #expect(cache.remembered == 0)
        }
    }

    @Test("count as abandoned only while their loaders run")
    func abandoned() async throws {
        let service = try CacheService(clock: ManualClock())
        let cache = try service.cache("places", of: String.self, keyedBy: Coordinate.self)
        try await withCacheService(service) { _ in
            let gate = Gate()
            let caller = Task {
                try await cache.value(for: Self.nowhere) {
                    await gate.pass()
                    return "late"
                }
            }
            await gate.arrived()
            caller.cancel()
            await #expect(throws: CancellationError.self) { try await caller.value }
            #expect(cache.remembered == 1)
            gate.open()
            #expect(await eventually { cache.remembered == 0 })
        }
    }

    @Test("can be scheduled for removal, and cannot be written to the source")
    func plans() async throws {
        let clock = ManualClock()
        let service = try CacheService(clock: clock)
        let cache = try service.cache("places", of: String.self, keyedBy: Coordinate.self)
        try await withCacheService(service) { _ in
            let plans = try (0..<3).map { _ in try cache.remove(Self.nowhere, after: .seconds(1)) }
            #expect(plans.allSatisfy { $0.isPending })
            clock.advance(by: .seconds(2))
            #expect(await eventually { !plans.contains { $0.isPending } })
        }
    }
}
