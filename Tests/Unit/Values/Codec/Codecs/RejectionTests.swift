// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCodec
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Why a service rejects an entry", .timeLimit(.minutes(15)))
struct RejectionTests {
    private final class Observer: CacheObserver {
        let seen = Mutex<[RejectedValue]>([])

        func observe(_ event: CacheEvent) {}
        func observe(_ rejected: RejectedValue) { self.seen.withLock { $0.append(rejected) } }
    }

    private func check<Value>(
        _ codec: some CacheCodec<Value>,
        says expected: (reason: ValueRejection, detail: String),
        configure: (inout CacheConfiguration<String, Value>) -> Void = { _ in }
    ) async throws {
        let (tier, observer) = (MemoryCacheTier(), Observer())
        try await withCacheService(tier: tier) {
            try await $0.sharedCache("c", of: String.self, keyedBy: String.self).set("secret", for: "k")
        }
        let caches = try CacheService(tier: tier, observer: observer)
        let cache = try caches.sharedCache("c", keyedBy: String.self, codec: codec, configure: configure)
        let explanation = try await withCacheService(caches) { _ in
            _ = try await cache.get("k")
            return await cache.explain("k")
        }
        #expect(explanation.tier?.rejection == expected.reason)
        #expect(explanation.tier?.standing == .unreadable(expected.detail))
        #expect(observer.seen.withLock { $0.map(\.reason) } == [expected.reason])
        #expect(observer.seen.withLock { $0.map(\.detail) } == [expected.detail])
    }

    @Test func `the observer and the explanation give the same reason`() async throws {
        let json = JSONCacheCodec<String>()
        try await self.check(
            MessagePackCacheCodec<String>(),
            says: (.undecodable, "it was made by another codec (id 1)")
        )
        try await self.check(JSONCacheCodec<Int>(), says: (.schema, "it was written from another shape of its type"))
        try await self.check(JSONCacheCodec<Int>(), says: (.undecodable, "its codec cannot decode it")) {
            configuration in
            configuration.schemaVersion = 1
            configuration.readableSchemaVersions = [0]
        }
        try await self.check(json, says: (.tooLarge, "larger than maximumSharedValue")) { $0.maximumSharedValue = 4 }
        try await self.check(json, says: (.schema, "it has another schema version (0)")) { $0.schemaVersion = 2 }
        try await self.check(
            JSONSchemaCacheCodec<String>(JSONSchema(#"{"maxLength":2}"#)),
            says: (.invalid, "the validation of the cache rejects it")
        )
    }
}
