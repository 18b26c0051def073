// SPDX-License-Identifier: Apache-2.0

#if Encryption && YAML
import CommandTestSupport
import Foundation
import HoldfastCache
import HoldfastCodec
import HoldfastCompression
import HoldfastEncryption
import HoldfastOperators
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

private struct Order: Codable, Sendable, Hashable {
    var name = "secret"
    var id = UInt64.max
    var price = 0.1 + 0.2
    var weight = 2.0
    var notes: [String?] = ["no", nil, "ü"]

    static let json =
        #"{"name":"secret","id":18446744073709551615,"price":0.30000000000000004,"weight":2,"notes":["no",null,"ü"]}"#
}

private typealias Configure = (inout CacheConfiguration<String, Order>) -> Void

extension CacheStage {
    /// Runs a new process of a service.
    fileprivate func service<Result: Sendable>(
        _ codec: any CacheCodec<Order> = JSONCacheCodec<Order>(),
        configure: Configure,
        work: @escaping @Sendable (SharedCache<String, Order>) async throws -> Result
    ) async throws -> Result {
        let caches = try CacheService(tier: RedisCacheTier(RedisCacheConnection(url: self.url)))
        let cache = try caches.sharedCache(self.cache, keyedBy: String.self, codec: codec, configure: configure)
        return try await withCacheService(caches) { _ in try await work(cache) }
    }

    fileprivate func keys() async throws -> (file: String, ring: KeyRing) {
        let file = self.directory.fresh("keys")
        try #require(try await HoldfastProcess.run(["keys", "new", file], in: self.directory).status == 0)
        return (file, try KeyRing(contentsOf: file))
    }

    fileprivate func entry(_ key: String, with keys: KeyRing? = nil) async throws -> Envelope? {
        try await TierInspector(RedisCacheTier(RedisCacheConnection(url: self.url)), namespace: self.cache)
            .naming(with: keys, isExpected: true, key: key).find(key)?.valid
    }
}

@Suite("Commands on caches with keys, codecs and schema versions", .timeLimit(.minutes(15)))
struct EntryCommandTests {
    @Test("a service uses what `set` and `warm` write with its settings", arguments: 0..<5)
    func written(number: Int) async throws {
        let codecs: [(String, any CacheCodec<Order>)] = [
            ("json", JSONCacheCodec<Order>()), ("messagepack", MessagePackCacheCodec<Order>()),
            ("pickle", PickleCacheCodec<Order>()), ("plist", PropertyListCacheCodec<Order>()),
            ("yaml", YAMLCacheCodec<Order>()),
        ]
        let stage = try await CacheStage()
        let keys = try await stage.keys()
        let options = ["--key-file", keys.file, "--codec", codecs[number].0, "--schema-version", "2"]
        let set = try await stage.run(["set", stage.cache, "a", Order.json, "--tag", "t"] + options)
        #expect(set.status == 0 && set.errors.isEmpty, "\(set.errors)")
        let warm = try await stage.run(
            ["warm", stage.cache, "@"] + options,
            input: #"{"key":"b","value":\#(Order.json)}"#
        )
        #expect(warm.status == 0 && warm.errors.isEmpty, "\(warm.errors)")
        let configure: Configure = { ($0.encryption, $0.schemaVersion, $0.compression) = (keys.ring, 2, .gzip()) }
        try await stage.service(codecs[number].1, configure: configure) { cache in
            for key in ["a", "b"] {
                let found = try await cache.value(for: key) { () async throws -> Order in Order(name: "loaded") }
                #expect(found == Order())
                let entry = try #require(try await stage.entry(key, with: keys.ring))
                #expect(entry.payload.firstRange(of: "secret".utf8) == nil)
            }
        }
    }

    @Test(
        "without the option, neither an entry nor a new key is written",
        arguments: ["key", "signed", "schema", "codec"]
    )
    func refused(setting: String) async throws {
        let stage = try await CacheStage()
        let keys = try await stage.keys()
        let configure: Configure = {
            if setting == "schema" { $0.schemaVersion = 2 }
            if setting == "key" || setting == "signed" {
                ($0.encryption, $0.encryptsValues) = (keys.ring, setting == "key")
            }
        }
        let codec: any CacheCodec<Order> = setting == "codec" ? PickleCacheCodec<Order>() : JSONCacheCodec<Order>()
        try await stage.service(codec, configure: configure) { try await $0.set(Order(), for: "a") }
        let before = try #require(try await stage.entry("a", with: keys.ring))
        let advice = ["schema": "--schema-version 2", "codec": "--codec pickle"][setting] ?? "--key-file"
        for words in [["set", stage.cache, "a", "1"], ["set", stage.cache, "b", "1"], ["warm", stage.cache, "@"]] {
            let result = try await stage.run(words, input: #"{"key":"b","value":1}"#)
            #expect(result.status == 78 && result.errors.contains(advice), "\(words): \(result.errors)")
        }
        if advice == "--key-file" {
            let other = try await stage.run("set", stage.cache, "b", "1", "--key-file", stage.keys().file)
            #expect(other.status == 78 && other.errors.contains("do not open"), "\(other.errors)")
        }
        #expect(try await stage.entry("a", with: keys.ring) == before)
        #expect(try await stage.entry("b", with: keys.ring) == nil)
        // Invalid entries still show the settings of the services.
        #expect(try await stage.run("invalidate", stage.cache, "--all", "--yes").status == 0)
        #expect(try await stage.run("set", stage.cache, "b", "1").status == 78)
        let asked = try await stage.run(
            "set",
            stage.cache,
            "b",
            "1",
            "--unencrypted",
            "--codec",
            "json",
            "--schema-version",
            "0"
        )
        #expect(asked.status == 0 && asked.errors.contains("do not use the new values"), "\(asked.errors)")
    }

    @Test("keys in the environment encrypt only the values of a cache with keys, and compression needs no option")
    func environment() async throws {
        for isEncrypted in [false, true] {
            let stage = try await CacheStage()
            let keys = try await stage.keys()
            let configure: Configure = { ($0.encryption, $0.compression) = (isEncrypted ? keys.ring : nil, .gzip()) }
            try await stage.service(configure: configure) {
                try await $0.set(Order(name: String(repeating: "a", count: 500)), for: "a")
            }
            let set = try await stage.run(
                "set",
                stage.cache,
                "a",
                Order.json,
                variables: ["HOLDFAST_CACHE_KEYS": keys.file]
            )
            #expect(set.status == 0 && set.errors.isEmpty, "\(set.errors)")
            #expect(try await stage.service(configure: configure) { try await $0.get("a") } == Order())
        }
    }

    @Test("`--expire` leaves no entry with a broken signature")
    func expired() async throws {
        let stage = try await CacheStage()
        let keys = try await stage.keys()
        let configure: Configure = {
            ($0.encryption, $0.encryptsValues) = (keys.ring, false)
            ($0.options.timeToLive, $0.options.staleIfError) = (.seconds(3600), .seconds(3600))
        }
        try await stage.service(configure: configure) { try await $0.set(Order(), for: "a") }
        let result = try await stage.run("invalidate", stage.cache, "--key", "a", "--expire")
        #expect(result.output.hasPrefix("removed 'a'") && result.output.contains("signed"))
    }

    @Test("`explain` names the settings of an entry, and why services reject it")
    func explained() async throws {
        let stage = try await CacheStage()
        let keys = try await stage.keys()
        let encrypted: Configure = { ($0.encryption, $0.schemaVersion) = (keys.ring, 2) }
        try await stage.service(configure: encrypted) {
            try await $0.set(Order(), for: "a")
        }
        let cases: [([String], String)] = [
            ([], "schema version 2, encrypted with the key"),
            (["--key-file", keys.file], "with these settings use the entry."),
            (
                ["--key-file", try await stage.keys().file],
                "reject the entry: it is encrypted with a key that is not here"
            ),
            (["--schema-version", "3"], "another schema version (2)"), (["--codec", "yaml"], "another codec (json)"),
            (["--unencrypted", "--format", "json"], #""rejection":{"reason":"unknownKey""#),
        ]
        // Without the keys of the services, an entry is known only by the name that `ls` shows.
        let listed = try await stage.run("ls", stage.cache).output.split(whereSeparator: \.isWhitespace)
        let name = String(try #require(listed.first { $0.hasPrefix("hidden-") }))
        for (options, expected) in cases {
            let said = try await stage.run(["explain", stage.cache, name] + options).output
            #expect(said.contains(expected), "\(options): \(said)")
        }
        let clear: Configure = { $0.schemaVersion = 2 }
        try await stage.service(configure: clear) { try await $0.set(Order(), for: "b") }
        #expect(
            try await stage.run("explain", stage.cache, "b").output.contains("reject the entry: it is not encrypted")
        )
    }

    @Test("with the key file an operator reaches keys and tags, and without it nothing is done")
    func hiddenNames() async throws {
        let stage = try await CacheStage()
        let keys = try await stage.keys()
        let configure: Configure = { $0.encryption = keys.ring }
        let names = ["canary-1", "canary-2", "canary-3", "canary-4", "canary-5"]
        try await stage.service(configure: configure) { cache in
            for key in names {
                try await cache.set(Order(), for: key, options: CacheOptions().with { $0.tags = ["tag-" + key] })
            }
        }
        let changes = [
            ["rm", stage.cache, names[0]], ["invalidate", stage.cache, "--key", names[1]],
            ["invalidate", stage.cache, "--tag", "tag-" + names[2]],
            ["invalidate", stage.cache, "--key", names[3], "--expire"],
        ]
        let reads = [["get", stage.cache, names[4]], ["explain", stage.cache, names[4]]]
        let otherFile = try await stage.keys().file
        for words in changes + reads {
            for options in [[], ["--key-file", otherFile]] {
                let refused = try await stage.run(words + options)
                #expect(refused.status == 78 && refused.errors.contains("key file"), "\(words): \(refused.errors)")
            }
        }
        let prefix = try await stage.run("invalidate", stage.cache, "--prefix", "canary", "--key-file", keys.file)
        #expect(prefix.status == 78 && prefix.errors.contains("use a tag"), "\(prefix.errors)")
        for words in changes + reads + [["set", stage.cache, "canary-6", Order.json, "--tag", "tag-canary"]] {
            let done = try await stage.run(words, variables: ["HOLDFAST_CACHE_KEYS": keys.file])
            #expect(done.status == 0 && !done.output.contains("nothing"), "\(words): \(done.errors)")
        }
        #expect(try await !stage.run("ls", stage.cache).output.contains("canary"))
        let left = try await stage.service(configure: configure) { cache in
            try await cache.invalidate(tag: "tag-canary")
            var left: [String] = []
            for key in names + ["canary-6"] where try await cache.get(key) != nil { left.append(key) }
            return left
        }
        #expect(left == [names[4]])
        let listed = try await stage.run("ls", stage.cache).output.split(separator: "\n")
        let name = String(try #require(listed.first { $0.contains("fresh") }).prefix { $0 != " " })
        #expect(try await stage.run("rm", stage.cache, name).output.contains("removed 1 key"))
    }

    @Test("a value that a codec would change is not stored")
    func changed() async throws {
        let stage = try await CacheStage()
        for (codec, value) in [
            ("messagepack", "18446744073709551616"), ("plist", "1"), ("plist", "[0.0,-0.0]"), ("plist", #"["$null"]"#),
            ("yaml", "\"a\u{85}b\""),
        ] {
            let result = try await stage.run("set", stage.cache, "a", value, "--codec", codec)
            #expect(result.status == 65 && result.errors.contains("cannot hold the value"), "\(result.errors)")
        }
        let lines = #"{"key":"a","value":1}\#n{"key":"b","value":1e999}"#
        let warm = try await stage.run(["warm", stage.cache, "@", "--codec", "pickle"], input: lines)
        #expect(warm.status == 65 && warm.errors.contains("line 2"), "\(warm.errors)")
        #expect(try await stage.run("set", stage.cache, "a", "1", "--codec", "protobuf").status == 78)
        #expect(try await stage.entry("a") == nil)
    }

    @Test("`set` says that a cache which is shared with Python does not get the value")
    func python() async throws {
        let stage = try await CacheStage()
        _ = try stage.server.execute("SET", "hfp:m::1:\(stage.cache):", "marks", "EX", "600")
        #expect(try await stage.run("set", stage.cache, "a", "1").errors.contains("shared with Python"))
    }
}
#endif
