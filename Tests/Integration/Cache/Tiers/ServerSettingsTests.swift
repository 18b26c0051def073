// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCache
import HoldfastContracts
import HoldfastNATS
import HoldfastTestSupport
import Testing
import TierTestSupport

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

@Suite("Settings and restarts of NATS and Hazelcast", .timeLimit(.minutes(15)))
struct ServerSettingsTests {
    private let directory: TestDirectory
    private let write = TierWrite(key: "k", payload: [1], timeToLive: .seconds(600))

    init() throws { self.directory = try TestDirectory() }

    private func nats(_ settings: String) async throws -> TestServer {
        try self.directory.write(settings, to: "nats.conf")
        return try await TierKind.nats.start(["--config", "\(self.directory.path)/nats.conf"])
    }

    private func user(_ settings: String) -> String { "authorization { users: [{ user: u, \(settings) }] }" }

    @Test(arguments: [
        (["--format", "OBJECT"], "in-memory-format"), (["--no-statistics"], "statistics-enabled"),
        (["--max-idle", "60"], "max-idle-seconds"),
    ])
    func `a Hazelcast map that cannot work is refused with its setting`(_ arguments: [String], name: String)
        async throws
    {
        let member = try await TierKind.hazelcast.start(arguments)
        defer { member.kill() }
        let tier = try TierKind.hazelcast.tier(member.url())
        let error = try await #require(throws: CacheError.self) { try await tier.write([self.write], in: "n") }
        #expect(error.code == .tierRefused && error.message.contains(name), "\(error)")
        let doctor = try await HoldfastProcess.run(["doctor", "--store", member.url()], in: self.directory)
        #expect(doctor.status == 69 && doctor.output.contains(name) && doctor.output.contains("split-brain"))
    }

    @Test func `a NATS server without a memory store names what helps, and that works`() async throws {
        let server = try await self.nats("jetstream { max_memory_store: 0, max_file_store: 1GB }")
        defer { server.kill() }
        let error = await #expect(throws: CacheError.self) { try await NATSCacheTier(url: server.url()).run() }
        #expect(error?.message.contains("storage=file") == true)
        let tier = try NATSCacheTier(url: server.url() + "&storage=file&size=4MB")
        _ = try await tier.write([self.write], in: "n")
        #expect(try await tier.read(["k"], in: "n").entries[0].payload == [1])
    }

    @Test func `a value beyond the limit of a NATS account is refused without being sent`() async throws {
        let account = "jetstream: enabled, users: [{ user: u, password: p }], limits: { max_payload: 65536 }"
        let server = try await self.nats("accounts { shop { \(account) } }")
        defer { server.kill() }
        let tier = try NATSCacheTier(url: server.url(as: "u:p@") + "&size=4MB")
        let large = TierWrite(key: "k", payload: Array(repeating: 0, count: 100_000), timeToLive: .seconds(600))
        let error = await #expect(throws: CacheError.self) { try await tier.write([large], in: "n") }
        #expect(error?.code == .invalidArgument && error?.message.contains("65536") == true, "\(error as Any)")
    }

    @Test func `a value that was loaded before a removal is refused after a full bucket dropped the tombstone`()
        async throws
    {
        let url = try await TierKind.nats.shared.url() + "&size=1MB&bucket=\(SharedServers.uniqueName())"
        let (loader, other) = (try NATSCacheTier(url: url), try NATSCacheTier(url: url))
        let loaded = TierWrite(key: "k", payload: [1], timeToLive: .seconds(600), condition: .version(0))
        _ = try await loader.read(["k"], in: "n")
        _ = try await other.remove(["k"], in: "n", keepFor: .seconds(600))
        for number in 0..<30 {
            let large = TierWrite(
                key: "\(number)",
                payload: Array(repeating: 0, count: 50_000),
                timeToLive: .seconds(600)
            )
            _ = try await other.write([large], in: "n")
            // Keeps the marks in the bucket, whose loss would invalidate everything.
            _ = try await other.invalidate(.tag("t"), in: "n", keepFor: .seconds(600))
        }
        _ = try await loader.write([loaded], in: "n")
        #expect(try await loader.read(["k"], in: "n").entries == [.absent])
        _ = try await loader.write([loaded], in: "n")
        #expect(try await other.read(["k"], in: "n").entries[0].payload == [1])
    }

    @Test func `a bucket that comes back with older data brings no removed value back`() async throws {
        let server = try await TierKind.nats.start()
        let (store, copy) = (server.directory + "/jetstream", self.directory.path + "/copy")
        let tier = try NATSCacheTier(url: server.url() + "&storage=file&size=4MB")
        func restart(after work: () throws -> Void) async throws {
            server.kill()
            try work()
            try await server.start()
            try await eventually { (try? await tier.read([], in: "n")) != nil }
        }
        _ = try await tier.write([self.write], in: "n")
        try await restart { try FileManager.default.copyItem(atPath: store, toPath: copy) }
        _ = try await tier.remove(["k"], in: "n", keepFor: .seconds(600))
        try await restart {
            try FileManager.default.removeItem(atPath: store)
            try FileManager.default.copyItem(atPath: copy, toPath: store)
        }
        let after = try await NATSCacheTier(url: server.url()).read(["k"], in: "n")
        #expect(after.entries[0].payload == nil)
    }

    @Test func `a start from disk that no process has seen ends the entries of each cache once`() async throws {
        let server = try await TierKind.nats.start()
        func read(_ namespace: String) async throws -> [UInt8]? {
            try await NATSCacheTier(url: server.url()).read(["k"], in: namespace).entries[0].payload
        }
        for namespace in ["a", "b"] {
            _ = try await NATSCacheTier(url: server.url() + "&storage=file&size=4MB").write([self.write], in: namespace)
        }
        #expect(try await read("a") == [1])
        server.kill()
        try await server.start()
        #expect(try await [read("a"), read("b")] == [nil, nil])
        _ = try await NATSCacheTier(url: server.url()).write([self.write], in: "a")
        #expect(try await read("a") == [1])
    }

    @Test(arguments: [
        ("password: other", "Authorization"), ("password: p, permissions: { subscribe: nothing }", "Permissions"),
    ])
    func `a bus and a tier that were refused say why, and work when that is mended`(
        _ wrong: String,
        reason: String
    ) async throws {
        let server = try await self.nats(self.user(wrong))
        let (bus, tier) = (
            try NATSCacheBus(url: server.url(as: "u:p@")), try NATSCacheTier(url: server.url(as: "u:p@"))
        )
        let calls: [() async throws -> Void] = [bus.run, { try await bus.publish([1]) }, tier.run]
        for call in calls {
            let error = await #expect(throws: CacheError.self) { try await call() }
            #expect(error?.code == .tierRefused && error?.message.contains(reason) == true, "\(error as Any)")
        }
        server.kill()
        try self.directory.write(self.user("password: p"), to: "nats.conf")
        try await server.start()
        let log = BusLog(bus)
        let running = Task { try await bus.run() }
        defer { running.cancel() }
        try await eventually { log.events.contains(.listening) }
        try await bus.publish([1])
        _ = try await tier.write([self.write], in: "n")
    }

    @Test func `a bus without permission to publish says so, and goes on listening`() async throws {
        let server = try await self.nats(self.user("password: p, permissions: { publish: nothing }"))
        defer { server.kill() }
        let bus = try NATSCacheBus(url: server.url(as: "u:p@"))
        let log = BusLog(bus)
        let running = Task { try await bus.run() }
        defer { running.cancel() }
        for _ in 0..<2 {
            let error = await #expect(throws: CacheError.self) { try await bus.publish([1]) }
            #expect(error?.code == .tierRefused && error?.message.contains("Permissions") == true)
        }
        #expect(!log.events.contains(.interrupted))
    }
}
