// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Several messages of the bus in one round trip")
struct BusBatchTests {
    /// A bus with a round trip of 10 ms, which fails after it has delivered a part of its first batch.
    private struct BrokenBus: BatchingBus {
        let shared: Shared
        let delivers: Int
        let batches = Kept<[[UInt8]]>()

        func run() {}

        func publish(_ message: [UInt8]) async throws { try await self.publish(all: [message]) }

        func publish(all messages: [[UInt8]]) async throws {
            let fails = messages.count > 1 && self.batches.all.isEmpty
            if messages.count > 1 { self.batches.add(messages) }
            try await self.shared.clock.sleep(for: .milliseconds(10))
            for message in messages.prefix(fails ? self.delivers : .max) { try await self.shared.bus.publish(message) }
            if fails { throw CacheError(.tierUnavailable, "the reply is lost") }
        }

        func subscribe(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription {
            self.shared.bus.subscribe(onEvent)
        }
    }

    @Test("a batch that fails is sent again, and its removals reach all caches", arguments: [0, 4, Int.max])
    func failedBatch(delivered: Int) throws {
        try simulate { clock in
            let shared = Shared(clock: clock)
            let bus = BrokenBus(shared: shared, delivers: delivered)
            let writer = try CacheService(tier: shared.tier, bus: bus, clock: clock)
            let reader = try CacheService(tier: shared.tier, bus: shared.bus, clock: clock)
            let written = try Self.tenCaches(of: writer)
            let read = try Self.tenCaches(of: reader)
            try await withCacheService(writer) { _ in
                try await withCacheService(reader) { _ in
                    for cache in read {
                        for key in ["removed", "kept"] { _ = try await cache.value(for: key) { "old" } }
                    }
                    try await withThrowingDiscardingTaskGroup { group in
                        for cache in written { group.addTask { try await cache.remove("removed") } }
                    }
                    try await clock.sleep(for: .seconds(2))

                    #expect(bus.batches.all.count == 2 && bus.batches.all.first == bus.batches.all.last)
                    #expect(writer.failures.isEmpty)
                    // A gap in the numbers of the messages would make the reader ask the tier.
                    shared.tier.fault = .fail
                    for cache in read {
                        #expect(cache.cached("removed") == nil)
                        #expect(cache.cached("kept") == "old")
                    }
                }
            }
        }
    }

    private static func tenCaches(of service: CacheService) throws -> [SharedCache<String, String>] {
        try (1...10).map { try service.sharedCache("cache\($0)", of: String.self, keyedBy: String.self) }
    }
}
