// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCache
import HoldfastConsole
import HoldfastContracts
import HoldfastNATS
import HoldfastTestSupport
import Testing
import TierTestSupport

/// What `.ci/partners` installs.
enum Partners {
    static let libraries = "\(TierKind.root)/.build/partners/tiers"
    static let newerNATS = "\(TierKind.root)/.build/partners/nats-server/bin/nats-server"
}

@Suite("Tiers beside other clients and on other versions", .fault, .timeLimit(.minutes(10)))
struct PartnerTests {
    private static let newer = SharedResource {
        try await TestServer.nats(["--jetstream"], program: Partners.newerNATS)
    }

    private func python(_ task: String, on server: TestServer) async throws {
        let directory = try TestDirectory()
        let script = "\(TierKind.root)/Tests/Faults/Cache/Tiers/Partners/partner.py"
        let end = try await directory.shell(
            "PYTHONPATH='\(Partners.libraries)' /usr/bin/python3 '\(script)' \(task) \(server.port) 2>'\(directory.path)/errors'"
        )
        #expect(end == .exited(0), "\(directory.text("errors"))")
    }

    @Test(arguments: TierContract.cases)
    func `a newer NATS server keeps the contract, in real time`(_ promise: TierContract.Case) async throws {
        let url = try await Self.newer.value.url()
        try await promise.check(TierContract.Subject(shortLife: .seconds(2)) { try NATSCacheTier(url: url) })
    }

    @Test(arguments: [TierKind.nats, .hazelcast])
    func `the server's own client for Python reads our entries, and we read its`(_ kind: TierKind) async throws {
        let server = try await kind.start()
        let tier = try kind.tier(server.url())
        _ = try await tier.write(
            [TierWrite(key: "from swift", payload: [1, 2, 3], timeToLive: .seconds(600))],
            in: "test"
        )
        try await self.python(kind.rawValue, on: server)
        #expect(try await tier.read(["python", "deleted"], in: "test").entries.map(\.payload) == [[3, 2, 1], nil])
        try await kind.withCache(at: server.url()) { cache async throws in
            for key in ["foreign", "deleted"] { #expect(try await cache.value(for: key) { "loaded" } == "loaded") }
            #expect(cache.statistics().unreadable > 0)
        }
        for key in ["foreign", "deleted"] {
            #expect(try await kind.withCache(at: server.url()) { try await $0.get(key) } == "loaded")
        }
    }

    @Test func `nats-py and the bus hear each other`() async throws {
        let server = try await TestServer.nats()
        let bus = try NATSCacheBus(url: server.url())
        let log = BusLog(bus)
        let running = Task { try await bus.run() }
        defer { running.cancel() }
        try await log.wait("for messages") { $0.contains(.listening) }
        async let partner: Void = self.python("bus", on: server)
        try await log.wait("for Python") { $0.contains(.message([0, 13, 10])) }
        try await bus.publish([255, 13, 10])
        try await partner
    }
}
