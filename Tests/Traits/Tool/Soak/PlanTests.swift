// SPDX-License-Identifier: Apache-2.0

import HoldfastTestSupport
import HoldfastTesting
import Testing

@testable import HoldfastChaos

@Suite("What make soak runs")
struct PlanTests {
    @Test("Each seed has every pressure, and a rush in a slowdown", arguments: 1...UInt64(20))
    func episodes(seed: UInt64) {
        func plan(seed: UInt64) -> [[Pressure]] {
            var random = SeededGenerator(seed: seed)
            return Pressure.plan(of: Pressure.allCases, mixes: 2, using: &random)
        }
        let episodes = plan(seed: seed)
        #expect(Set(episodes.joined()) == Set(Pressure.allCases))
        #expect(episodes.map { Set($0).count } == [1, 1, 1, 1, 1, 1, 1, 3, 3])
        #expect(episodes[7].contains(.rush))
        #expect(episodes == plan(seed: seed))
        #expect(episodes != plan(seed: seed + 1))
    }

    @Test(
        "The seed chooses the store unless an argument does, and the printed command repeats the run",
        arguments: [
            ("SEED=4 ONLY= DAYS= PRESSURE=", "ONLY=postgres SEED=4 DURATION=240"),
            ("SEED=5 DAYS=faults", "ONLY=redis SEED=5 DURATION=240 DAYS=faults"),
            ("SEED=6 PRESSURE=rush,row", "ONLY=majority SEED=6 DURATION=240 PRESSURE=row,rush"),
            ("SEED=5 DAYS=orderly", "ONLY=redis SEED=5 DURATION=240 DAYS=orderly"),
            ("SEED=7", "ONLY=zookeeper SEED=7 DURATION=240"),
            ("SEED=3 ONLY=Redlock", "ONLY=majority SEED=3 DURATION=240"),
            ("SEED=3 PAGE=table.md", "ONLY=postgres,redis,majority,zookeeper SEED=3 DURATION=240"),
            ("SEED=5 FROM=abc", "ONLY=postgres,redis SEED=5 DURATION=240 FROM=abc"),
        ]
    )
    func commands(given: String, printed: String) throws {
        for arguments in [given, printed] {
            #expect(try self.settings(arguments).command(for: nil) == "make soak \(printed)")
        }
    }

    @Test("The short run has no orderly day, and an upgrade only faults")
    func otherDays() throws {
        #expect(try self.settings("SHORT=yes").days == [.faults, .pressure])
        #expect(try self.settings("FROM=abc").days == [.faults])
        #expect(throws: Failure.self) { try self.settings("FROM=abc PRESSURE=rush") }
    }

    private func settings(_ arguments: String) throws -> Settings {
        try Settings(arguments.split(separator: " ").map(String.init), of: .soak)
    }
}
