// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import Foundation
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing

@Suite("One load for all processes, with each pair of lock store and tier", .fault, .timeLimit(.minutes(30)))
struct StampedeTests {
    enum Locks: CaseIterable { case sqlite, redis, redlock, cluster, postgres, zookeeper }
    enum Tier: CaseIterable { case redis, shards, cluster, postgres, directory }
    enum Guard: String, CaseIterable { case tier, locks }

    /// The servers of the locks, which no tier uses.
    private struct LockServers {
        let url: String
        var pause: () async throws -> Void = {}
        var resume: () -> Void = {}

        static func redis(_ servers: [RedisServer], at url: String) -> LockServers {
            var locks = LockServers(url: url)
            locks.pause = { for server in servers { server.pause() } }
            locks.resume = { for server in servers { server.resume() } }
            return locks
        }
    }

    private static let shards = SharedResource {
        [try await RedisServer(), try await RedisServer(), try await RedisServer()]
    }
    private static let cluster = SharedResource { try await RedisClusterServers(nodeTimeout: .seconds(60)) }

    private static func url(of servers: [RedisServer]) -> String {
        "redis://\(servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ","))?timeout=10s"
    }

    @Test(arguments: Locks.allCases)
    func `200 callers in three processes give one load`(locks: Locks) async throws {
        let directory = try TestDirectory()
        let servers = try await self.start(locks, in: directory)
        for tier in Tier.allCases {
            for loadGuard in Guard.allCases {
                let comment: Comment = "\(locks) and \(tier), guarded by the \(loadGuard)"
                let hasOutage = loadGuard == .tier && locks != .sqlite
                let processes = try await Processes(
                    arguments: [servers.url, self.url(of: tier, in: directory), loadGuard.rawValue],
                    keys: hasOutage ? ["calm", "outage", "killed"] : ["calm", "killed"],
                    in: directory.fresh("stampede")
                )
                #expect(try await processes.loads(of: "calm") == 1, comment)
                if hasOutage {
                    try await servers.pause()
                    defer { servers.resume() }
                    #expect(try await processes.loads(of: "outage") == 1, comment)
                }
                #expect(try await processes.loads(of: "killed", killingLoader: true) == 2, comment)
            }
        }
    }

    private func start(_ locks: Locks, in directory: TestDirectory) async throws -> LockServers {
        switch locks {
        case .sqlite: return LockServers(url: "sqlite:\(directory.path)/locks.db")
        case .redis:
            let servers = [try await RedisServer()]
            return .redis(servers, at: Self.url(of: servers))
        case .redlock:
            let servers = [try await RedisServer(), try await RedisServer(), try await RedisServer()]
            return .redis(servers, at: Self.url(of: servers) + "&guard=off")
        case .cluster:
            let cluster = try await RedisClusterServers(nodeTimeout: .seconds(60))
            return .redis(cluster.servers, at: cluster.url + "?timeout=10s")
        case .postgres:
            let server = try await PostgresServer(settings: ["fsync=off"])
            return LockServers(url: server.url(), pause: server.pause, resume: server.resume)
        case .zookeeper:
            let server = try await ZooKeeperServer()
            let url = "zookeeper://127.0.0.1:\(server.port)/locks?session=8s&tick=200ms"
            return LockServers(url: url, pause: server.pause, resume: server.resume)
        }
    }

    private func url(of tier: Tier, in directory: TestDirectory) async throws -> String {
        switch tier {
        case .redis: try await SharedServers.redis.value.url + "?timeout=10s"
        case .shards: Self.url(of: try await Self.shards.value)
        case .cluster: try await Self.cluster.value.url + "?timeout=10s"
        case .postgres: try await PostgresRoute.direct.url()
        case .directory: "file:\(directory.fresh("cache"))"
        }
    }
}

/// Three processes of `StampedeWorker`.
private struct Processes {
    private let directory: URL
    private var children: [String: ChildProcess] = [:]

    init(arguments: [String], keys: [String], in path: String) async throws {
        self.directory = URL(filePath: path)
        try FileManager.default.createDirectory(at: self.directory, withIntermediateDirectories: true)
        let program = URL(filePath: HoldfastProcess.program).deletingLastPathComponent().appending(
            path: "StampedeWorker"
        )
        for name in ["a", "b", "c"] {
            self.children[name] = try ChildProcess(
                program.path,
                arguments: arguments + [path, name] + keys,
                log: "\(path)/log.\(name)"
            )
        }
        try await self.wait(for: 3, named: "ready.")
    }

    /// Lets all callers read a key, checks that they get one value, and returns the number of loads.
    func loads(of key: String, killingLoader: Bool = false) async throws -> Int {
        try Data().write(to: self.directory.appending(path: key))
        let first = try await self.wait(for: 1, named: "\(key).load.")
        // A process that the guard does not stop begins its load in this time.
        try await Task.sleep(for: .seconds(1))
        if killingLoader {
            self.children[first[0]]?.kill()
            try await self.wait(for: 2, named: "\(key).load.")
            try await Task.sleep(for: .seconds(1))
        }
        try Data().write(to: self.directory.appending(path: "\(key).end"))
        let values = try await self.wait(for: killingLoader ? 2 : 3, named: "\(key).read.")
        #expect(Set(values).count == 1)
        return try await self.wait(for: 1, named: "\(key).load.").count
    }

    /// Waits until there are some files whose names begin alike, and returns their contents.
    @discardableResult
    private func wait(for count: Int, named prefix: String) async throws -> [String] {
        let end = ContinuousClock.now + .seconds(90)
        while true {
            let names = try FileManager.default.contentsOfDirectory(atPath: self.directory.path)
            let files = names.filter { $0.hasPrefix(prefix) }.map { self.directory.appending(path: $0) }
            if files.count >= count { return try files.map { try String(contentsOf: $0, encoding: .utf8) } }
            let survivors = self.children.values.count { !$0.hasExited }
            try #require(.now < end && survivors > 0, "\(prefix) is missing; \(self.children.mapValues(\.report))")
            try await Task.sleep(for: .milliseconds(20))
        }
    }
}
