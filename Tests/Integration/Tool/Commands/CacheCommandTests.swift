// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCache
import HoldfastCommands
import HoldfastCore
import HoldfastRedisCache
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Entries of a cache on the command line", .timeLimit(.minutes(15)))
struct CacheCommandTests {
    @Test("`get` prints a value as `set` stored it, and its metadata")
    func setAndGet() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        let value = #"{"name":"anvil","price":12345678901234567890.10}"#
        let set = try await stage.run("set", name, "42", " \(value)\n", "--ttl", "1h", "--tag", "shop/7")
        #expect(set.status == 0, "\(set.errors)")
        #expect(try await stage.run("get", name, "42").output == value + "\n")
        #expect(try await stage.run("get", name, "42", "--raw").output == value)
        let json = try await stage.run("get", name, "42", "--format", "json").output
        #expect(json.hasPrefix(#"{"key":"42","state":"fresh","version":"#))
        #expect(json.contains(#""tags":["shop/7"],"size":\#(value.utf8.count),"codec":"json""#))
        #expect(json.contains(#","value":\#(value)}"#))
        let left = try #require(json.firstMatch(of: /"ttl_left_s":([0-9.]+)/)?.output.1)
        // No jitter, so that the times are exact.
        #expect(try #require(Double(left)) > 3500 && Double(left) ?? 0 <= 3600)

        let none = try await stage.run("get", name, "43")
        #expect(none.status == 1 && none.output.isEmpty && none.errors.contains("'43' is not in the cache"))
        let other = try await stage.run("get", name, "43", "--format", "json")
        #expect(other.status == 1 && other.output.hasPrefix(#"{"key":"43","state":"absent","version":null"#))
    }

    @Test("services and commands read each other's values")
    func services() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        try await stage.withCache { cache in
            try await cache.set("moin", for: "de")
            #expect(try await stage.run("get", name, "de").output == "\"moin\"\n")
            #expect(try await stage.run("set", name, "en", "hi \"there\"", "--raw").status == 0)
            #expect(try await cache.get("en") == "hi \"there\"")
        }
    }

    @Test("the prefix in the URL of the store selects the application")
    func prefixes() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        let staging = ["--store", "\(stage.url)&prefix=staging:"]
        #expect(try await stage.run("set", name, "k", "1").status == 0)
        #expect(try await stage.run(["get", name, "k"] + staging).status == 1)
        #expect(try await stage.run(["invalidate", name, "--all", "--yes"] + staging).status == 78)
        #expect(try await stage.run("get", name, "k").output == "1\n")
        #expect(try await stage.run(["set", name, "k", "2"] + staging).status == 0)
        #expect(try await stage.run(["get", name, "k"] + staging).output == "2\n")
        #expect(try await stage.run(["invalidate", name, "--all", "--yes"] + staging).status == 0)
        #expect(try await stage.run("get", name, "k").output == "1\n")
    }

    @Test("running services drop entries at once that are set, removed, invalidated or expired")
    func bus() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        try await stage.withCache { cache in
            let commands: [(words: [String], after: String?)] = [
                (["set", name, "eu/de", "\"new\""], "new"), (["rm", name, "eu/de"], nil),
                (["invalidate", name, "--key", "eu/de"], nil),
                (["invalidate", name, "--key", "eu/de", "--expire"], nil),
                (["invalidate", name, "--tag", "all-of-them"], nil),
                (["invalidate", name, "--prefix", "eu/"], nil),
                (["invalidate", name, "--all", "--yes"], nil),
            ]
            for (words, after) in commands {
                // A service that has received nothing on the bus for a while, as on a busy machine, drops its memory.
                try await eventually {
                    try await cache.set("old", for: "eu/de")
                    return cache.cached("eu/de") == "old"
                }
                let result = try await stage.run(words)
                #expect(result.status == 0, "\(words): \(result.errors)")
                // Without the bus, the value would stay in memory for an hour.
                try await eventually { cache.cached("eu/de") == nil }
                #expect(try await cache.get("eu/de") == after, "\(words)")
            }
        }
    }

    @Test func `an operator finds and removes the responses for a URL`() async throws {
        let stage = try await CacheStage()
        let keys = ["/products/42", "/products/43"].map { PageKey.prefix(of: $0) + "variant" }
        let url = "https://shop.example/products/42?page=2"
        try await stage.withCache { cache in
            for key in keys { try await cache.set("page", for: key) }
            let listed = try await stage.run("ls", stage.cache, "--url", url, "--format", "jsonl").output
            #expect(keys.map { listed.contains($0.prefix(32)) } == [true, false])
            #expect(try await stage.run("invalidate", stage.cache, "--url", url).status == 0)
            try await eventually { try await cache.get(keys[0]) == nil }
            #expect(try await cache.get(keys[1]) == "page")
        }
    }

    @Test("services use an expired entry if a load fails")
    func expired() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        try await stage.withCache { cache in
            try await cache.set("old", for: "de")
            #expect(try await stage.run("invalidate", name, "--key", "de", "--expire").status == 0)
            try await eventually { cache.cached("de") == nil }
            struct Outage: Error {}
            #expect(try await cache.value(for: "de") { () async throws -> String in throw Outage() } == "old")
            let got = try await stage.run("get", name, "de")
            #expect(got.status == 0 && got.output == "\"old\"\n" && got.errors.contains("has been stale for"))
            #expect(try await stage.run("explain", name, "de").output.contains("only if that fails"))
        }
        #expect(try await stage.run("invalidate", name, "--key", "none", "--expire").status == 1)
    }

    @Test("`explain` gives the reason why a value is used or not")
    func explain() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        func explain(_ key: String) async throws -> String {
            let result = try await stage.run("explain", name, key)
            #expect(result.status == 0, "\(result.errors)")
            return result.output
        }
        for key in ["eu/1", "eu/2", "us/1", "us/2"] {
            #expect(
                try await stage.run("set", name, key, "1", "--ttl", "1h", "--tag", "t\(key.last!)").status == 0
            )
        }
        #expect(try await explain("eu/1").contains("is fresh for another 59m"))
        #expect(try await explain("eu/1").contains("Services use the entry."))
        #expect(try await stage.run("invalidate", name, "--prefix", "eu/").status == 0)
        #expect(try await explain("eu/1").contains("because the prefix 'eu/' was invalidated"))
        #expect(try await stage.run("invalidate", name, "--tag", "t1").status == 0)
        #expect(try await explain("us/1").contains("because the tag 't1' was invalidated"))
        #expect(try await explain("us/2").contains("is fresh for"))
        #expect(try await stage.run("rm", name, "us/2").status == 0)
        let removed = try await explain("us/2")
        #expect(removed.contains("was removed") && removed.contains(/are rejected for another (1h00m|59m\d+s)/))
        #expect(try await explain("none").hasPrefix("'none' is not in the cache.\nServices load the value.\n"))
        _ = try stage.server.execute("SET", "hfc:\(name):foreign", "x")
        #expect(try await explain("foreign").contains("holds data that is not a cache entry"))
        #expect(try await stage.run("set", name, "broken", "[1,2]").status == 0)
        _ = try stage.server.execute("BITFIELD", "hfc:\(name):broken", "INCRBY", "u8", "#80", "1")
        #expect(try await explain("broken").contains("is damaged"))
        #expect(try await stage.run("get", name, "broken").status == 1)
        // As a service does it; the command would also free the entry.
        try await stage.withCache { try await $0.invalidateAll() }
        let json = try await stage.run("explain", name, "eu/1", "--format", "json").output
        #expect(json.contains(#""given":false"#) && json.contains(#""invalidated_by":{"scope":"all","name":null,"#))
    }

    @Test("`explain` names the process that loads a key, and the number of waiters")
    func loading() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        let holder = try HoldfastProcess(
            ["run", "cache/\(name)/42", "--label", "cache fill", "--"] + stage.directory.sleeper("holder"),
            in: stage.directory,
            variables: ["HOLDFAST_STORE": stage.url]
        )
        _ = try await stage.directory.pid(in: "holder")
        let said = try await stage.run("explain", name, "42").output
        #expect(said.contains("has been loading the value for"), "\(said)")
        #expect(said.contains("Services wait for the load in progress."))
        #expect(said.contains("holdfast[") && said.contains("its lease ends in"))
        try await holder.signal(SIGTERM)
        #expect(await holder.end().status == 143)
    }

    @Test("escape sequences of keys, tags and values do not reach the output")
    func escapes() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        let key = "k\u{1B}[2J\u{202E}\u{9B}31m"
        // Written as by another language, with only those escapes that JSON requires.
        let value = "\"v\\u001b[2J\u{9B}31m\u{202E}\u{7F}\""
        #expect(try await stage.run("set", name, key, value, "--tag", "t\u{1B}c\u{9B}").status == 0)
        for arguments in [
            ["get", name, key], ["get", name, key, "--format", "json"], ["ls", name],
            ["ls", name, "--format", "json"], ["ls", name, "--format", "jsonl"],
            ["explain", name, key], ["explain", name, key, "--format", "json"],
            ["get", name, "none\(key)"], ["invalidate", name, "--tag", "t\u{1B}c\u{9B}"],
            ["get", name, key], ["explain", name, key], ["rm", name, key],
            ["invalidate", name, "--prefix", key], ["get", "pro\u{1B}[2Jducts", key],
        ] {
            let result = try await stage.run(arguments)
            for scalar in (result.output + result.errors).unicodeScalars where scalar != "\n" {
                #expect(!TerminalText.isUnsafe(scalar), "\(arguments): \(scalar.value)")
            }
        }
        #expect(try await stage.run("set", name, "k", value).status == 0)
        #expect(try await stage.run("get", name, "k").output == "\"v\\u001b[2J\\u009b31m\\u202e\\u007f\"\n")
        #expect(try await stage.run("get", name, "k", "--raw").output == "v\u{1B}[2J\u{9B}31m\u{202E}\u{7F}")
    }

    @Test("many keys are listed completely or up to a limit")
    func manyKeys() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        try await stage.write((0..<1200).map { ("k\($0)", Array("1".utf8)) })
        let table = try await stage.run("ls", name)
        #expect(table.output.split(separator: "\n").count == 1001)
        #expect(table.errors.contains("only 1000 entries are shown"))
        let some = try await stage.run("ls", name, "k99", "--limit", "5", "--format", "json")
        #expect(some.output.matches(of: /"key":"k99/).count == 5)
        #expect(try await stage.run("ls", name, "k99", "--limit", "0").output.split(separator: "\n").count == 12)
        let all = try await stage.run("ls", name, "--format", "jsonl").output
        #expect(Set(all.matches(of: /"key":"(k\d+)"/).map(\.output.1)).count == 1200)
        #expect(try await stage.run("ls", "none", "--format", "json").output == "[]\n")
        #expect(try await stage.run("ls", "none").errors.contains("there are no entries"))
    }

    @Test("impossible changes are rejected with one line, and change nothing")
    func refusals() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        #expect(try await stage.run("set", name, "42", "1").status == 0)
        let long = String(repeating: "k", count: 1025)
        let refusals: [(words: [String], status: Int32)] = [
            (["set", name, "42", "{\"a\":"], 65), (["set", name, "42", ""], 65),
            (["set", name, "42", "1 2"], 65), (["set", name, "42", "2", "--ttl", "0"], 78),
            (["set", name, "42", "2", "--ttl", "5x"], 64), (["set", name, "42", "2", "--tag", ""], 78),
            (["set", name, long, "2"], 78), (["set", "pro ducts", "42", "2"], 78), (["get", "a:b", "42"], 78),
            (["invalidate", name], 64), (["invalidate", name, "--tag", "a", "--key", "42"], 64),
            (["invalidate", name, "--prefix", ""], 64), (["invalidate", name, "--all"], 78),
            (["invalidate", name, "--tag", "a", "--expire"], 64), (["ls", name, "--limit=-1"], 78),
            (["get", name, "42", "--store", "sqlite:\(stage.directory.path)/none.db"], 78),
            (
                ["get", name, "42", "--store", "redis://\(ClosedPort.addresses.joined(separator: ","))?timeout=100ms"],
                69
            ),
            (["stats", "a:b"], 78),
            (["get", name, "42", "--store", "redis://\(ClosedPort.address)?timeout=100ms"], 69), (["nonsense"], 64),
        ]
        for (words, status) in refusals {
            let result = try await stage.run(words)
            #expect(result.status == status, "\(words): \(result.errors)")
            #expect(result.output.isEmpty && result.errors.split(separator: "\n").count == 1, "\(words)")
        }
        #expect(try await stage.run("get", name, "42").output == "1\n")
    }

    @Test("no command shows the password of the store")
    func secrets() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        let canary = SharedServers.uniqueName("canary")
        let address = stage.server.url.dropFirst("redis://".count)
        let rules = ["reset", "on", ">\(canary)", "allkeys", "allchannels", "+@all"]
        #expect(try stage.server.execute(["ACL", "SETUSER", canary] + rules) == "OK")
        let commands = [
            ["set", name, "42", "1"], ["get", name, "42"], ["get", name, "42", "--format", "json"],
            ["ls", name], ["explain", name, "42"], ["explain", name, "42", "--format", "json"],
            ["invalidate", name, "--tag", "a", "--format", "json"], ["rm", name, "42"], ["stats"],
            ["stats", "--format", "json"], ["warm", name, try stage.file(#"{"key":"a","value":1}"#)],
        ]
        let stores = [
            "redis://\(canary):\(canary)@\(address)/0?timeout=60s",
            "redis://\(canary):\(canary)x@\(address)/0?timeout=60s",
            "redis://:\(canary)@\(ClosedPort.address)/0?timeout=100ms",
            "redis://:\(canary)@\(ClosedPort.addresses.joined(separator: ","))",
        ]
        for (index, store) in stores.enumerated() {
            for arguments in commands {
                let result = try await stage.run(arguments, variables: ["HOLDFAST_STORE": store])
                #expect((result.status == 0) == (index == 0), "\(arguments): \(result.errors)")
                #expect(!(result.output + result.errors).contains(canary), "\(arguments)")
            }
        }
    }
}
