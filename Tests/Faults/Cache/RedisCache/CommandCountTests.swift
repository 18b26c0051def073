// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// What a cache costs its server, on one that nobody else asks.
@Suite("Cost of a cache on Redis", .fault, .timeLimit(.minutes(5)), .serialized)
struct CommandCountTests {
    @Test(.row("C1"))
    func `an entry above the size limit is rejected or reads as absent, and breaks no connection`() async throws {
        let bench = try await CacheBench.own()
        let size = RedisCacheTier.maximumPayload
        let largest = TierWrite(key: "largest", payload: Array(repeating: 7, count: size), timeToLive: .seconds(60))
        #expect(try await bench.tier.put(largest).version != nil)
        let error = await #expect(throws: CacheError.self) {
            try await bench.tier.put(
                TierWrite(key: "k", payload: Array(repeating: 7, count: size + 1), timeToLive: .seconds(60))
            )
        }
        #expect(error?.code == .invalidArgument && error?.message.contains("\(size)") == true)
        _ = try bench.ask("", ["SETRANGE", "hfc:n:foreign", "40000000", "x"])
        let version = try #require(try await bench.tier.put(CacheEntry.write("grown")).version)
        _ = try bench.ask("", ["SETRANGE", "hfc:n:grown", "40000000", "x"])
        let entries = try await bench.tier.read(["foreign", "largest", "grown", "largest"], in: "n").entries
        #expect(entries[0] == .absent)
        #expect(entries[1].payload == largest.payload && entries[3].payload == largest.payload)
        #expect(entries[2].payload == nil && entries[2].version == version)
    }

    @Test
    func `1,000 invalidated tags take one key each and an index, and entries need no keys for their tags`() async throws
    {
        let bench = try await CacheBench.own()
        let keys = (0..<500).map { "\($0)" }
        _ = try await bench.tier.write(keys.map { CacheEntry.write($0) }, in: "n")
        #expect(try bench.ask("", ["DBSIZE"]) == "500")
        for number in 0..<1000 {
            _ = try await bench.tier.invalidate(.tag("tag \(number)"), in: "n", keepFor: .seconds(600))
        }
        // Besides entries and tags: the generations, the index, the sorted set of tags, and up to 256 groups.
        #expect((1504...1759).contains(try #require(Int(try bench.ask("", ["DBSIZE"])))))
        // The common generations do not grow with tags.
        #expect(try bench.ask("", ["STRLEN", "hfc:{n}:m"]) == "86")
        #expect(try #require(Int(try bench.ask("", ["MEMORY", "USAGE", "hfc:{n}:t:tag 7"]))) < 200)
        // A prefix adds at most one line to the generations.
        for number in 0..<200 {
            _ = try await bench.tier.invalidate(.prefix("prefix \(number)/"), in: "n", keepFor: .seconds(600))
        }
        #expect(try #require(Int(try bench.ask("", ["STRLEN", "hfc:{n}:m"]))) < 64 * 60)
        #expect((1504...1759).contains(try #require(Int(try bench.ask("", ["DBSIZE"])))))
        // And it all goes.
        for number in 0..<1000 {
            let ttl = try #require(Int(try bench.ask("", ["PTTL", "hfc:{n}:t:tag \(number)"])))
            #expect(ttl > 0 && ttl <= 600_000)
        }
    }

    @Test
    func `one round trip reads a batch, and one writes it`() async throws {
        let bench = try await CacheBench.own()
        let keys = (0..<200).map { "\($0)" }
        _ = try await bench.tier.write(keys.map { CacheEntry.write($0) }, in: "n")
        func calls(_ command: String) throws -> Int {
            let lines = try bench.ask("", ["INFO", "commandstats"]).split(whereSeparator: \.isNewline)
            let line = lines.first { $0.hasPrefix("cmdstat_\(command):calls=") } ?? ""
            return Int(line.drop { $0 != "=" }.dropFirst().prefix { $0 != "," }) ?? 0
        }
        let load = TierReadPurpose.load(timeout: .seconds(30))
        _ = try await bench.tier.read([], in: "n", for: load)
        _ = try bench.ask("", ["CONFIG", "RESETSTAT"])
        _ = try await bench.tier.read(keys, in: "n", for: load)
        #expect(try calls("getrange") == 200)
        #expect(try calls("get") == 1)
        #expect(try calls("evalsha") == 0)
        _ = try await bench.tier.write(keys.map { CacheEntry.write($0) }, in: "n")
        #expect(try calls("evalsha") == 200)
        #expect(try calls("eval") == 0)
    }

    @Test
    func `invalidation generations are read before the entries`() async throws {
        let bench = try await CacheBench.own()
        try await bench.set("k")
        _ = try bench.ask("", ["CONFIG", "SET", "slowlog-log-slower-than", "0"])
        _ = try await bench.tier.get("k")
        let log = try bench.ask("", ["SLOWLOG", "GET", "10"])
        let generations = try #require(log.firstRange(of: "GET\nhfc:{n}:m"))
        let entries = try #require(log.firstRange(of: "GETRANGE\nhfc:n:k"))
        // The latest comes first.
        #expect(entries.lowerBound < generations.lowerBound)
    }
}
