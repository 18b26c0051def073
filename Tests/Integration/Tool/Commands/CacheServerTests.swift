// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCache
import HoldfastCommands
import HoldfastRedis
import HoldfastRedisCache
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// `holdfast cache` with limited permissions, and its messages about the server.
@Suite("The server of a cache on the command line", .timeLimit(.minutes(15)))
struct CacheServerTests {
    @Test(
        "the message for a missing permission names it",
        arguments: [
            ("-strlen", ["stats"], "+strlen"), ("-time", ["get", "k"], "+time"),
            ("-get", ["get", "k"], "+get"),
            ("resetchannels", ["set", "k", "1"], "&hfc:bus"), ("resetkeys", ["get", "k"], "~hfc:*"),
            ("-scan", ["ls"], "+scan"),
        ]
    )
    func permissions(rule: String, words: [String], advice: String) async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        let words = [words[0], stage.cache] + words.dropFirst()
        #expect(try await stage.run("set", name, "k", "1").status == 0)
        let all = try stage.user(RedisCachePermissions.rules() + ["+strlen"])
        #expect(try await stage.run(words + ["--store-file", all]).status == 0)
        let some = try stage.user(RedisCachePermissions.rules() + ["+strlen", rule])
        let result = try await stage.run(words + ["--store-file", some])
        #expect(result.status == 69 && result.output.isEmpty, "\(result.output)")
        #expect(result.errors.contains("permit \(advice)"), "\(result.errors)")
        #expect(!result.errors.contains("RedisCachePermissions") && !result.errors.contains("proxy"))
    }

    @Test(arguments: ["", "&prefix=shop:"])
    func `doctor prints one rule that suffices for locks and caches`(option: String) async throws {
        let stage = try await CacheStage(server: RedisServer())
        let url = stage.url + option
        let report = try await HoldfastProcess.run(["doctor", "--store", url], in: stage.directory).output
        let rules = try #require(report.firstMatch(of: /of a service: ACL SETUSER NAME (.*)/)).1.split(separator: " ")
        try stage.server.execute(["ACL", "SETUSER", "shop", "on", ">secret"] + rules.map(String.init))
        let variables = ["HOLDFAST_STORE": url.replacing("://", with: "://shop:secret@")]
        for command in [["run", "a", "--", "true"], ["cache", "set", "c", "k", "1"], ["cache", "rm", "c", "k"]] {
            let result = try await HoldfastProcess.run(command, in: stage.directory, variables: variables)
            #expect(result.status == 0, "\(result.errors)")
        }
    }

    @Test("an entry is explained without permission to read locks")
    func explainWithoutLocks() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        #expect(try await stage.run("set", name, "k", "1", "--ttl", "1h").status == 0)
        let user = try stage.user(RedisCachePermissions.rules())
        let text = try await stage.run("explain", name, "k", "--store-file", user)
        #expect(text.status == 0 && text.output.contains("Services use the entry."), "\(text.errors)")
        #expect(text.output.contains("permit ~cache/* and ~hf:{cache/*"), "\(text.output)")
        #expect(
            try await stage.run("explain", name, "none", "--store-file", user).output.contains("or wait for a load")
        )
        let json = try await stage.run("explain", name, "k", "--format", "json", "--store-file", user).output
        #expect(json.contains(#""given":true"#), "\(json)")
        #expect(json.contains(#""lock":null,"lock_error":"the Redis user"#), "\(json)")
        // These permissions are enough.
        let more = try stage.user(RedisCachePermissions.rules() + ["~cache/*", "~hf:{cache/*", "+@all"])
        let seen = try await stage.run("explain", name, "k", "--format", "json", "--store-file", more).output
        #expect(
            seen.contains(#""lock":{"resource":"cache/\#(name)/k""#) && seen.contains(#""lock_error":null"#),
            "\(seen)"
        )
    }

    @Test("a timeout in the URL is used, even if it is the default for locks")
    func timeouts() async throws {
        func timeout(_ url: String) throws -> Duration? {
            let parts = try CacheParts.make(try StoreURL(url), timeout: CacheParts.operatorTimeout)
            return parts.redis?.connection.configuration.timeout
        }
        let host = ClosedPort.address
        #expect(try timeout("redis://\(host)") == .seconds(5))
        #expect(try timeout("redis://\(host)?eviction=allow") == .seconds(5))
        #expect(try timeout("redis://\(host)?timeout=1s") == .seconds(1))
        #expect(try timeout("redis://\(host)?eviction=allow&timeout=1000ms") == .seconds(1))
        #expect(try timeout("redis+sentinel://\(host)/main?timeout=50ms") == .milliseconds(50))
        let stage = try await CacheStage()
        let name = stage.cache
        for value in ["0", "1ms", "2m"] {
            let result = try await stage.run("get", name, "k", "--store", "\(stage.server.url)?timeout=\(value)")
            #expect(result.status == 78, "\(value)")
            #expect(result.errors.contains("timeout must be from 10ms to 60s") && !result.errors.contains("replica"))
        }
    }

    @Test("`--expire` reports a stale entry only if it is stale")
    func expiry() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        func expire(_ more: String...) async throws -> HoldfastProcess.Result {
            #expect(try await stage.run("set", name, "k", "1", "--ttl", "1h").status == 0)
            return try await stage.run(["invalidate", name, "--key", "k", "--expire"] + more)
        }
        let text = try await expire()
        #expect(text.status == 0 && text.output.hasPrefix("removed 'k'"), "\(text.output)")
        #expect(try await stage.run("get", name, "k").status == 1)
        let json = try await expire("--format", "json").output
        #expect(json.contains(#""outcome":"removed""#) && json.contains(#""mark":1"#), "\(json)")
        try await stage.withCache { cache in
            for format in ["table", "json"] {
                try await cache.set("old", for: "de")
                let words = ["invalidate", name, "--key", "de", "--expire", "--format", format]
                let stale = try await stage.run(words).output
                #expect(format == "json" ? stale.contains(#""outcome":"stale""#) : stale == "made 'de' stale\n")
            }
        }
    }

    @Test("damaged marks make a cache invalid until the next invalidation, and are reported")
    func damage() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        #expect(try await stage.run("set", name, "k", "1").status == 0)
        _ = try stage.server.execute("SET", "hfc:{\(name)}:m", "garbage")
        let get = try await stage.run("get", name, "k")
        #expect(get.status == 1 && get.errors.contains("the generations of the cache are damaged"), "\(get.errors)")
        let json = try await stage.run("explain", name, "k", "--format", "json").output
        #expect(json.contains(#""given":false"#) && json.contains(#""invalidated_by":{"scope":"damage""#), "\(json)")
        #expect(try await stage.run("stats", name, "--format", "json").output.contains(#""foreign":1"#))
        #expect(try await stage.run("invalidate", name, "--tag", "t").status == 0)
        #expect(try await stage.run("set", name, "k", "2", "--tag", "t").status == 0)
        #expect(try await stage.run("get", name, "k").output == "2\n")
        _ = try stage.server.execute("SET", "hfc:{\(name)}:t:t", "garbage")
        let tagged = try await stage.run("explain", name, "k")
        #expect(tagged.output.contains("the generation of the tag 't' is damaged; invalidate the tag"))
        #expect(try await stage.run("invalidate", name, "--tag", "t").status == 0)
        #expect(try await stage.run("set", name, "k", "3", "--tag", "t").status == 0)
        #expect(try await stage.run("get", name, "k").output == "3\n")
    }

    @Test("errors are in plain words, and refer to the help of the subcommand")
    func words() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        let dead = try await stage.run("get", name, "k", "--store", "redis://\(ClosedPort.address)?timeout=3s")
        #expect(dead.errors.contains("Connection refused") && !dead.errors.contains("NIO"), "\(dead.errors)")
        // A label of a host name has at most 63 characters, so no DNS server is asked.
        let host = String(repeating: "x", count: 64) + ".invalid"
        let unknown = try await stage.run("get", name, "k", "--store", "redis://\(host)?timeout=100ms")
        #expect(unknown.status == 69 && !unknown.errors.contains("NIO") && !unknown.errors.contains("(error"))
        #expect(try await stage.run("get", name).errors.contains("(see holdfast cache get --help)"))
        #expect(try await stage.run("nonsense").errors.contains("(see holdfast cache --help)"))
        let error = try await stage.run("get", name, "k", "--store", "\(stage.server.url)/99").errors
        #expect(error.contains("answered ERR: DB index is out of range"), "\(error)")
    }
}
