// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import InMemoryLogging
import Logging
import Testing

@Suite
struct CacheLoggingTests {
    private let handler = InMemoryLogHandler()

    private var observer: CacheLoggingObserver {
        var logger = Logger(label: "test") { [handler] _ in handler }
        logger.logLevel = .trace
        return CacheLoggingObserver(logger: logger)
    }

    @Test
    func `a cache that is run with the observer logs its loads, and neither keys nor values`() async throws {
        try await withCacheService(observer: self.observer) { caches in
            let cache = try caches.cache("pages", of: String.self, keyedBy: String.self)
            #expect(try await cache.value(for: "canary-key") { "canary-value" } == "canary-value")
            await #expect(throws: Failure.self) { try await cache.value(for: "b") { throw Failure() } }
        }
        let entries = self.handler.entries
        #expect(entries.contains { "\($0.message)" == "loaded" && $0.level == .debug })
        #expect(entries.contains { "\($0.message)" == "load failed" && $0.level == .info })
        #expect(entries.allSatisfy { $0.metadata["cache"] == "pages" })
        #expect(!entries.contains { "\($0.message) \($0.metadata)".contains("canary") })
    }

    @Test
    func `each event is one line, and outages and lost changes are warnings or worse`() {
        let (error, time) = (Failure(), Duration.seconds(1))
        let daily: [CacheEvent] = [
            .loaded(cache: "c", duration: time, isBackground: true),
            .loadFailed(cache: "c", duration: time, error: error),
            .loadAbandoned(cache: "c"), .loadSuperseded(cache: "c"), .staleServed(cache: "c", reason: .error),
            .unlockedFill(cache: "c", error: error), .tierFailed(cache: "c", error: error),
            .unreadable(cache: "c"), .unshared(cache: "c"), .timed(cache: "c", step: .tierRead, duration: time),
            .written(cache: "c", count: 1, duration: time), .writeFailed(cache: "c", count: 1, error: error),
            .writesLeft(cache: "c", count: 1), .journalTorn(cache: "c", bytes: 1),
        ]
        let serious: [CacheEvent] = [
            .tierOutage(tier: "t", error: error),
            .invalidationFailed(cache: "c", error: error),
            .bulkheadFull(cache: "c"), .deadLettersFull(cache: "c"),
            .writeParked(cache: "c", attempts: 3, error: error),
            .journalUnreadable(cache: "c", count: 1),
            .journalFailed(cache: "c", error: error), .journalNotShortened(cache: "c", error: error),
        ]
        for event in daily + serious { self.observer.observe(event) }
        let levels = self.handler.entries.map(\.level)
        #expect(levels.count == daily.count + serious.count)
        #expect(levels.prefix(daily.count).allSatisfy { $0 < .warning })
        #expect(levels.suffix(serious.count).allSatisfy { $0 >= .warning })
    }
}
