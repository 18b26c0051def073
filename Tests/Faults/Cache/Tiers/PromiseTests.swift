// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import CommandTestSupport
import Foundation
import HoldfastTestSupport
import HoldfastTesting
import Testing
import TierTestSupport

@Suite("The promises of shared caches with real processes", .timeLimit(.minutes(10)))
struct PromiseTests {
    @Test(
        "three processes keep the promises of caches on each tier under outages, evictions, restarts and kills",
        .row("C10"),
        arguments: FaultRun.Setup.allCases,
        CacheWorkload.Writing.allCases
    )
    func promises(_ setup: FaultRun.Setup, writing: CacheWorkload.Writing) async throws {
        let directory = try TestDirectory()
        var run = try await FaultRun(setup, writing: writing, in: directory.path)
        let events = try await run.history()
        // Real processes also wait for timeouts and for new connections.
        let violations = CacheHistoryChecker(delay: .seconds(3), revalidationInterval: .seconds(60)).check(events)
        print(
            "cache checker | \(setup), \(writing) | \(events.operations) operations | \(run.faults) faults | \(violations.count) violations"
        )
        #expect(events.operations > 500)
        if !violations.isEmpty { Issue.record("\(events.story(of: violations))") }
    }
}

/// Three processes of `CacheWorker`, their servers, and faults at random.
struct FaultRun {
    /// A tier and a bus.
    enum Setup: CaseIterable {
        case redis, shardedRedis, memcached, nats, hazelcast, directory
    }

    private enum Fault: CaseIterable {
        case tier, bus, both, kill, restart, eviction
    }

    /// A process and its ways to the servers.
    private struct Worker {
        var order: WorkerOrder
        let tier: [FaultProxy]
        let bus: [FaultProxy]
        var child: ChildProcess?
    }

    private(set) var faults = 0
    private let setup: Setup
    private let order: WorkerOrder
    private let servers: [TestServer]
    private let busServer: TestServer?
    private var workers: [Worker] = []

    init(_ setup: Setup, writing: CacheWorkload.Writing, in directory: String) async throws {
        self.setup = setup
        switch setup {
        case .redis: self.servers = [try await Self.redis()]
        case .shardedRedis: self.servers = [try await Self.redis(), try await Self.redis()]
        case .memcached: self.servers = [try await TierKind.memcached.start()]
        case .nats: self.servers = [try await TierKind.nats.start()]
        case .hazelcast: self.servers = [try await TierKind.hazelcast.start()]
        case .directory: self.servers = []
        }
        let hasRedis = setup == .redis || setup == .shardedRedis
        self.busServer = setup == .directory ? nil : hasRedis ? try await Self.redis() : try await TestServer.nats()
        let plan = CacheWorkload.Plan(
            writing,
            expires: false,
            revalidationInterval: .seconds(60),
            pause: .milliseconds(400),
            times: (lastChange: .seconds(40), end: .seconds(60))
        )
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
            worker.order.tier = url(hasRedis ? "redis" : "\(setup)", worker.tier)
            worker.order.bus = url(setup == .shardedRedis ? "stream:redis" : hasRedis ? "redis" : "nats", worker.bus)
            self.workers.append(worker)
        }
    }

    private static func redis() async throws -> TestServer {
        try await TestServer(scheme: "redis") { port, directory in
            ["redis-server", "--bind", "127.0.0.1", "--port", "\(port)", "--dir", directory, "--save", ""]
                + ["--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru"]
        }
    }

    /// Runs the processes to their end.
    mutating func history() async throws -> [CacheHistoryEvent] {
        for process in self.workers.indices { try self.start(process) }
        defer { for worker in self.workers { worker.child?.kill() } }
        while true {
            try await Task.sleep(for: .milliseconds(.random(in: 1000...3000)))
            guard self.order.now < self.order.plan.lastChange else { break }
            let faults = self.setup == .directory ? [.kill, .eviction] : Fault.allCases
            try await self.cause(faults.randomElement() ?? .kill, in: .random(in: self.workers.indices))
        }
        let children = self.workers.compactMap(\.child)
        try await eventually(within: .seconds(90)) { children.allSatisfy(\.hasExited) }
        try #require(self.order.now >= self.order.plan.end, "\(children.map(\.report))")
        for child in children { #expect(child.report.contains("exit code 0"), "\(child.report)") }
        return try self.order.history()
    }

    private mutating func start(_ process: Int) throws {
        let program = URL(filePath: HoldfastProcess.program).deletingLastPathComponent().appending(path: "CacheWorker")
        let order = String(decoding: try JSONEncoder().encode(self.workers[process].order), as: UTF8.self)
        let log = "\(self.order.directory)/log-\(process)"
        self.workers[process].child = try ChildProcess(program.path, arguments: [order], log: log)
    }

    private mutating func cause(_ fault: Fault, in process: Int) async throws {
        self.faults += 1
        let (start, worker) = (self.order.now, self.workers[process])
        switch fault {
        case .tier, .bus, .both:
            let ways: [(CacheHistoryEvent.Fault, [FaultProxy])] =
                (fault == .bus ? [] : [(.tierDown, worker.tier)]) + (fault == .tier ? [] : [(.busDown, worker.bus)])
            for proxy in ways.flatMap(\.1) {
                proxy.refuse()
                proxy.cut()
            }
            for (outage, proxies) in ways.shuffled() {
                try await Task.sleep(for: .milliseconds(.random(in: 500...2000)))
                for proxy in proxies { proxy.pass() }
                self.record(outage, of: process, since: start)
            }
        case .kill:
            worker.child?.kill()
            try self.start(process)
            try await Task.sleep(for: .milliseconds(500))
            self.record(.killed, of: process, since: start)
        case .restart:
            guard let server = (self.servers + [self.busServer]).randomElement() ?? nil else { return }
            server.kill()
            try await Task.sleep(for: .seconds(2))
            try await server.start()
            self.record(server === self.busServer ? .busDown : .tierDown, of: nil, since: start)
        case .eviction:
            for _ in 0..<10 {
                try self.evict()
                try await Task.sleep(for: .milliseconds(100))
            }
        }
    }

    /// Deletes any one item of the tier, where the server has a command for that.
    private func evict() throws {
        switch self.setup {
        case .redis, .shardedRedis:
            let script = "local key = redis.call('RANDOMKEY') return key and redis.call('DEL', key) or 0"
            _ = try RedisServer.execute(["EVAL", script, "0"], port: self.servers.randomElement()?.port ?? 0)
        case .memcached:
            let items = try self.askMemcached("lru_crawler metadump all").split(whereSeparator: \.isWhitespace)
            let key = items.filter { $0.hasPrefix("key=") }.randomElement()?.dropFirst(4).removingPercentEncoding
            if let key { _ = try self.askMemcached("delete \(key)") }
        case .directory:
            let file = ["cache.db", "cache.db-shm", "cache.db-wal"].randomElement() ?? ""
            if Int.random(in: 0..<10) == 0 { unlink("\(self.order.directory)/cache/\(file)") }
        case .nats, .hazelcast: break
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

    private func record(_ fault: CacheHistoryEvent.Fault, of process: Int?, since start: Duration) {
        self.order.record(CacheHistoryEvent(.fault(fault), process: process, time: start...self.order.now))
    }
}
