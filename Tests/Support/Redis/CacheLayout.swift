// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastCore
import HoldfastOperators
import HoldfastRedis
package import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// A tier, and a way to ask the server that has a key.
package struct CacheBench: Sendable {
    package let tier: RedisCacheTier
    package let ask: @Sendable (String, [String]) throws -> String

    /// On the shared server, with a key prefix of its own.
    package static func shared() async throws -> CacheBench {
        let server = try await SharedServers.redis.value
        let prefix = SharedServers.uniqueName("layout") + ":"
        return CacheBench(tier: try CacheEntry.tier(server.url + "?timeout=20s", prefix: prefix)) { _, command in
            try server.execute(command)
        }
    }

    /// On a server of its own.
    package static func own(_ arguments: [String] = []) async throws -> CacheBench {
        let server = try await RedisServer(arguments: arguments)
        return CacheBench(tier: try CacheEntry.tier(server.url + "?timeout=10s")) { _, command in
            try server.execute(command)
        }
    }

    /// On the shared cluster, with a key prefix of its own.
    package static func cluster() async throws -> CacheBench {
        let servers = try await SharedRedisServers.cluster.value
        let prefix = SharedServers.uniqueName("layout") + ":"
        return CacheBench(tier: try CacheEntry.tier(servers.url + "?timeout=10s", prefix: prefix)) { key, command in
            try #require(try servers.owner(of: key)).execute(command)
        }
    }

    /// Where something lies.
    package func at(_ key: String) -> String { self.tier.prefix + key }

    /// Returns the write of a cache's entry in the namespace `n`.
    package static func entry(_ key: String, under mark: UInt64, tags: [String] = []) -> TierWrite {
        var envelope = Envelope(codec: 1)
        (envelope.generation, envelope.tags, envelope.payload) = (mark, tags, [0x31])
        return TierWrite(key: key, payload: envelope.encoded(for: key, in: "n"), timeToLive: .seconds(600))
    }

    /// Writes an entry under the current mark.
    package func set(_ key: String, tags: [String] = []) async throws {
        let mark = try await self.tier.read([], in: "n").marks.current
        _ = try await self.tier.put(Self.entry(key, under: mark, tags: tags))
    }

    package func invalidate(_ scope: InvalidationScope) async throws {
        _ = try await self.tier.invalidate(scope, in: "n", keepFor: .seconds(600))
    }

    /// Whether an entry is valid.
    package func admits(_ key: String) async throws -> Bool { try await CacheLayout.isValid(key, self) }

    /// Returns the keys of the marks.
    package func marks() throws -> [String] {
        try self.ask(self.at("{n}:m"), ["KEYS", self.at("{n}:*")]).split(separator: "\n").map(String.init).sorted()
    }

    /// Deletes keys, as a server that evicts them does.
    package func lose(_ keys: [String]) throws { for key in keys { _ = try self.ask(key, ["DEL", key]) } }
}

/// What a tier makes of what others have put in its place.
package enum CacheLayout {
    /// A head with its checksum.
    package static func sealed(_ head: String) -> String { "\(head) \(SHA1.hex(head).prefix(8))\n" }

    package static func leavesOthersAlone(_ bench: CacheBench) async throws {
        let (version, token) = ("0000000000000009", "00000000000000000007")
        let heads = [
            "HFC2V", "HFC2V \(version) \(token)", "HFC2X \(version) \(token) \(version)",
            "HFC1V \(version) \(token) \(version)", "HFC2V 000000000000000x \(token) \(version)",
            "HFC2V \(version) 0000000000000000000x \(version)", "HFC2V \(version) \(token) 000000000000000x",
            "HFC2V 9999999999999999 \(token) \(version)", "HFC2G \(version) \(token) \(version)",
            "HFC2G \(version) \(token) \(version) 000000000000000x",
        ]
        let seal = String(Self.sealed("HFC2V \(version) \(token) \(version)").suffix(9).dropLast())
        let unsealed = [
            "", " ", " \(seal)", " \(seal.uppercased())x", " \(seal)0", " \(seal.dropLast())", " 00000000", "  \(seal)",
        ]
        let foreign: [[String]] =
            heads.map { ["SET", Self.sealed($0) + "x"] }
            + unsealed.map { ["SET", "HFC2V \(version) \(token) \(version)\($0)\nx"] }.filter {
                $0[1] != Self.sealed("HFC2V \(version) \(token) \(version)") + "x"
            } + [
                ["SET", "plain text"], ["SET", "HFC2V \(version) \(token) \(version)"], ["SET", "\0\0\0\0"],
                ["LPUSH", "a"], ["HSET", "a", "b"], ["SADD", "a"], ["ZADD", "1", "a"], ["XADD", "*", "a", "b"],
            ]
        func key(_ number: Int) -> String { "foreign \(number)" }
        func place(_ number: Int) -> String { bench.at("n:\(key(number))") }
        func plant(_ number: Int) throws {
            _ = try bench.ask(place(number), ["DEL", place(number)])
            let command = foreign[number]
            let reply = try bench.ask(place(number), [command[0], place(number)] + command.dropFirst())
            #expect(!reply.hasPrefix("ERR"), "\(command)")
        }
        _ = try await bench.tier.put(CacheEntry.write("ours", "1"))
        for number in foreign.indices { try plant(number) }
        let keys = foreign.indices.map(key) + ["ours", "none"]
        let entries = try await bench.tier.read(keys, in: "n").entries
        for number in foreign.indices { #expect(entries[number] == .absent, "\(foreign[number])") }
        #expect(entries[foreign.count].payload == Array("1".utf8))
        #expect(entries[foreign.count + 1] == .absent)
        // An operator's list has entries only.
        var listed: [String] = []
        var cursor: String?
        repeat {
            let page = try await bench.tier.keys(in: "n", prefix: "", after: cursor)
            listed += page.keys
            cursor = page.next
        } while cursor != nil
        #expect(listed == ["ours"])

        // Nothing is at risk of a writer who saw something of ours.
        let before = try foreign.indices.map { try bench.ask(place($0), ["TYPE", place($0)]) }
        let writes = foreign.indices.map { CacheEntry.write(key($0), "stale", if: .version(9)) }
        let refused = try await bench.tier.write(writes, in: "n")
        #expect(refused == foreign.map { _ in .refused(version: 0) })
        #expect(try foreign.indices.map { try bench.ask(place($0), ["TYPE", place($0)]) } == before)
        for condition in [.version(0), .always] as [TierWrite.Condition] {
            for number in foreign.indices { try plant(number) }
            let replies = try await bench.tier.write(
                foreign.indices.map { CacheEntry.write(key($0), "new", if: condition) },
                in: "n"
            )
            for (number, reply) in replies.enumerated() { #expect(reply.version != nil, "\(foreign[number])") }
            let entries = try await bench.tier.read(keys, in: "n").entries
            #expect(entries.dropLast(2).allSatisfy { $0.payload == Array("new".utf8) })
        }
        for number in foreign.indices { try plant(number) }
        let versions = try await bench.tier.remove(foreign.indices.map(key), in: "n", keepFor: .seconds(60))
        #expect(try await bench.tier.read(keys, in: "n").entries.dropLast(2).map(\.version) == versions)
    }

    /// What there is for a key when everything else is well.
    private static func envelope(_ key: String, under mark: UInt64, tags: [String] = []) -> [UInt8] {
        CacheBench.entry(key, under: mark, tags: tags).payload
    }

    /// Whether an entry is valid, by what an operator sees and by what services go by.
    static func isValid(_ key: String, _ bench: CacheBench) async throws -> Bool {
        let seen = try await TierInspector(bench.tier, namespace: "n").inspect([key])[0]
        let reading = try await bench.tier.read([key], in: "n")
        guard case .entry(let envelope, _) = seen.content else { return false }
        let tags = try await bench.tier.marks(of: envelope.tags, in: "n")
        let isAdmitted =
            reading.marks.admits(key, since: envelope.generation) && tags.allSatisfy { envelope.generation >= $0 }
        #expect(isAdmitted == (seen.valid != nil))
        return isAdmitted
    }

    package static func doubtsMarks(_ bench: CacheBench) async throws {
        let key = bench.at("{n}:m")
        let (some, more) = ("1763914407000000", "1763914407000001")
        let foreign: [[String]] = [
            ["SET", "text"], ["SET", ""], ["SET", "HFC1M x"], ["LPUSH", "a"], ["HSET", "a", "b"],
            // Cut off, or with a bit that is another.
            ["SET", "HFC1M \(more) \(some)"], ["SET", "HFC1M \(more)x\(some)\n"], ["SET", "HFC1M \(some) \(more)\n"],
            ["SET", "HFC1M \(more) \(some)\nx"], ["SET", "HFC1M \(more) \(some)\n\(some) \(some) 0006 users"],
            ["SET", "HFC1M \(more) \(some)\n\(some) \(some) 0003 users/\n"],
            ["SET", "HFC1M \(more) \(some)\n9763914407000000 \(some) 0006 users/\n"],
            ["SET", "HFC1M \(more) \(some)\n\(some) \(some) 00x6 users/\n"],
            ["SET", "HFC1M 9763914407000000 \(some)\n"], ["SET", "HFC1M 9007199254740990 \(some)\n"],
            ["SET", "HFC1M 9007199254740991 9007199254740991\n"],
        ]
        for (number, command) in foreign.enumerated() {
            let scope: InvalidationScope = [.tag("t"), .prefix("other/"), .all][number % 3]
            _ = try bench.ask(key, ["DEL", key])
            let before = try await bench.tier.invalidate(.all, in: "n", keepFor: .seconds(60))
            func put(_ name: String, under mark: UInt64) async throws {
                let write = TierWrite(key: name, payload: envelope(name, under: mark), timeToLive: .seconds(60))
                _ = try await bench.tier.write([write], in: "n")
            }
            try await put("old", under: before - 1)
            try await put("new", under: before)
            #expect(try await Self.isValid("new", bench))
            _ = try bench.ask(key, ["DEL", key])
            _ = try bench.ask(key, [command[0], key] + command.dropFirst())
            let marks = try await bench.tier.read([], in: "n").marks
            #expect(marks == TierMarks(current: 0, all: .max), "\(command)")
            for name in ["old", "new"] { #expect(try await !Self.isValid(name, bench), "\(name): \(command)") }
            // What is loaded meanwhile is invalid too: nobody knows against what it would be valid.
            try await put("later", under: marks.current)
            #expect(try await !Self.isValid("later", bench), "\(command)")
            let first = try await bench.tier.invalidate(scope, in: "n", keepFor: .seconds(60))
            for name in ["old", "new", "later"] { #expect(try await !Self.isValid(name, bench), "\(command)") }
            let repaired = try await bench.tier.read([], in: "n").marks
            #expect(repaired.current == first && repaired.all == first, "\(command)")
            try await put("after", under: first)
            #expect(try await Self.isValid("after", bench), "\(command)")
            #expect(try await bench.tier.invalidate(.all, in: "n", keepFor: .seconds(60)) > first)
            #expect(try await !Self.isValid("after", bench), "\(command)")
        }
        // An entry under a mark that none can be above is none.
        let write = TierWrite(key: "k", payload: envelope("k", under: .max), timeToLive: .seconds(60))
        _ = try await bench.tier.write([write], in: "n")
        #expect(try await bench.tier.read(["k"], in: "n").entries[0].payload == nil)
    }

    package static func doubtsTags(_ bench: CacheBench) async throws {
        let (marks, tag) = (bench.at("{n}:m"), bench.at("{n}:t:t"))
        let foreign: [[String]] = [
            ["SET", "text"], ["SET", ""], ["SET", "1763914407"], ["SET", "17639144070000001"], ["LPUSH", "a"],
            ["SET", "9763914407000000"], ["SET", "9007199254740990"], ["SET", "176391440700000x"], ["SADD", "a"],
        ]
        for command in foreign {
            _ = try bench.ask(tag, ["DEL", tag])
            let current = try await bench.tier.invalidate(.prefix("x/"), in: "n", keepFor: .seconds(60))
            let tagged = TierWrite(
                key: "k",
                payload: envelope("k", under: current, tags: ["t"]),
                timeToLive: .seconds(60)
            )
            _ = try await bench.tier.write([tagged], in: "n")
            #expect(try await Self.isValid("k", bench))
            _ = try bench.ask(tag, [command[0], tag] + command.dropFirst())
            #expect(try await bench.tier.marks(of: ["t", "never"], in: "n") == [.max, 0], "\(command)")
            #expect(try await !Self.isValid("k", bench), "\(command)")
            let first = try await bench.tier.invalidate(.tag("t"), in: "n", keepFor: .seconds(60))
            #expect(try await bench.tier.marks(of: ["t"], in: "n") == [first])
        }
        // A tag's mark counts where the others are lost.
        _ = try bench.ask(tag, ["SET", tag, "8000000000000000"])
        _ = try bench.ask(marks, ["DEL", marks])
        #expect(try await bench.tier.invalidate(.tag("t"), in: "n", keepFor: .seconds(60)) == 8_000_000_000_000_001)
        #expect(try await bench.tier.invalidate(.all, in: "n", keepFor: .seconds(60)) == 8_000_000_000_000_002)
    }

    package static func doubtsVersions(_ bench: CacheBench) async throws {
        let key = bench.at("n:k")
        let token = "00000000000000000007"
        let now = try #require(try await bench.tier.put(CacheEntry.write("k")).version)
        let week: UInt64 = 7 * 24 * 60 * 60 * 1_000_000
        for version in [now + week, 8_000_000_000_000_000, 9_007_199_254_740_990, 9_007_199_254_740_991] {
            for head in [
                Self.sealed("HFC2V \(version) \(token) \(version)") + "x",
                Self.sealed("HFC2T \(version) \(token) \(version)"),
            ] {
                func plant() throws { _ = try bench.ask(key, ["SET", key, head, "PX", "60000"]) }
                try plant()
                #expect(try await bench.tier.read(["k"], in: "n").entries == [.absent], "\(head)")
                #expect(
                    try await bench.tier.put(CacheEntry.write("k", "late", if: .version(now))) == .refused(version: 0)
                )
                for condition in [.version(0), .always] as [TierWrite.Condition] {
                    try plant()
                    let written = try #require(
                        try await bench.tier.put(CacheEntry.write("k", "2", if: condition)).version
                    )
                    #expect(written > now && written < now + week, "\(head)")
                    #expect(try await bench.tier.get("k").payload == Array("2".utf8))
                }
                try plant()
                let removed = try await bench.tier.remove(["k"], in: "n", keepFor: .seconds(60))[0]
                #expect(removed > now && removed < now + week)
                #expect(try await bench.tier.get("k").version == removed)
            }
        }
        // Within what clocks may differ by, versions go on from where they are.
        let ahead = (now + 60 * 60 * 1_000_000) & ~1
        _ = try bench.ask(key, ["SET", key, Self.sealed("HFC2V \(ahead) \(token) \(ahead)") + "x", "PX", "60000"])
        #expect(try await bench.tier.read(["k"], in: "n").entries[0].age == .zero)
        #expect(try await bench.tier.put(CacheEntry.write("k", "2")).version == ahead + 2)
        #expect(try await bench.tier.remove(["k"], in: "n", keepFor: .seconds(60)) == [ahead + 3])
    }
}
