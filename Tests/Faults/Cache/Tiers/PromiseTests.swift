// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import CommandTestSupport
import Foundation
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing
import TierTestSupport

@Suite("The promises of shared caches with real processes", .fault, .timeLimit(.minutes(10)))
struct PromiseTests {
    @Test(
        "three processes keep the promises of caches on each tier under outages, evictions, restarts and kills",
        .row("C10"),
        arguments: FaultRun.Setup.allCases,
        CacheWorkload.Writing.allCases
    )
    func mixedFaults(_ setup: FaultRun.Setup, writing: CacheWorkload.Writing) async throws {
        try await self.check(setup, writing: writing, under: .mixed)
    }

    @Test(
        "a command that arrives after its call has ended undoes no later change",
        .row("C10"),
        arguments: [FaultRun.Setup.redis, .postgres, .memcached, .nats]
    )
    func lateCommands(_ setup: FaultRun.Setup) async throws {
        try await self.check(setup, writing: .aside, under: .lateCommands)
    }

    @Test(
        "a failover of Redis undoes only the changes that the new master lacks",
        .row("C10"),
        arguments: [FaultRun.Faults.failovers, .lossyFailovers]
    )
    func failovers(_ faults: FaultRun.Faults) async throws {
        try await self.check(.redis, writing: .aside, under: faults)
    }

    /// `HOLDFAST_SCENARIO` chooses runs by a regular expression for their rows, and `HOLDFAST_SEED` sets their seed.
    private func check(_ setup: FaultRun.Setup, writing: CacheWorkload.Writing, under faults: FaultRun.Faults)
        async throws
    {
        let environment = ProcessInfo.processInfo.environment
        let scenario = "\(setup), \(writing), \(faults)"
        guard try scenario.contains(Regex(environment["HOLDFAST_SCENARIO"] ?? ".")) else { return }
        let seed = environment["HOLDFAST_SEED"].flatMap { UInt64($0) } ?? .random(in: 0..<1_000_000)
        let directory = try TestDirectory()
        var processes = try await FaultRun(setup, writing: writing, under: faults, seed: seed, in: directory.path)
        let run = try await processes.run(as: scenario)
        print(CheckerTable(run))
        #expect(run.events.operations > 1000)
        if !run.violations.isEmpty { Issue.record("HOLDFAST_SEED=\(seed): \(run.story)") }
        withExtendedLifetime(directory) {}
    }
}

/// Three processes of `CacheWorker`, their servers, and the faults that a seed chooses.
struct FaultRun {
    /// A tier and a bus.
    enum Setup: CaseIterable {
        case redis, shardedRedis, postgres, memcached, nats, hazelcast, directory
    }

    /// The faults of a run.
    enum Faults {
        case mixed, lateCommands, failovers, lossyFailovers
    }

    private enum Fault {
        case tier, bus, both, kill, restart, eviction, lateCommand, failover
    }

    /// A process and its ways to the servers.
    private struct Worker {
        var order: WorkerOrder
        let tier: [FaultProxy]
        let bus: [FaultProxy]
        var child: ChildProcess?
    }

    private let setup: Setup
    private let faults: Faults
    private let order: WorkerOrder
    private var servers: [TestServer]
    private let busServer: TestServer?
    private var workers: [Worker] = []
    private var generator: SeededGenerator
    private var count = 0
    /// Real processes also wait for timeouts and for new connections.
    private var checker = CacheHistoryChecker(delay: .seconds(3), revalidationInterval: .seconds(60))

    init(_ setup: Setup, writing: CacheWorkload.Writing, under faults: Faults, seed: UInt64, in directory: String)
        async throws
    {
        (self.setup, self.faults, self.generator) = (setup, faults, SeededGenerator(seed: seed))
        let postgres = setup == .postgres ? try await PostgresServer(settings: ["fsync=off"]) : nil
        switch setup {
        case .redis: self.servers = [try await Self.redis()]
        case .shardedRedis: self.servers = [try await Self.redis(), try await Self.redis()]
        case .postgres: self.servers = [try #require(postgres).process]
        case .memcached: self.servers = [try await TierKind.memcached.start()]
        case .nats: self.servers = [try await TierKind.nats.start()]
        case .hazelcast: self.servers = [try await TierKind.hazelcast.start()]
        case .directory: self.servers = []
        }
        let hasRedis = setup == .redis || setup == .shardedRedis
        self.busServer = setup == .directory ? nil : hasRedis ? try await Self.redis() : try await TestServer.nats()
        var plan = CacheWorkload.Plan(
            writing,
            expires: false,
            revalidationInterval: .seconds(60),
            pause: .milliseconds(100),
            times: (lastChange: .seconds(22), end: .seconds(36))
        )
        plan.levels = [.memory, .memory, .memory, .memory, .confirmed, .confirmed, .confirmed, .source]
        // An invalidation would also concern the late entry, and hide it.
        if faults == .lateCommands { plan.announcements = [.set, .set, .set, .remove, .update] }
        self.order = WorkerOrder(plan, directory: directory)
        for process in 0..<CacheWorkload.processes {
            var worker = Worker(
                order: self.order,
                tier: try self.servers.map { try FaultProxy(to: $0.port, isFramed: false) },
                bus: try self.busServer.map { [try FaultProxy(to: $0.port, isFramed: false)] } ?? []
            )
            func url(_ scheme: String, _ proxies: [FaultProxy]) -> String {
                guard !proxies.isEmpty else { return "file:\(directory)/cache" }
                return proxies.map { "\(scheme)://127.0.0.1:\($0.port)?timeout=500ms" }.joined(separator: "+")
            }
            worker.order.process = process
            worker.order.tier =
                postgres?.url(through: worker.tier.map(\.port), timeout: "500ms")
                ?? url(hasRedis ? "redis" : "\(setup)", worker.tier)
            worker.order.bus = url(setup == .shardedRedis ? "stream:redis" : hasRedis ? "redis" : "nats", worker.bus)
            self.workers.append(worker)
        }
    }

    private static func redis() async throws -> TestServer {
        try await TestServer(scheme: "redis") { port, directory in
            ["redis-server", "--bind", "127.0.0.1", "--port", "\(port)", "--dir", directory, "--save", ""]
                + ["--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru", "--repl-diskless-sync-delay", "0"]
        }
    }

    /// Runs the processes to their end, and checks their history.
    mutating func run(as scenario: String) async throws -> CheckedRun {
        for process in self.workers.indices { try self.start(process) }
        defer { for worker in self.workers { worker.child?.kill() } }
        let faults: [Fault] =
            switch self.faults {
            case .mixed where self.setup == .directory: [.kill, .eviction]
            case .mixed: [.tier, .bus, .both, .kill, .restart, .eviction, .lateCommand]
            case .lateCommands: [.lateCommand]
            case .failovers, .lossyFailovers: [.failover]
            }
        while true {
            // Processes need some time after an outage to share entries again.
            try await self.sleep(
                self.faults == .lateCommands ? 0...200 : self.faults == .mixed ? 500...2000 : 2000...5000
            )
            guard self.order.now < self.order.plan.lastChange - .seconds(2) else { break }
            let (fault, process) = (self.choose(faults), self.choose(Array(self.workers.indices)))
            try await self.cause(fault, in: process)
        }
        let children = self.workers.compactMap(\.child)
        try await eventually(within: .seconds(90)) { children.allSatisfy(\.hasExited) }
        try #require(self.order.now >= self.order.plan.end, "\(children.map(\.report))")
        for child in children { #expect(child.report.contains("exit code 0"), "\(child.report)") }
        return CheckedRun(
            scenario,
            plan: self.order.plan,
            events: try self.order.history(),
            faults: self.count,
            checker: self.checker
        )
    }

    private mutating func start(_ process: Int) throws {
        self.workers[process].order.seed = self.generator.next()
        let program = URL(filePath: HoldfastProcess.program).deletingLastPathComponent().appending(path: "CacheWorker")
        let order = String(decoding: try JSONEncoder().encode(self.workers[process].order), as: UTF8.self)
        let log = "\(self.order.directory)/log-\(process)"
        self.workers[process].child = try ChildProcess(program.path, arguments: [order], log: log)
    }

    private mutating func cause(_ fault: Fault, in process: Int) async throws {
        self.count += 1
        let (start, worker) = (self.order.now, self.workers[process])
        switch fault {
        case .tier, .bus, .both:
            let ways: [(CacheHistoryEvent.Fault, [FaultProxy])] =
                (fault == .bus ? [] : [(.tierDown, worker.tier)]) + (fault == .tier ? [] : [(.busDown, worker.bus)])
            for proxy in ways.flatMap(\.1) {
                proxy.refuse()
                proxy.cut()
            }
            for (outage, proxies) in ways.shuffled(using: &self.generator) {
                try await self.sleep(500...2000)
                for proxy in proxies { proxy.pass() }
                self.record(outage, of: process, since: start)
            }
        case .kill:
            worker.child?.kill()
            try self.start(process)
            try await Task.sleep(for: .milliseconds(500))
            self.record(.killed, of: process, since: start)
        case .restart:
            guard let server = self.choose(self.servers + [self.busServer]) else { return }
            server.kill()
            try await Task.sleep(for: .seconds(2))
            try await server.start()
            self.record(server === self.busServer ? .busDown : .tierDown, of: nil, since: start)
        case .eviction:
            for _ in 0..<10 {
                try self.evict()
                try await Task.sleep(for: .milliseconds(100))
            }
        case .lateCommand: try await self.delayWrite(of: process)
        case .failover: try await self.failOver()
        }
    }

    /// Lets the next value that a process writes arrive seconds after the call has timed out.
    private mutating func delayWrite(of process: Int) async throws {
        let (proxy, start) = (self.choose(self.workers[process].tier), self.order.now)
        // PostgreSQL gets values as hexadecimal digits.
        let markers = [CacheWorkload.writtenTag, Hex.text(of: Array(CacheWorkload.writtenTag.utf8))]
        proxy.delayRequest(containing: markers, by: self.generator.duration(in: .seconds(2) ... .seconds(5)))
        while proxy.awaitsRequest, self.order.now < start + .seconds(2) { try await Task.sleep(for: .milliseconds(20)) }
        proxy.pass()
        try await Task.sleep(for: .milliseconds(600))
        self.record(.tierDown, of: process, since: start)
    }

    /// Lets a new replica of Redis take over behind the address of the master, with all changes or without the last ones.
    private mutating func failOver() async throws {
        let (master, replica) = (self.servers[0], try await Self.redis())
        @Sendable func field(_ name: String, of server: TestServer) throws -> String {
            let lines = try RedisServer.execute(["INFO", "replication"], port: server.port).split(
                whereSeparator: \.isNewline
            )
            return lines.first { $0.hasPrefix("\(name):") }.map { String($0.dropFirst(name.count + 1)) } ?? ""
        }
        _ = try RedisServer.execute(["REPLICAOF", "127.0.0.1", "\(master.port)"], port: replica.port)
        try await eventually {
            try field("master_link_status", of: replica) == "up" && field("slave0", of: master).contains("online")
        }
        var start = self.order.now
        if self.faults == .lossyFailovers {
            let offset = Int(try field("master_repl_offset", of: master)) ?? 0
            try await eventually { Int(try field("master_repl_offset", of: replica)) ?? 0 >= offset }
            _ = try RedisServer.execute(["REPLICAOF", "NO", "ONE"], port: replica.port)
            try await self.sleep(200...1500)
            master.kill()
            self.checker.losses.append(start...self.order.now)
            start = self.order.now
        } else {
            // The master pauses writes until the replica has all of them.
            try #require(try RedisServer.execute(["FAILOVER"], port: master.port).contains("OK"))
            try await eventually { try field("role", of: replica) == "master" }
        }
        for proxy in self.workers.flatMap(\.tier) { proxy.redirect(to: replica.port) }
        self.record(.tierDown, of: nil, since: start)
        master.kill()
        self.servers = [replica]
    }

    /// Deletes any one item of the tier, where the server has a command for that.
    private mutating func evict() throws {
        switch self.setup {
        case .redis, .shardedRedis:
            let script = "local key = redis.call('RANDOMKEY') return key and redis.call('DEL', key) or 0"
            _ = try RedisServer.execute(["EVAL", script, "0"], port: self.choose(self.servers).port)
        case .memcached:
            let items = try self.askMemcached("lru_crawler metadump all").split(whereSeparator: \.isWhitespace)
            let key = items.filter { $0.hasPrefix("key=") }.randomElement()?.dropFirst(4).removingPercentEncoding
            if let key { _ = try self.askMemcached("delete \(key)") }
        case .directory:
            let file = self.choose(["cache.db", "cache.db-shm", "cache.db-wal"])
            if self.generator.chance(0.1) { unlink("\(self.order.directory)/cache/\(file)") }
        case .postgres, .nats, .hazelcast: break
        }
    }

    private func askMemcached(_ command: String) throws -> String {
        let socket = FileHandle(
            fileDescriptor: try LoopbackSocket.connection(to: self.servers[0].port),
            closeOnDealloc: true
        )
        try socket.write(contentsOf: Data("\(command)\r\n".utf8))
        return String(decoding: socket.availableData, as: UTF8.self)
    }

    private mutating func choose<Element>(_ elements: [Element]) -> Element {
        elements[Int.random(in: elements.indices, using: &self.generator)]
    }

    private mutating func sleep(_ milliseconds: ClosedRange<Int>) async throws {
        try await Task.sleep(for: .milliseconds(Int.random(in: milliseconds, using: &self.generator)))
    }

    private func record(_ fault: CacheHistoryEvent.Fault, of process: Int?, since start: Duration) {
        self.order.record(CacheHistoryEvent(.fault(fault), process: process, time: start...self.order.now))
    }
}
