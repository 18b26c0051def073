// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import Holdfast
import HoldfastCache
import HoldfastCommands
import HoldfastCore
import HoldfastRedis
import HoldfastRedisCache
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// Processes that share a cache on a Redis server.
@Suite("Processes that share a cache", .fault, .serialized, .timeLimit(.minutes(5)))
struct SharedCacheTests {
    private let directory: TestDirectory
    private let server: RedisServer

    init() async throws {
        self.directory = try TestDirectory()
        self.server = try await RedisServer()
    }

    @Test(
        "four processes with 50 readers each load a missing key once (spring-data-redis 1670, laravel 60920)",
        .row("C7")
    )
    func cold() async throws {
        for _ in 0..<3 {
            let result = try await HoldfastProcess.run(
                ["bench", "--workload", "stampede", "--getters", "200", "--processes", "4", "--load-time", "300ms"],
                in: self.directory,
                variables: ["HOLDFAST_STORE": self.url]
            )
            #expect(result.status == 0, "\(result.errors)")
            #expect(result.output.contains(#""loads":1,"#) && !result.output.contains("failures"), "\(result.output)")
        }
    }

    @Test("a key that expires repeatedly is loaded at most once each time", .row("C7"))
    func expiry() async throws {
        let result = try await HoldfastProcess.run(
            [
                "bench", "--workload", "stampede", "--getters", "64", "--processes", "4", "--load-time", "100ms",
                "--expiry", "3s", "--ttl", "500ms",
            ],
            in: self.directory,
            variables: ["HOLDFAST_STORE": self.url]
        )
        #expect(result.status == 0, "\(result.errors)")
        let loads = try #require(Self.number("loads", in: result.output))
        // An entry is fresh for 450 to 550 ms after a load has ended.
        #expect(loads >= 2 && loads <= 7, "\(result.output)")
    }

    @Test(
        "when the loading process is killed, another one loads within its lease (dogpile 261, groupcache 38)",
        .row("C8"),
        arguments: [0, 50, 700, 2000]
    )
    func killed(milliseconds: Int) async throws {
        try await measure(
            "the next load after a kill at \(milliseconds) ms",
            within: Self.fillLease + .milliseconds(100)
        ) {
            let key = SharedServers.uniqueName()
            return try await self.withCache { cache in
                let leader = try self.loader(key, for: .seconds(60))
                try await eventually { try self.isLocked(key) }
                // At once, and before and after the first renewal of the lease.
                try await Task.sleep(for: .milliseconds(milliseconds))
                try await leader.signal(SIGKILL)
                let time = try await self.getters(of: key, in: cache) { #expect($0 == ["new"]) }
                #expect(cache.statistics().loads == 1)
                return time
            }
        }
    }

    @Test(
        "a process killed close to its write leaves its value or none, and the key stays usable",
        .row("C8"),
        arguments: [-40, -10, 0, 5, 10, 20, 40]
    )
    func killedNearItsWrite(milliseconds: Int) async throws {
        try await measure(
            "the next read after a kill \(milliseconds) ms from the write",
            within: Self.fillLease + .milliseconds(100)
        ) {
            let key = SharedServers.uniqueName()
            return try await self.withCache { cache in
                let load = Duration.milliseconds(600)
                let leader = try self.loader(key, for: load)
                let pid = try await leader.pid
                // On a busy machine, it can end before it is checked.
                try await eventually { try self.isLocked(key) || self.isStored(key) }
                try await Task.sleep(for: load + .milliseconds(milliseconds))
                // A signal has no effect on a process that has just ended.
                kill(pid, SIGKILL)
                return try await self.getters(of: key, in: cache) { values in
                    #expect(values.count == 1, "\(values)")
                    #expect(cache.statistics().loads == (values == ["new"] ? 1 : 0))
                }
            }
        }
    }

    @Test(
        "a value loaded by a process that was stopped for longer than its lease is rejected (laravel 26213)",
        .row("C10")
    )
    func stopped() async throws {
        try await self.withCache { cache in
            let keys = (0..<5).map { "k\($0)" }
            let leaders = try keys.map { try self.loader($0, for: .seconds(4)) }
            try await eventually { try keys.allSatisfy { try self.isLocked($0) } }
            for leader in leaders { try await leader.signal(SIGSTOP) }
            let isLoading = Flag()
            let isAwake = Flag()
            try await withThrowingTaskGroup(of: String.self) { group in
                for key in keys {
                    group.addTask {
                        try await cache.value(for: key) {
                            // The first process continues while the second one holds the lock of this key.
                            if key == keys[0] { isLoading.raise() }
                            while key == keys[0], !isAwake.isUp {
                                try await Task.sleep(for: .milliseconds(5))
                            }
                            return "new"
                        }
                    }
                }
                for _ in keys.dropFirst() { #expect(try await group.next() == "new") }
                // Its lease can be the last one to end, and its first process can store a value before that.
                try await eventually { isLoading.isUp }
                for leader in leaders { try await leader.signal(SIGCONT) }
                for leader in leaders { #expect(await leader.end().status == 0) }
                #expect(try self.isLocked(keys[0]))
                isAwake.raise()
                #expect(try await group.next() == "new")
            }
            for key in keys { #expect(try await cache.get(key) == "new") }
        }
    }

    // MARK: - Help

    /// The URL of the server, with time for answers on a busy machine.
    private var url: String { "\(self.server.url)?timeout=20s" }

    /// Requests a key ten times concurrently, and returns the longest wait.
    private func getters(
        of key: String,
        in cache: SharedCache<String, String>,
        check: (Set<String>) -> Void
    ) async throws -> Duration {
        let start = ContinuousClock.now
        let waiters = (0..<10).map { _ in Task { try await cache.value(for: key) { "new" } } }
        var values: Set<String> = []
        for waiter in waiters { values.insert(try await waiter.value) }
        let time = start.duration(to: .now)
        check(values)
        let kept = try await cache.get(key)
        #expect(kept == values.first)
        return time
    }

    /// The default, which the worker uses.
    private static let fillLease: Duration = .seconds(5)

    /// A process that requests a key of the same cache, with a slow load.
    private func loader(_ key: String, for time: Duration) throws -> HoldfastProcess {
        try HoldfastProcess(
            [
                "stampede-worker", key, "1", "\(time.nanoseconds)", "0", "\(Duration.seconds(60).nanoseconds)",
                "\(BootTime.now)", self.directory.fresh("log"),
            ],
            in: self.directory,
            variables: ["HOLDFAST_STORE": self.url]
        )
    }

    private func isLocked(_ key: String) throws -> Bool {
        try self.server.execute("EXISTS", "cache/bench/\(key)").contains("1")
    }

    private func isStored(_ key: String) throws -> Bool {
        try self.server.execute("EXISTS", "hfc:bench:\(key)").contains("1")
    }

    /// The cache of the workers, in this process.
    private func withCache<Result: Sendable>(
        _ body: @escaping @Sendable (SharedCache<String, String>) async throws -> Result
    ) async throws -> Result {
        let store = try RedisLockStore(configuration: try RedisConfiguration(url: self.url))
        let redis = try RedisCacheConnection(configuration: try RedisConfiguration(url: self.url))
        return try await withLockService(store: store) { locks in
            let caches = try CacheService(tier: RedisCacheTier(redis), bus: RedisCacheBus(redis), locks: locks)
            let cache = try caches.sharedCache("bench", of: String.self, keyedBy: String.self) {
                $0.options.timeToLive = .seconds(60)
                $0.loadLease = Self.fillLease
            }
            return try await withCacheService(caches) { _ in try await body(cache) }
        }
    }

    private static func number(_ name: String, in line: String) -> Int? {
        guard let start = line.firstRange(of: "\"\(name)\":")?.upperBound else { return nil }
        return Int(line[start...].prefix { $0.isNumber })
    }
}
