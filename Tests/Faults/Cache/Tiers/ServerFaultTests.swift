// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCache
import HoldfastNATS
import HoldfastTestSupport
import HoldfastTesting
import Testing
import TierTestSupport

@Suite("Faults of Memcached, NATS and the scripted Hazelcast member", .fault, .timeLimit(.minutes(10)))
struct ServerFaultTests {
    private let clock = ContinuousClock()

    @Test(
        "200 readers in four processes load a missing key once on Memcached, NATS, Hazelcast and in a directory",
        .row("C7"),
        arguments: [TierKind.memcached, .nats, .hazelcast, nil]
    )
    func stampede(_ kind: TierKind?) async throws {
        let directory = try TestDirectory()
        let url = try await kind?.shared.url() ?? "file:\(directory.path)/cache"
        let arguments = ["bench", "--workload", "stampede", "--getters", "200", "--processes", "4", "--store", url]
        let result = try await HoldfastProcess.run(arguments, in: directory)
        #expect(result.output.contains(#""loads":1,"#) && !result.output.contains("failures"), "\(result)")
    }

    @Test(
        "loads go on without the server of a tier, which is used again when it is back",
        .row("C9"),
        arguments: TierKind.allCases,
        ["killed", "stopped"]
    )
    func outage(_ kind: TierKind, fault: String) async throws {
        let server = try await kind.start()
        try await kind.withCache(at: server.url(timeout: "300ms")) { cache in
            try await measure("20 loads, timeout 300 ms, \(kind) \(fault)", within: .milliseconds(500)) {
                try await eventually { (try? await cache.set("before", for: "k")) != nil }
                if fault == "killed" { server.kill() } else { server.pause() }
                let time = try await self.clock.measure { () async throws in
                    for _ in 0..<20 {
                        #expect(try await cache.value(for: SharedServers.uniqueName()) { "loaded" } == "loaded")
                    }
                }
                await #expect(throws: CacheError.self) { try await cache.remove("k") }
                if fault == "killed" { try await server.start() } else { server.resume() }
                return time
            }
            try await eventually(within: .seconds(30)) { (try? await cache.set("after", for: "k")) != nil }
        }
        #expect(try await kind.withCache(at: server.url()) { try await $0.get("k") } == "after")
    }

    @Test(
        "a value loaded before a removal stays out although Memcached, NATS or Hazelcast restarts empty",
        .row("C10"),
        arguments: TierKind.allCases
    )
    func restart(_ kind: TierKind) async throws {
        let server = try await kind.start()
        let value = try await kind.withCache(at: server.url()) { cache in
            try await cache.value(for: "k") {
                try await kind.withCache(at: server.url()) { try await $0.remove("k") }
                server.kill()
                // Two of the servers count whole seconds.
                try await Task.sleep(for: .seconds(1))
                try await server.start()
                try await kind.withCache(at: server.url()) { try await $0.set("new", for: "other") }
                return "stale"
            }
        }
        #expect(value == "stale")
        #expect(try await kind.withCache(at: server.url()) { try await $0.get("k") } == nil)
    }

    @Test(
        "a full Memcached, NATS or Hazelcast takes new values, and returns no invalidated or wrong one",
        .row("C5"),
        arguments: TierKind.allCases
    )
    func full(_ kind: TierKind) async throws {
        let server = try await kind.start([.memcached: ["-m", "4"], .hazelcast: ["--capacity", "200"]][kind] ?? [])
        let url = server.url() + (kind == .nats ? "&size=4MB" : "")
        let filling = String(repeating: "x", count: 20_000)
        try await kind.withCache(at: url) { cache in
            for number in 0..<700 {
                try await cache.set("\(number)\(filling)", for: "\(number % 2)/\(number)")
                if number == 650 { try await cache.invalidate(prefix: "0/") }
            }
        }
        try await kind.withCache(at: url) { cache in
            var kept: [Int] = []
            for number in (0..<700).reversed() {
                guard let value = try await cache.get("\(number % 2)/\(number)") else { continue }
                #expect(value == "\(number)\(filling)" && (number > 650 || number % 2 == 1))
                kept.append(number)
            }
            #expect(kept.first == 699 && kept.count < 300)
        }
    }

    @Test("a bucket with three replicas keeps values and removals when any NATS server is killed", .row("C9"))
    func cluster() async throws {
        let routes = try (0..<3).map { _ in "nats://\(try SparePort.address())" }
        var servers: [TestServer] = []
        for (number, route) in routes.enumerated() {
            let arguments = [
                "--name", "n\(number)", "--cluster_name", "c", "--cluster", route, "--routes",
                routes.joined(separator: ","),
            ]
            servers.append(try await TestServer.nats(["--jetstream"] + arguments, program: Partners.newerNATS))
        }
        let tier = try TierKind.nats.tier(
            "nats://\(servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ","))?replicas=3"
        )
        for (number, server) in servers.enumerated() {
            let writes = ["kept", "removed"].map {
                TierWrite(key: $0, payload: [UInt8(number)], timeToLive: .seconds(600))
            }
            try await eventually { (try? await tier.write(writes, in: "n")) != nil }
            try await eventually { (try? await tier.remove(["removed"], in: "n", keepFor: .seconds(600))) != nil }
            server.kill()
            try await eventually {
                guard let reading = try? await tier.read(["kept", "removed"], in: "n") else { return false }
                #expect(reading.entries.map(\.payload) == [[UInt8(number)], nil])
                return true
            }
            try await server.start()
            // The replica is in memory, and has to catch up.
            try await Task.sleep(for: .seconds(10))
        }
    }

    @Test(
        "a tier that reaches another kind of server fails with a clear error",
        .row("N6"),
        arguments: TierKind.allCases
    )
    func wrongServer(_ kind: TierKind) async throws {
        for other in TierKind.allCases where other != kind {
            let tier = try kind.tier("\(kind)://127.0.0.1:\(await other.shared.port)?timeout=300ms")
            let error = try await #require(throws: CacheError.self) { try await tier.read(["k"], in: "n") }
            #expect(error.message.lowercased().contains(kind.rawValue), "\(error)")
        }
    }

    @Test(arguments: [TierKind.nats, .hazelcast])
    func `the first call passes over a silent server of the list`(_ kind: TierKind) async throws {
        let silent = try await kind.start()
        defer { silent.kill() }
        silent.pause()
        let url = try await kind.shared.url(as: "127.0.0.1:\(silent.port),", timeout: "4s")
        try await withThrowingDiscardingTaskGroup { group in
            for _ in 0..<12 {
                group.addTask { @Sendable in _ = try await kind.tier(url).read(["k"], in: "silent") }
                guard kind == .nats else { continue }
                group.addTask { @Sendable in
                    let bus = try NATSCacheBus(url: url + "&subject=silent")
                    let running = Task { try await bus.run() }
                    defer { running.cancel() }
                    try await bus.publish([1])
                }
            }
        }
    }

    @Test func `a Hazelcast partition that is silent fails only the calls of its keys`() async throws {
        let member = try await TierKind.hazelcast.start(["--silent-key", "n.e.silent"])
        defer { member.kill() }
        let tier = try TierKind.hazelcast.tier(member.url(timeout: "2s"))
        _ = try await tier.read(["k"], in: "n")
        let start = self.clock.now
        async let first = try? await tier.read(["silent"], in: "n")
        try await Task.sleep(for: .seconds(1))
        // Without its own timeout, this call would end with the connection of the first.
        async let second = try? await tier.read(["silent"], in: "n")
        _ = try await tier.read(["k"], in: "n")
        #expect(await [first, second].allSatisfy { $0 == nil })
        #expect(start.duration(to: self.clock.now) >= .seconds(3))
    }

    @Test func `a bus names a NATS server that has no connection left, and uses it when it has`() async throws {
        let directory = try TestDirectory()
        try directory.write("max_connections: 1", to: "nats.conf")
        let server = try await TestServer.nats(["--config", "\(directory.path)/nats.conf"])
        defer { server.kill() }
        let (first, second) = (try NATSCacheBus(url: server.url()), try NATSCacheBus(url: server.url(timeout: "1s")))
        var running = [Task { try await first.run() }]
        defer { for task in running { task.cancel() } }
        try await first.publish([1])
        running.append(Task { try await second.run() })
        let error = await #expect(throws: CacheError.self) { try await second.publish([1]) }
        #expect(error?.message.contains("maximum connections") == true, "\(error as Any)")
        running[0].cancel()
        try await eventually { (try? await second.publish([1])) != nil }
    }

    @Test func `a NATS server without JetStream is named`() async throws {
        let server = try await TestServer.nats()
        defer { server.kill() }
        let error = await #expect(throws: CacheError.self) {
            try await TierKind.nats.tier(server.url()).read([], in: "n")
        }
        #expect(error?.message.contains("--jetstream") == true)
    }

    @Test(arguments: [(TierKind.nats, ["--user", "u", "--pass", "p"]), (.hazelcast, ["--login", "u:p"])])
    func `a wrong password is refused and not quoted`(_ kind: TierKind, arguments: [String]) async throws {
        let server = try await kind.start(arguments)
        defer { server.kill() }
        #expect(try await kind.tier(server.url(as: "u:p@")).read(["k"], in: "n").entries == [.absent])
        let error = try await #require(throws: CacheError.self) {
            try await kind.tier(server.url(as: "u:canary@")).run()
        }
        #expect(error.code == .tierRefused && !error.message.contains("canary"))
    }
}
