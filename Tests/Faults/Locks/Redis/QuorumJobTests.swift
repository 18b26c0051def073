// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// Records of completed work and requests that do not wait, on a majority of real servers.
@Suite("Jobs on a majority of Redis servers", .fault, .timeLimit(.minutes(5)), .serialized)
struct QuorumJobTests {
    private func servers(_ count: Int) async throws -> [RedisServer] {
        var servers: [RedisServer] = []
        for _ in 0..<count { servers.append(try await RedisServer()) }
        return servers
    }

    /// Runs work in a new process with a connection of its own.
    private func withHost<Result: Sendable>(
        _ ports: [UInt16],
        guard time: Duration? = nil,
        work: @escaping @Sendable (LockService) async throws -> Result
    ) async throws -> Result {
        var configuration = RedisQuorumConfiguration(servers: ports.map { RedisConfiguration(port: Int($0)) })
        configuration.restartGuard = time
        var settings = LockServiceConfiguration()
        settings.lease = time ?? settings.lease
        return try await withLockService(
            store: RedisQuorumLockStore(configuration: configuration),
            configuration: settings,
            work
        )
    }

    private func isNew(on servers: [RedisServer], guard time: Duration? = nil) async throws -> Bool {
        try await self.withHost(servers.map(\.port), guard: time) { locks in
            try await locks.once("m", keptFor: .seconds(3600)) { _ in true } ?? false
        }
    }

    @Test
    func `a record outlasts restarts without data, one after the other, if it is read in between`() async throws {
        let servers = try await self.servers(3)
        servers[0].kill()
        #expect(try await self.isNew(on: servers))
        try await servers[0].start()
        for server in [servers[1], servers[2], servers[0]] {
            server.kill()
            #expect(try await !self.isNew(on: servers))
            try await server.start()
            #expect(try await !self.isNew(on: servers))
        }
        for server in servers { #expect(try #require(Int(server.execute("TTL", "m/done"))) <= 3600) }
        let holders = try await self.withHost(servers.map(\.port)) { try await $0.holders(of: "m/done") }
        #expect(holders.map(\.completion) == [.done])
    }

    @Test
    func `records and delayed releases can be longer than the restart guard, and leases cannot`() async throws {
        let servers = try await self.servers(3)
        try await self.withHost(servers.map(\.port), guard: .seconds(2)) { locks in
            try await eventually("the servers never count") {
                (try? await locks.tryWithLock("up") { _ in true }) == true
            }
            try await locks.acquire("job").release(after: .seconds(300))
            #expect(try #require(await locks.holders(of: "job").first?.remaining) > .seconds(200))
            let error = await #expect(throws: LockError.self) {
                try await locks.runScheduled(
                    "job",
                    every: .cron("0 0 29 2 *"),
                    options: ScheduleOptions(lease: .seconds(3))
                ) { _ in }
            }
            #expect(error?.code == .invalidArgument)
        }
        #expect(try await self.isNew(on: servers, guard: .seconds(2)))
        #expect(try await !self.isNew(on: servers, guard: .seconds(2)))
    }

    @Test(arguments: [(3, 0), (3, 1), (5, 0), (5, 1)], [nil, Duration.zero, .milliseconds(60)])
    func `of several requests that do not wait for a free lock, one gets it`(
        size: (servers: Int, down: Int),
        limit: Duration?
    ) async throws {
        let servers = try await self.servers(size.servers)
        let distant = try servers.map { try FaultProxy(to: $0.port, isFramed: false) }
        for proxy in distant { proxy.slow(by: .milliseconds(20) ... .milliseconds(20)) }
        for server in servers.suffix(size.down) { server.kill() }
        let (rounds, sites) = (6, size.servers - size.down)
        let start = ContinuousClock.now.advanced(by: .seconds(1))
        let wins = try await withThrowingTaskGroup(of: [Int].self) { group in
            for site in 0..<sites {
                let ports = servers.indices.map { $0 == site ? servers[$0].port : distant[$0].port }
                group.addTask {
                    try await self.withHost(ports) { locks in
                        try await self.contend(for: rounds, from: start, limit: limit, on: locks)
                    }
                }
            }
            return try await group.reduce(into: []) { $0 += $1 }
        }
        #expect(wins.sorted() == Array(0..<rounds))
        withExtendedLifetime(distant) {}
    }

    /// Asks for a new lock in each round, and keeps those that it gets.
    private func contend(
        for rounds: Int,
        from start: ContinuousClock.Instant,
        limit: Duration?,
        on locks: LockService
    ) async throws -> [Int] {
        try await withThrowingTaskGroup(of: Int?.self) { group in
            for round in 0..<rounds {
                group.addTask {
                    try await Task.sleep(until: start.advanced(by: .milliseconds(100 * round)))
                    let name = Resource("job-\(round)")
                    do {
                        let lease =
                            limit == nil
                            ? try await locks.tryAcquire(name) : try await locks.acquire(name, waitingAtMost: limit)
                        return try await lease?.detach() == nil ? nil : round
                    } catch let error as LockError where error.code == .timeout || error.code == .storeUnavailable {
                        // On a busy machine, one vote can outlast a short wait limit.
                        return nil
                    }
                }
            }
            return try await group.reduce(into: []) { if let round = $1 { $0.append(round) } }
        }
    }
}
