// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// What lies on the server, and what others have put there.
@Suite("Layout of a cache on Redis", .timeLimit(.minutes(15)))
struct LayoutTests {
    @Test
    func `what redis-cli shows is what the page of the architecture says`() async throws {
        #expect(RedisCacheTier.defaultPrefix == "hfc:")
        let bench = try await CacheBench.shared()
        let version = try #require(try await bench.tier.put(CacheEntry.write("k", "envelope", token: 42)).version)
        let digits = String(version)
        #expect(digits.count == 16)
        let token = "00000000000000000042"
        let entry = CacheLayout.sealed("HFC2V \(digits) \(token) \(digits)") + "envelope"
        #expect(try bench.ask("", ["GET", bench.at("n:k")]) == entry)
        let ttl = try #require(Int(try bench.ask("", ["PTTL", bench.at("n:k")])))
        #expect((30_000...60_000).contains(ttl))

        let removed = try await bench.tier.remove(["k"], in: "n", keepFor: .seconds(300))[0]
        let tombstone = CacheLayout.sealed("HFC2T \(removed) 00000000000000000000 \(removed)")
        #expect(try bench.ask("", ["GET", bench.at("n:k")]) == tombstone)
        let last = try #require(
            try await bench.tier.put(CacheEntry.write("k", "e", life: .seconds(9), token: 42)).version
        )
        let ending = try bench.ask("", ["GET", bench.at("n:k")])
        #expect(ending.hasPrefix("HFC2G \(last) \(token) \(last) "))
        #expect(ending.hasSuffix("\ne") && ending.utf8.count == 88)
        #expect(try #require(Int(try bench.ask("", ["PTTL", bench.at("n:k")]))) > 200_000)

        let tag = try await bench.tier.invalidate(.tag("t"), in: "a:b{c}%", keepFor: .seconds(60))
        #expect(try bench.ask("", ["GET", bench.at("{a%3Ab%7Bc%7D%25}:t:t")]) == "\(tag)")
        let all = try await bench.tier.invalidate(.all, in: "a:b{c}%", keepFor: .seconds(60))
        let prefix = try await bench.tier.invalidate(.prefix("users/"), in: "a:b{c}%", keepFor: .seconds(60))
        let generations = try bench.ask("", ["GET", bench.at("{a%3Ab%7Bc%7D%25}:m")])
        #expect(generations.hasPrefix("HFC1M \(prefix) \(all)\n") && generations.contains(" 0006 \0epoch\n\(prefix) "))
        #expect(generations.hasSuffix(" 0006 users/\n"))
        // Nothing stays for ever.
        for key in try bench.ask("", ["KEYS", bench.at("*")]).split(separator: "\n") {
            #expect(try #require(Int(try bench.ask("", ["PTTL", String(key)]))) > 0, "\(key)")
        }
    }

    @Test
    func `a head of which any single bit changed is no entry, for readers and for writers (C3)`() async throws {
        let bench = try await CacheBench.shared()
        let version = try #require(try await bench.tier.put(CacheEntry.write("k", "envelope", token: 42)).version)
        let bits = 8 * CacheLayout.sealed("HFC2V \(version) 00000000000000000042 \(version)").utf8.count
        let flip = """
            local value = redis.call('GET', KEYS[1])
            for number = 0, tonumber(ARGV[1]) - 1 do
              local at = math.floor(number / 8) + 1
              local byte = bit.bxor(string.byte(value, at), bit.lshift(1, number % 8))
              local damaged = string.sub(value, 1, at - 1) .. string.char(byte) .. string.sub(value, at + 1)
              redis.call('SET', KEYS[1] .. number, damaged, 'PX', 60000)
            end
            """
        _ = try bench.ask("", ["EVAL", flip, "1", bench.at("n:k"), String(bits)])
        let keys = (0..<bits).map { "k\($0)" }
        for start in stride(from: 0, to: bits, by: CacheLimits.maximumBatch) {
            let some = Array(keys[start..<min(bits, start + CacheLimits.maximumBatch)])
            let entries = try await bench.tier.read(some, in: "n").entries
            let writes = some.map { CacheEntry.write($0, "late", if: .version(version), token: 43) }
            for ((key, entry), reply) in zip(zip(some, entries), try await bench.tier.write(writes, in: "n")) {
                #expect(entry == .absent, "bit \(key)")
                #expect(reply == .refused(version: 0), "bit \(key)")
            }
        }
        #expect(try await bench.tier.get("k").payload == Array("envelope".utf8))
    }

    @Test
    func `what is not ours reads as absent, also in a batch, and is overwritten only where that is said`() async throws
    {
        try await CacheLayout.leavesOthersAlone(try await CacheBench.shared())
    }

    @Test
    func `generations that cannot be read make everything invalid, and invalidations make new ones`() async throws {
        try await CacheLayout.doubtsMarks(try await CacheBench.shared())
        try await CacheLayout.doubtsTags(try await CacheBench.shared())
    }

    @Test
    func `versions that no clock has given are damage, and the next write makes it good`() async throws {
        try await CacheLayout.doubtsVersions(try await CacheBench.shared())
    }

    @Test(arguments: ["", "other:", "odd*[x]^-:", "%:"])
    func `a prefix keeps caches on one server apart`(prefix: String) async throws {
        let server = try await SharedServers.redis.value
        let url = server.url + "?timeout=60s"
        let (ours, usual) = (try CacheEntry.tier(url, prefix: prefix), try CacheEntry.tier(url, prefix: "usual:"))
        let name = CacheEntry.channel()
        _ = try await ours.put(CacheEntry.write("k", "ours"), in: name)
        _ = try await usual.put(CacheEntry.write("k", "usual"), in: name)
        #expect(try await ours.get("k", in: name).payload == Array("ours".utf8))
        #expect(try await usual.get("k", in: name).payload == Array("usual".utf8))
        #expect(try await ours.keys(in: name, prefix: "", after: nil).keys.count <= 1)
        var (cursor, found) = (String?.none, [String]())
        repeat {
            let page = try await ours.keys(in: name, prefix: "k", after: cursor)
            found += page.keys
            cursor = page.next
        } while cursor != nil
        #expect(found == ["k"])
    }
}
