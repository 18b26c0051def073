// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import Synchronization
import Testing
import WebTestSupport

@testable import HoldfastCache
@testable import HoldfastQuorumTable
@testable import HoldfastHummingbird
@testable import HoldfastWeb

@Suite("A model of the table on a majority, whose servers restart and are replaced", .timeLimit(.minutes(15)))
struct QuorumModelTests {
    /// Three servers, and a process that makes a pass when a test says so.
    private struct Redlock {
        let clock = ManualClock()
        let servers: [SimulatedServer]
        let tier: ShardedTier
        let service: CacheService
        let table: QuorumTable
        var driver: HoldfastPersistDriver

        init() throws {
            self.servers = try ["a", "b", "c"].map { [clock] in try SimulatedServer($0, clock: clock) }
            self.tier = try ShardedTier(self.servers.map { ShardedTier.Shard($0.name, tier: $0) })
            self.service = try CacheService()
            self.table = QuorumTable(on: self.tier, of: self.service)
            self.table.namespaces.withLock { $0 = ["persist"] }
            self.driver = try HoldfastPersistDriver(self.tier)
            self.driver.values.storage.quorum = self.table
        }

        func fill() async throws {
            var pass = try await QuorumFill.duePass(over: self.table, moving: ValueStorage.move(from: self.tier))
            try await pass?.run()
        }

        func mayTakeServerDown() async -> Bool { await QuorumTable.diagnose(self.tier).map(\.severity) == [.ok] }

        func get(_ key: String) async throws -> Int? { try await self.driver.get(key: key, as: Int.self) }
    }

    /// Changes some keys while one server after the other is down, and returns the keys that are wrong in the end.
    private func wrongKeys(seed: UInt64, fills: Bool) async throws -> [String] {
        var random = SeededGenerator(seed: seed)
        let redlock = try Redlock()
        var expected: [String: Int] = [:]
        func changeSome() async throws {
            for _ in 0..<3 {
                let key = "\(Int.random(in: 0..<16, using: &random))"
                expected[key] = random.chance(0.6) ? Int.random(in: 0..<1000, using: &random) : nil
                guard let value = expected[key] else { return try await redlock.driver.remove(key: key) }
                try await redlock.driver.set(key: key, value: value, expires: .seconds(1000 * 86_400))
            }
        }
        if fills { try await redlock.fill() }
        for _ in 0..<8 {
            let server = redlock.servers[Int.random(in: 0..<3, using: &random)]
            server.takeSnapshot()
            try await changeSome()
            server.fault = .down
            try await changeSome()
            server.restart(with: SimulatedServer.Remains.allCases[Int.random(in: 0..<3, using: &random)])
            #expect(await !redlock.mayTakeServerDown())
            try await changeSome()
            if fills { try await redlock.fill() }
            #expect(await redlock.mayTakeServerDown() == fills)
            if random.chance(0.3) { redlock.clock.advance(by: .seconds(40 * 86_400)) }
        }
        redlock.servers[Int.random(in: 0..<3, using: &random)].fault = .down
        var wrong: [String] = []
        for key in (0..<16).map(String.init) where try await redlock.get(key) != expected[key] { wrong.append(key) }
        return wrong
    }

    @Test(arguments: UInt64(0)..<30)
    func `rows that nobody reads outlive servers that restart in turn`(seed: UInt64) async throws {
        #expect(try await self.wrongKeys(seed: seed, fills: true) == [])
    }

    @Test func `the model finds the rows that are lost without the pass`() async throws {
        var wrong: [String] = []
        for seed in UInt64(0)..<10 where wrong.isEmpty { wrong = try await self.wrongKeys(seed: seed, fills: false) }
        #expect(wrong != [])
    }

    @Test(arguments: [SimulatedServer.Remains.snapshot, .nothing])
    func `a server that is not filled cannot undo a logout`(remains: SimulatedServer.Remains) async throws {
        let redlock = try Redlock()
        try await redlock.fill()
        try await redlock.driver.create(key: "session", value: 1)
        redlock.servers[0].takeSnapshot()
        redlock.servers[2].fault = .down
        try await redlock.driver.remove(key: "session")
        redlock.servers[2].fault = nil
        redlock.servers[0].restart(with: remains)
        redlock.servers[1].fault = .down
        await #expect(throws: CacheError.self) { try await redlock.get("session") }
        await #expect(throws: CacheError.self) { try await redlock.fill() }
        redlock.servers[1].fault = nil
        #expect(try await redlock.get("session") == nil)
    }

    @Test func `servers that have all restarted vote when all of them answer`() async throws {
        let redlock = try Redlock()
        try await redlock.fill()
        try await redlock.driver.create(key: "k", value: 1)
        for (server, remains) in zip(redlock.servers, [SimulatedServer.Remains.nothing, .nothing, .all]) {
            server.restart(with: remains)
        }
        #expect(try await redlock.driver.take("k") == 1)
    }

    @Test func `a removal is kept for as long as the value could have lived`() async throws {
        let redlock = try Redlock()
        try await redlock.fill()
        try await redlock.driver.create(key: "session", value: 1, expires: .seconds(90 * 86_400))
        redlock.servers[2].fault = .down
        try await redlock.driver.remove(key: "session")
        redlock.servers[2].fault = nil
        redlock.servers[0].fault = .down
        redlock.clock.advance(by: .seconds(89 * 86_400))
        #expect(try await redlock.get("session") == nil)
    }

    @Test(arguments: [SimulatedServer.Fault.silent, .full], 0..<3)
    func `calls return without a minority`(fault: SimulatedServer.Fault, server: Int) async throws {
        let redlock = try Redlock()
        try await redlock.fill()
        try await redlock.driver.create(key: "first", value: 0)
        try await withCacheService(redlock.service) { service in
            try await eventually { service.isRunning }
            redlock.servers[server].fault = fault
            defer { redlock.servers[server].fault = nil }
            let winners = try await race(6) { try await redlock.driver.create("k", code: $0) ? $0 : nil }
            let taken = try await race(6) { _ in try await redlock.driver.take("k") }
            #expect(taken == winners)
            #expect(winners.count == 1)
        }
    }

    @Test(arguments: UInt64(0)..<5)
    func `no acknowledged change is lost while servers are replaced under writers`(seed: UInt64) async throws {
        let redlock = try Redlock()
        try await redlock.fill()
        try await redlock.driver.create(key: "k", value: [Int]())
        let acknowledged = Collector<Int>()
        try await withCacheService(redlock.service) { _ in
            async let writers = race(3) { writer -> Int? in
                for number in stride(from: writer, to: 90, by: 3) {
                    let append = { (numbers: inout [Int]) in numbers.append(number) }
                    let outcome: Void? = try? await redlock.driver.values.update(
                        key: "k",
                        expires: .seconds(86_400),
                        by: append
                    )
                    if outcome != nil { acknowledged.append(number) }
                }
                return nil
            }
            var random = SeededGenerator(seed: seed)
            for _ in 0..<12 {
                redlock.servers[Int.random(in: 0..<3, using: &random)].restart(with: .nothing)
                while await !redlock.mayTakeServerDown() {
                    redlock.clock.advance(by: .seconds(3))
                    try? await redlock.fill()
                }
            }
            _ = try await writers
        }
        let stored = try #require(try await redlock.driver.get(key: "k", as: [Int].self))
        #expect(Set(stored).count == stored.count && acknowledged.values.count > 30)
        #expect(Set(stored).isSuperset(of: acknowledged.values))
    }

    @Test func `the pass moves the values of 0.4 in batches, and then no shard is needed`() async throws {
        let redlock = try Redlock()
        let sharded = try HoldfastPersistDriver(redlock.tier)
        let keys = (0..<300).map(String.init)
        for key in keys + ["taken"] { #expect(try await sharded.create(key, code: 1)) }
        #expect(try await redlock.get("taken") == 1)
        #expect(try await sharded.take("taken") == 1)
        redlock.servers[0].fault = .down
        await #expect(throws: CacheError.self) { try await redlock.get("taken") }

        redlock.servers[0].fault = nil
        try await redlock.fill()
        #expect(await redlock.mayTakeServerDown())
        #expect(try await sharded.take("0") == nil)
        redlock.servers[1].restart(with: .nothing)
        try await redlock.fill()
        redlock.servers[0].fault = .down
        for key in keys + ["taken"] { #expect(try await redlock.get(key) == (key == "taken" ? nil : 1)) }
        #expect(redlock.servers.allSatisfy { (2..<100).contains($0.largestCall) })
        try await redlock.driver.removeAll()
        #expect(try await redlock.get("0") == nil)
    }

    @Test func `a server that is flushed while it is filled gets no vote`() async throws {
        let redlock = try Redlock()
        try await redlock.fill()
        for key in 0..<20 { #expect(try await redlock.driver.create("\(key)", code: 1)) }
        redlock.servers[0].restart(with: .nothing)
        redlock.servers[0].flush(QuorumServers.cells(of: "persist"), afterWrites: 10)
        await #expect(throws: CacheError.self) { try await redlock.fill() }
        #expect(await !redlock.mayTakeServerDown())
        redlock.clock.advance(by: .seconds(3))
        try await redlock.fill()
        #expect(await redlock.mayTakeServerDown())
    }

    @Test func `a restart during the move loses no value of 0.4`() async throws {
        let redlock = try Redlock()
        let keys = (0..<20).map(String.init)
        for key in keys { #expect(try await HoldfastPersistDriver(redlock.tier).create(key, code: 1)) }
        redlock.servers[1].restartDuringListing(of: "persist")
        await #expect(throws: CacheError.self) { try await redlock.fill() }
        redlock.clock.advance(by: .seconds(3))
        try await redlock.fill()
        #expect(await redlock.mayTakeServerDown())
        for key in keys { #expect(try await redlock.get(key) == 1) }
    }

    @Test(arguments: [SimulatedServer.Remains.snapshot, .nothing])
    func `the check of the room counts values that have grown, and those of each source`(
        remains: SimulatedServer.Remains
    )
        async throws
    {
        let redlock = try Redlock()
        try await redlock.fill()
        for key in ["1", "2"] { try await redlock.driver.create(key: key, value: "") }
        redlock.servers[0].takeSnapshot()
        for server in [1, 2] {
            redlock.servers[server].fault = .down
            try await redlock.driver.set(key: "\(server)", value: String(repeating: "x", count: 100_000))
            redlock.servers[server].fault = nil
        }
        redlock.servers[0].restart(with: remains)
        redlock.servers[0].limitMemory(to: 200_000)
        await #expect(throws: FillRoom.Shortage.self) { try await redlock.fill() }
        #expect(redlock.servers[0].memory()[0].used < 10_000)
        redlock.servers[0].limitMemory(to: 300_000)
        redlock.clock.advance(by: .seconds(60))
        try await redlock.fill()
        #expect(await redlock.mayTakeServerDown())
    }

    @Test(arguments: [(50, 40, true), (50, 41, false), (92, 4, true), (92, 5, false), (110, 0, true)])
    func `a pass leaves room for the service`(used: Int64, needed: Int64, fits: Bool) {
        #expect(((try? FillRoom(server: "a", used: used, maximum: 100).require(needed)) != nil) == fits)
    }
}
#endif
