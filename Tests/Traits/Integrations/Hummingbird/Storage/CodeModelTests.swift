// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CacheTestSupport
import HoldfastCache
import HoldfastCore
import HoldfastHummingbird
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import Testing

@Suite("A model of drivers, a table, and a tier that forgets", .timeLimit(.minutes(15)))
struct CodeModelTests {
    enum Version { case present, withoutTable }
    enum Call: CaseIterable { case create, take }

    struct Scenario: Sendable {
        let versions: [Version]
        /// The calls of each process. The key has a value at first if they begin with `take`.
        let calls: [Call]
        var forgets = true
        /// Whether that value is from before there was a table.
        var hasEarlierValue = false
    }

    private static func driver(of version: Version, on tier: SteppedStore.Tier) throws -> HoldfastPersistDriver {
        switch version {
        case .present: try HoldfastPersistDriver(tier)
        case .withoutTable: try HoldfastPersistDriver(OpaqueTier(base: tier))
        }
    }

    /// Runs one order, and returns whether exactly the codes that were created are taken, each once.
    private func holds(_ scenario: Scenario, choose: ([Int]) -> Int) async throws -> Bool {
        let store = try SteppedStore()
        let created = Collector<Int>()
        let maybeCreated = Collector<Int>()
        let maybeTaken = Collector<Int>()
        let taken = Collector<Int>()
        @Sendable func make(_ call: Call, with driver: HoldfastPersistDriver, code: Int) async throws {
            do {
                if call == .create, try await driver.create("k", code: code) { created.append(code) }
                if call == .take, let code = try await driver.take("k") { taken.append(code) }
            } catch let error as CacheError where error.code == .conflict {
                (call == .create ? maybeCreated : maybeTaken).append(code)
            }
        }
        let direct = try HoldfastPersistDriver(store.direct)
        if scenario.calls[0] == .take {
            let first = scenario.hasEarlierValue ? try Self.driver(of: .withoutTable, on: store.direct) : direct
            try await make(.create, with: first, code: -1)
        }
        var processes: [@Sendable (SteppedStore.Tier) async throws -> Void] = []
        for (process, version) in scenario.versions.enumerated() {
            processes.append { tier in
                let driver = try Self.driver(of: version, on: tier)
                for (index, call) in scenario.calls.enumerated() {
                    try await make(call, with: driver, code: 10 * process + index)
                }
            }
        }
        if scenario.forgets { processes.append { await $0.forget() } }
        try await store.run(processes, choose: choose)
        try await make(.take, with: direct, code: 0)
        return Set(taken.values).count == taken.values.count
            && Set(taken.values).isSubset(of: created.values + maybeCreated.values)
            && Set(created.values).subtracting(taken.values).count <= maybeTaken.values.count
    }

    /// Returns the seeds of the orders that break the rule; a process often makes several calls in a row.
    private func brokenSeeds(of scenario: Scenario) async throws -> [UInt64] {
        var broken: [UInt64] = []
        for seed in UInt64(0)..<300 {
            var generator = SeededGenerator(seed: seed)
            var last = -1
            let holds = try await self.holds(scenario) { waiting in
                if !waiting.contains(last) || generator.chance(0.2) {
                    last = waiting.randomElement(using: &generator) ?? 0
                }
                return last
            }
            if !holds { broken.append(seed) }
        }
        return broken
    }

    @Test(arguments: Call.allCases)
    func `one of two calls wins in every order`(call: Call) async throws {
        var beginnings: [[Int]] = [[]]
        var count = 0
        while let beginning = beginnings.popLast() {
            var order: [Int] = []
            let holds = try await self.holds(Scenario(versions: [.present, .present], calls: [call])) { waiting in
                if order.count >= beginning.count { beginnings += waiting.dropFirst().map { order + [$0] } }
                order.append(beginning.dropFirst(order.count).first ?? waiting[0])
                return order[order.count - 1]
            }
            try #require(holds, "\(order)")
            count += 1
        }
        #expect(count >= 30)
    }

    @Test(arguments: [
        Scenario(versions: [.present, .present, .present], calls: [.create, .take, .create]),
        Scenario(
            versions: [.present, .present, .present],
            calls: [.take, .create],
            forgets: false,
            hasEarlierValue: true
        ),
    ])
    func `three processes agree on their codes`(in scenario: Scenario) async throws {
        let broken = try await self.brokenSeeds(of: scenario)
        #expect(broken == [])
    }

    @Test func `the model finds two winners beside a driver without the table`() async throws {
        let scenario = Scenario(versions: [.present, .withoutTable], calls: [.create, .take, .create])
        #expect(try await self.brokenSeeds(of: scenario) != [])
    }

    @Test(arguments: [Version.present, .withoutTable], [false, true])
    func `the first value does not appear when the row of its successor has ended`(first: Version, isCopied: Bool)
        async throws
    {
        let store = try SteppedStore()
        let driver = try HoldfastPersistDriver(store.direct)
        #expect(try await Self.driver(of: first, on: store.direct).create("k", code: 1))
        if isCopied { #expect(try await driver.get(key: "k", as: Int.self) == 1) }
        try await driver.set(key: "k", value: 2, expires: .seconds(1))
        store.expireRows()
        #expect(try await driver.take("k") == nil)
    }

    @Test func `a reader finds an earlier value that another process moves meanwhile`() async throws {
        let store = try SteppedStore()
        #expect(try await Self.driver(of: .withoutTable, on: store.direct).create("k", code: 1))
        let found = Collector<Int?>()
        var order = [0]
        try await store.run([
            { found.append(try await HoldfastPersistDriver($0).get(key: "k", as: Int.self)) },
            { try await HoldfastPersistDriver($0).set(key: "k", value: 2) },
        ]) { order.popLast() ?? $0.max() ?? 0 }
        #expect(found.values == [2])
    }
}
#endif
