// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCache
import HoldfastCommands
import HoldfastRedisCache
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// `holdfast cache` on all kinds of Redis servers, on slow ones, and with many entries.
@Suite("Cache commands with each kind of server", .fault, .serialized, .timeLimit(.minutes(5)))
struct CacheServerKindTests {
    /// The commands that work on every kind of server.
    private static func works(_ stage: CacheStage, _ url: String) async throws {
        let name = stage.cache
        func run(_ arguments: String...) async throws -> HoldfastProcess.Result {
            try await stage.run(arguments, variables: ["HOLDFAST_STORE": url + "?timeout=20s"])
        }
        for key in 0..<20 {
            let set = try await run("set", name, "k\(key)", "\(key)", "--tag", "t\(key % 2)", "--ttl", "1h")
            #expect(set.status == 0, "\(set.errors)")
        }
        #expect(try await run("get", name, "k7").output == "7\n")
        let list = try await run("ls", name, "--format", "jsonl")
        #expect(list.output.split(separator: "\n").count == 20, "\(list.errors)")
        #expect(try await run("invalidate", name, "--tag", "t1").status == 0)
        #expect(try await run("get", name, "k7").status == 1)
        #expect(try await run("get", name, "k8").output == "8\n")
        #expect(try await run("rm", name, "k8").status == 0)
        #expect(try await run("explain", name, "k6").output.contains("Services use the entry."))
        let counts = try await run("stats", name, "--format", "json").output
        #expect(counts.contains(#""name":"\#(name)","entries":19,"#), "\(counts)")
        #expect(counts.contains(#""tombstones":1,"marks":1,"#), "\(counts)")
    }

    @Test("cache commands work on a cluster, and reject the URL of a single node")
    func cluster() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        let servers = try await RedisClusterServers(nodeTimeout: .seconds(15))
        try await Self.works(stage, servers.url)
        let node = "redis://127.0.0.1:\(servers.servers[0].port)?timeout=20s"
        for words in [["ls", name], ["ls", "none"], ["stats"], ["stats", name, "--format", "json"]] {
            let result = try await stage.run(words, variables: ["HOLDFAST_STORE": node])
            #expect(result.status == 69 && result.output.isEmpty, "\(words)")
            #expect(result.errors.contains("it is a node of a cluster; write redis+cluster://"), "\(result.errors)")
        }
    }

    @Test func `while a master of a cluster is gone, commands show the others and say so`() async throws {
        let directory = try TestDirectory()
        let servers = try await RedisClusterServers(nodeTimeout: .seconds(600))
        let url = servers.url + "?timeout=3s"
        func run(_ words: String...) async throws -> HoldfastProcess.Result {
            try await HoldfastProcess.run(words, in: directory, variables: ["HOLDFAST_STORE": url])
        }
        let victim = try #require(try servers.owner(of: "{prices}"))
        let names = try (0..<20).map { "name\($0)" }.filter { try servers.owner(of: "{\($0)}") !== victim }
        let key = try #require(try names.first { try servers.owner(of: "hfc:prices:\($0)") !== victim })
        let tier = try RedisCacheTier(RedisCacheConnection(url: url))
        try await withCacheService(tier: tier) {
            try await $0.sharedCache("prices", of: Int.self, keyedBy: String.self).set(1, for: key)
        }
        #expect(try await run("acquire", names[0], "--lease", "50s").status == 0)
        #expect(try await run("doctor").output.contains("prices depend on the master 127.0.0.1:\(victim.port)"))
        let whole = try await run("ls")
        #expect(whole.status == 0 && !whole.errors.contains("partial"))

        victim.kill()
        let warning = "the list is partial: no answer from 127.0.0.1:\(victim.port)"
        for (result, name) in [
            (try await run("ls"), names[0]), (try await run("graph"), names[0]), (try await run("jobs"), ""),
            (try await run("cache", "stats"), "prices"),
        ] {
            #expect(result.status == 69 && result.errors.contains(warning), "\(result.errors)")
            #expect(name.isEmpty || result.output.contains(name), "\(result.output)")
        }
        let top = try await run("top", "--count", "1")
        #expect(top.output.contains(warning) && top.output.contains(names[0]), "\(top.output) \(top.errors)")
    }

    @Test("cache commands work behind Sentinel, and report which server responds")
    func sentinel() async throws {
        let stage = try await CacheStage()
        let servers = try await RedisSentinelServers()
        try await Self.works(stage, servers.url)
        let master = try #require(try servers.master())
        func run(_ url: String) async throws -> HoldfastProcess.Result {
            try await stage.run("stats", "--format", "json", variables: ["HOLDFAST_STORE": url])
        }
        let stats = try await run(servers.url + "?timeout=20s")
        #expect(stats.output.contains(#""servers":[{"address":"127.0.0.1:\#(master.port)","#), "\(stats.output)")
        let other = try await run(servers.url.replacing("/main", with: "/other") + "?timeout=1s")
        #expect(other.status == 69 && other.errors.contains("knows a master named other"), "\(other.errors)")
        let stranger = try await run("redis+sentinel://127.0.0.1:\(master.port)/main?timeout=1s")
        #expect(stranger.status == 69 && stranger.errors.contains("is no Sentinel"), "\(stranger.errors)")
        let silent = try await run("redis+sentinel://\(ClosedPort.address)/main?timeout=1s")
        #expect(silent.status == 69 && silent.errors.contains("the Sentinel does not answer"), "\(silent.errors)")
    }

    @Test("explain shows the lock of an entry even if each reply takes more than a second")
    func explainSlowly() async throws {
        let stage = try await CacheStage(server: RedisServer())
        let name = stage.cache
        #expect(try await stage.run("set", name, "k", "1").status == 0)
        // Two clients alternate, so that the server sleeps again after each answer.
        let nap = "while redis-cli -p \(stage.server.port) debug sleep 1.2; do :; done"
        let sleepers = try (0..<2).map {
            try HoldfastProcess(["run", "nap\($0)", "--", "sh", "-c", nap], in: stage.directory)
        }
        try await eventually { sleepers.allSatisfy { $0.output.contains("OK") } }
        let json = try await stage.run("explain", name, "k", "--format", "json")
        for sleeper in sleepers {
            try await sleeper.signal(SIGTERM)
            _ = await sleeper.end()
        }
        #expect(json.status == 0 && json.output.contains(#""lock_error":null"#), "\(json.output) \(json.errors)")
    }

    @Test("ls lists 10,000 keys without keeping them all in memory")
    func manyKeys() async throws {
        let stage = try await CacheStage(server: RedisServer())
        let value = JSONText(string: String(repeating: "x", count: 3000)).bytes
        try await stage.write((0..<10_000).map { ("k\($0)", value) })
        // The values have 30 MB in total, but are not kept in memory: a long list needs little more memory than one
        // page.
        let (page, pageMemory) = try await Self.memory(of: ["--limit", "10"], stage)
        let (all, memory) = try await Self.memory(of: [], stage)
        #expect(page.status == 0 && all.status == 0)
        let keys = all.output.split(separator: "\n").compactMap { $0.firstMatch(of: /^{"key":"(k\d+)"/)?.output.1 }
        #expect(Set(keys).count == 10_000)
        #expect(pageMemory > 0 && memory < pageMemory + 15_000, "\(pageMemory) kB, \(memory) kB")
    }

    /// The maximum memory for a list of many entries, in kB.
    private static func memory(
        of arguments: [String],
        _ stage: CacheStage
    ) async throws -> (result: HoldfastProcess.Result, peak: Int) {
        let list = try HoldfastProcess(
            ["cache", "ls", stage.cache, "--format", "jsonl"] + arguments,
            in: stage.directory,
            variables: ["HOLDFAST_STORE": stage.url]
        )
        let pid = try await list.pid
        var peak = 0
        while isAlive(pid) {
            let status = TestDirectory.proc("/proc/\(pid)/status")
            if let most = status.firstMatch(of: /VmHWM:\s+(\d+) kB/)?.output.1 { peak = max(peak, Int(most) ?? 0) }
            try await Task.sleep(for: .milliseconds(1))
        }
        return (await list.end(), peak)
    }
}
