// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTesting
import Synchronization
import Testing

/// Gives values and keys access to the cache that contains them.
private final class CacheAccess: Sendable {
    let cache = Mutex<Cache<AskingKey, AskingValue>?>(nil)
    let ended = Mutex(0)

    func ask(about key: AskingKey) {
        guard let cache = self.cache.withLock({ $0 }) else { return }
        _ = cache.contains(key)
        _ = cache.cached(key)
    }
}

/// A value that reads the cache when it is freed.
private final class AskingValue: Sendable {
    let key: AskingKey

    init(_ key: AskingKey) { self.key = key }

    deinit {
        self.key.access.ended.withLock { $0 += 1 }
        self.key.access.ask(about: self.key)
    }
}

/// An error that reads the cache when it is freed.
private final class AskingError: Error {
    let key: AskingKey

    init(_ key: AskingKey) { self.key = key }

    deinit {
        self.key.access.ended.withLock { $0 += 1 }
        self.key.access.ask(about: self.key)
    }
}

/// A key that reads the cache when its text is made.
private struct AskingKey: CacheKey, Hashable {
    let text: String
    let access: CacheAccess

    init(_ text: String, _ access: CacheAccess) { (self.text, self.access) = (text, access) }

    init?(cacheKey: String) { self.init(cacheKey, CacheAccess()) }

    var cacheKey: String {
        self.access.ask(about: self)
        return self.text
    }

    static func == (left: AskingKey, right: AskingKey) -> Bool { left.text == right.text }

    func hash(into hasher: inout Hasher) { hasher.combine(self.text) }
}

@Suite("Code of the user runs without a lock of the cache, and may use that cache")
struct OutsideOfLocksTests {
    @Test("when a value is freed after any kind of removal, for the text of a key, and in a weigher")
    func sameCache() async throws {
        let clock = ManualClock()
        let access = CacheAccess()
        let service = try CacheService(clock: clock)
        let cache = try service.cache("test", of: AskingValue.self, keyedBy: AskingKey.self) { configuration in
            configuration.capacity = .weight(8)
            configuration.shards = 1
            configuration.weigher = { key, _ in
                access.ask(about: key)
                return 1
            }
        }
        access.cache.withLock { $0 = cache }
        defer { access.cache.withLock { $0 = nil } }
        let keys = (0..<40).map { AskingKey("key \($0)", access) }
        for key in keys { try cache.set(AskingValue(key), for: key) }
        let evicted = access.ended.withLock { $0 }
        #expect(evicted >= 32)
        for key in keys { try cache.set(AskingValue(key), for: key) }
        for key in keys.prefix(20) { cache.remove(key) }
        for key in keys.prefix(6) { try cache.set(AskingValue(key), for: key) }
        cache.invalidate(prefix: "key 1")
        #expect(cache.cached(keys[1]) == nil)
        try cache.update(keys[2]) { _ in nil }
        cache.invalidate(tag: "none")
        cache.invalidateAll()
        #expect(cache.statistics().weight == 0)
        var options = CacheOptions()
        options.timeToLive = .seconds(1)
        options.jitter = 0
        for key in keys.prefix(4) { try cache.set(AskingValue(key), for: key, options: options) }
        clock.advance(by: .seconds(2))
        #expect(cache.cached(keys[0]) == nil)
        let loaded = try await withCacheService(service) { _ in
            try await cache.value(for: keys[1], options: options) { AskingValue(keys[1]) }.key
        }
        #expect(loaded == keys[1])
        cache.invalidateAll()
        let ended = access.ended.withLock { $0 }
        #expect(ended == 91)
    }

    @Test("when a remembered error is freed after any kind of removal")
    func errors() async throws {
        let clock = ManualClock()
        let access = CacheAccess()
        let service = try CacheService(clock: clock)
        let cache = try service.cache("test", of: AskingValue.self, keyedBy: AskingKey.self) { configuration in
            configuration.shards = 1
            configuration.options.errorBackoff = .seconds(10)
        }
        access.cache.withLock { $0 = cache }
        defer { access.cache.withLock { $0 = nil } }
        let keys = (0..<5).map { AskingKey("key \($0)", access) }
        try await withCacheService(service) { _ in
            func fail(_ key: AskingKey) async {
                _ = try? await cache.value(for: key) { throw AskingError(key) }
            }
            for key in keys { await fail(key) }
            let kept = access.ended.withLock { $0 }
            #expect(kept == 0)
            try cache.set(AskingValue(keys[0]), for: keys[0])
            cache.remove(keys[1])
            clock.advance(by: .seconds(20))
            // Expired, and followed by another error.
            await fail(keys[2])
            // Expired, and removed by a sweep.
            clock.advance(by: .seconds(20))
            let isSwept = await eventually { access.ended.withLock { $0 } == 6 }
            #expect(isSwept)
            await fail(keys[3])
            cache.invalidateAll()
        }
        // The value was freed too.
        let ended = access.ended.withLock { $0 }
        #expect(ended == 8)
    }

    @Test("an invalidation of a prefix keeps values that are set after it")
    func prefix() async throws {
        let service = try CacheService()
        let cache = try service.cache("test", of: Int.self, keyedBy: String.self)
        for number in 0..<100 { try cache.set(number, for: "a/\(number)") }
        try cache.set(1, for: "b/1")
        cache.invalidate(prefix: "a/")
        #expect((0..<100).allSatisfy { cache.cached("a/\($0)") == nil })
        #expect(cache.cached("b/1") == 1)
        try cache.set(7, for: "a/7")
        #expect(cache.cached("a/7") == 7)
    }
}
