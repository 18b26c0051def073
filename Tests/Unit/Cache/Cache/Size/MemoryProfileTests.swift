// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastSystem
import HoldfastTesting
import Synchronization
import Testing

@Suite("Capacity in bytes and profiles of memory", .timeLimit(.minutes(15)))
struct MemoryProfileTests {
    /// A value that says how large it is, and runs a closure when it is asked.
    private struct Sized: MemorySized, Sendable {
        let bytes: Int
        var onAsking: @Sendable () -> Void = {}

        var heapBytes: Int {
            self.onAsking()
            return self.bytes
        }
    }

    private let clock = ManualClock()
    private let service: CacheService

    init() throws { self.service = try CacheService(tier: MemoryCacheTier(clock: self.clock), clock: self.clock) }

    private func cache(
        _ capacity: CacheCapacity,
        named name: String = "test",
        configure: (inout CacheConfiguration<String, Sized>) -> Void = { _ in }
    ) throws -> Cache<String, Sized> {
        try self.service.cache(name) {
            $0.capacity = capacity
            configure(&$0)
        }
    }

    @Test("a capacity in bytes holds with each policy, and needs no weigher", arguments: Eviction.all.map(\.name))
    func capacity(policy: String) throws {
        let cache = try self.service.cache("test", of: String.self, keyedBy: Int.self) {
            $0.capacity = .bytes(100_000)
            $0.options.timeToLive = nil
            $0.eviction = Eviction.all.first { $0.name == policy } ?? .lru
        }
        for key in 0..<1000 { try cache.set(String(repeating: "x", count: 1000), for: key % 400) }
        try cache.set(String(repeating: "x", count: 100_000), for: -1)
        let statistics = cache.statistics()
        #expect((75...90).contains(statistics.count) && (95_000...100_000).contains(statistics.bytes))
        #expect(statistics.capacityBytes == 100_000 && statistics.tooHeavy == 1 && !cache.contains(-1))
        cache.invalidateAll()
        #expect(cache.statistics().bytes == 0)
    }

    @Test("lifetimes, tags and keys without a value take bytes too")
    func overhead() async throws {
        let cache = try self.cache(.bytes(1 << 20)) { $0.options.timeToLive = nil }
        var (options, sizes) = (CacheOptions(), [Int]())
        options.timeToLive = .seconds(60)
        var tagged = options
        tagged.tags = ["a", "b"]
        for options in [nil, options, tagged, nil] {
            try cache.set(Sized(bytes: 0), for: "k", options: options)
            sizes.append(cache.statistics().bytes)
        }
        #expect(sizes[0] > 100 && sizes[0] < sizes[1] && sizes[1] < sizes[2] && sizes[3] == sizes[0])
        options.negativeTimeToLive = .seconds(60)
        await #expect(throws: NotFound.self) {
            try await withCacheService(self.service) { _ in
                try await cache.value(for: String(repeating: "k", count: 5000), options: options) { throw NotFound() }
            }
        }
        #expect(cache.statistics().bytes > 5000)
    }

    @Test("a weigher takes the place of the estimate in a capacity in bytes, and cannot pin or overflow")
    func weigher() throws {
        let cache = try self.cache(.bytes(10_000)) { $0.weigher = { _, value in value.bytes - 1_000_000 } }
        try cache.set(Sized(bytes: 1_002_000), for: "a")
        #expect((2100...2300).contains(cache.statistics().bytes))
        try cache.set(Sized(bytes: .max), for: "huge")
        for key in 0..<500 { try cache.set(Sized(bytes: 0), for: "\(key)") }
        #expect(cache.statistics().count < 100 && cache.statistics().tooHeavy == 1)
    }

    @Test("a shared cache keeps its capacity in bytes, and finds the rest in the tier")
    func shared() async throws {
        let cache = try self.service.sharedCache("test", of: String.self, keyedBy: String.self) {
            $0.capacity = .bytes(20_000)
        }
        try await withCacheService(self.service) { _ in
            let text = String(repeating: "x", count: 2000)
            for key in 0..<50 { try await cache.set(text, for: "page/\(key)") }
            for key in 0..<50 { #expect(try await cache.get("page/\(key)") == text) }
        }
        let profile = cache.memoryProfile()
        #expect((1...9).contains(profile.entries) && profile.bytes <= 20_000 && profile.groups.map(\.name) == ["page"])
    }

    @Test("a type that states its size may use the cache")
    func outsideOfLocks() throws {
        for (name, capacity) in [("bytes", CacheCapacity.bytes(10_000)), ("entries", .entries(10))] {
            let cache = try self.cache(capacity, named: name)
            try cache.set(Sized(bytes: 1000) { [weak cache] in cache?.remove("other") }, for: "k")
            #expect(cache.statistics().bytes > 1000 && cache.memoryProfile().bytes > 1000)
        }
    }

    @Test("without a capacity in bytes, only statistics measure, and they keep their sample for 10 s")
    func statistics() throws {
        let (cache, asked) = (try self.cache(.entries(10_000)), Counter())
        for key in 0..<5000 { try cache.set(Sized(bytes: 1000) { asked.next() }, for: "\(key)") }
        #expect(cache.cached("1") != nil && asked.value == 0)
        let statistics = cache.statistics()
        #expect((5_500_000...6_500_000).contains(statistics.bytes) && statistics.capacityBytes == nil)
        #expect((900...1000).contains(asked.value))
        for key in 0..<5000 { try cache.set(Sized(bytes: 3000), for: "\(key)") }
        #expect(cache.statistics().bytes == statistics.bytes)
        self.clock.advance(by: .seconds(10))
        #expect(cache.statistics().bytes == statistics.bytes + 10_000_000)
    }

    @Test("a few entries in the tables of many are no reason for a new sample")
    func emptied() throws {
        let (cache, asked) = (try self.cache(.entries(10_000)), Counter())
        for key in 0..<1000 { try cache.set(Sized(bytes: 1000), for: "\(key)") }
        cache.invalidateAll()
        for key in 1...5 {
            try cache.set(Sized(bytes: 1000) { asked.next() }, for: "\(key)")
            #expect(cache.statistics().bytes > key * 1000)
        }
        #expect(asked.value == 1)
    }

    @Test("a value with memory behind a pointer, such as a ByteBuffer, is reported as incomplete")
    func pointers() throws {
        final class Storage: @unchecked Sendable { var bytes = UnsafeMutableRawPointer(bitPattern: 16) }
        let cache = try self.service.cache("buffers", of: Storage.self, keyedBy: Int.self)
        try cache.set(Storage(), for: 1)
        #expect(cache.memoryProfile().incomplete == 1)
    }

    @Test("a profile has the groups and the largest entries, and is not a read")
    func profile() throws {
        let cache = try self.cache(.entries(1000))
        _ = try self.cache(.entries(5), named: "empty")
        for key in 0..<100 { try cache.set(Sized(bytes: 1000 + key), for: "user/\(key)") }
        for key in 0..<3 { try cache.set(Sized(bytes: 1_000_000 + key), for: "image:\(key)/a") }
        for key in ["plain", "/path"] { try cache.set(Sized(bytes: 0), for: key) }
        let profiles = self.service.memoryProfiles(largest: 4)
        #expect(profiles.map(\.cache) == ["empty", "test"] && profiles[0].bytes == 0 && profiles[0].groups.isEmpty)
        let profile = profiles[1]
        #expect(profile.entries == 105 && !profile.isSampled && profile.incomplete == 0)
        #expect(
            profile.groups.map(\.name) == ["image", "user", "other"] && profile.groups.map(\.entries) == [3, 100, 2]
        )
        #expect(profile.largest.map(\.key) == ["image:2/a", "image:1/a", "image:0/a", "user/99"])
        #expect(profile.bytes == cache.statistics().bytes && cache.statistics().hits == 0)
        #expect(profile.description.hasPrefix("test: 3.0 MiB in 105 entries, capacity 1000 entries\n  GROUP"))
        #expect(
            cache.memoryProfile(largest: -1).largest.isEmpty && cache.memoryProfile(largest: .max).largest.count == 100
        )
    }

    @Test("groups of the user are bounded in number and length, and what cannot be measured is reported")
    func groups() throws {
        let cache = try self.service.cache("test", of: (@Sendable () -> Int).self, keyedBy: Int.self) {
            $0.group = { "\($0)" + String(repeating: "é", count: 100) }
        }
        for key in 0..<5000 { try cache.set({ key }, for: key) }
        let profile = cache.memoryProfile()
        #expect(profile.groups.count == 65 && profile.groups.last?.name == "other")
        #expect(profile.groups.allSatisfy { $0.name.utf8.count <= 64 && !$0.name.contains("\u{FFFD}") })
        #expect(profile.groups.reduce(0) { $0 + $1.entries } == 5000)
        #expect(profile.incomplete == 5000 && profile.description.contains("may be larger"))
    }

    @Test("a large cache is sampled fairly, and says so", arguments: [CacheCapacity.entries(100_000), .bytes(1 << 40)])
    func sampled(capacity: CacheCapacity) throws {
        let cache = try self.cache(capacity)
        for key in 0..<39_999 { try cache.set(Sized(bytes: key % 4 == 0 ? 9000 : 1000), for: "\(key % 4)/\(key)") }
        if capacity.isBytes { try cache.set(Sized(bytes: 1 << 30), for: "one/large") }
        let profile = cache.memoryProfile()
        #expect(profile.isSampled && profile.examined <= 10_010 && profile.description.contains("from a sample of"))
        let group = try #require(profile.groups.first { $0.name == "0" })
        #expect((9000...11_000).contains(group.entries) && (82_000_000...102_000_000).contains(group.bytes))
        guard capacity.isBytes else { return }
        #expect(profile.bytes == cache.statistics().weight && profile.largest.first?.key == "one/large")
        #expect(profile.groups.first?.name == "one" && profile.groups.first?.entries == 1)
    }

    @Test("a profile survives JSON, its text is safe for a terminal, and other JSON is refused")
    func json() throws {
        let cache = try self.cache(.bytes(.max))
        try cache.set(Sized(bytes: 10), for: "\u{1B}[2J\"/" + String(repeating: "x", count: 5000))
        let profile = cache.memoryProfile()
        func read(_ text: String) -> MemoryProfile? { JSONText(text.utf8).flatMap { MemoryProfile(json: $0) } }
        let text = profile.json.text
        #expect(read(text) == profile && read("{\"new\":[{}]," + text.dropFirst()) == profile)
        #expect(profile.largest.first?.key.utf8.count == 256 && !profile.description.contains("\u{1B}"))
        for (old, new) in [("\"entries\":1", "\"entries\":-1"), ("\"bytes\"}", "\"x\"}"), ("[{", "[1,{"), (text, "[]")]
        {
            #expect(read(text.replacing(old, with: new)) == nil, "\(new)")
        }
    }

    @Test("sizes are written in their largest unit")
    func sizes() {
        let texts = [0, 1023, 1536, 1_048_575, 64 << 20, 5 << 40].map(ByteText.text)
        #expect(texts == ["0 B", "1023 B", "1.5 KiB", "1.0 MiB", "64.0 MiB", "5.0 TiB"])
    }
}
