// SPDX-License-Identifier: Apache-2.0

import HoldfastTestSupport
import Testing

@Suite("The engine and LockTable", .timeLimit(.minutes(15)))
struct EngineModelTests {
    /// With a service for each task, nothing waits inside a process, and `LockTable` alone decides.
    @Test(arguments: 0..<Trials.count(quick: UInt64(40), thorough: 2000))
    func `results do not depend on which tasks share a process`(seed: UInt64) throws {
        let program = LockProgram(seed: seed)
        let expected = try ProgramRun.results(of: program, services: LockProgram.turns, seed: seed)
        try #require(expected.count >= program.steps.count)
        for services in [1, 2] {
            let found = try ProgramRun.results(of: program, services: services, seed: seed)
            #expect(
                found.subtracting(expected).sorted() == expected.subtracting(found).sorted(),
                "\(services) services"
            )
        }
    }

    /// A run that hangs throws at the end of its virtual time.
    @Test(arguments: 0..<Trials.count(quick: UInt64(12), thorough: 500), [true, false])
    func `programs with crossed orders end`(seed: UInt64, keepsOrder: Bool) throws {
        let program = LockProgram(seed: seed, crossesOrders: true)
        let results = try ProgramRun.results(of: program, services: 2, keepsOrder: keepsOrder, seed: seed)
        #expect(results.count >= program.steps.count)
    }

    @Test(arguments: 0..<Trials.count(quick: UInt64(24), thorough: 1000), [true, false])
    func `a planted cycle has one victim within 3 s, and nobody else is told`(seed: UInt64, keepsOrder: Bool) throws {
        let cycle = PlantedCycle(seed: seed, keepsOrder: keepsOrder)
        let victims = try cycle.run()
        #expect(victims.map(\.isInCycle) == [true], "\(cycle)")
        #expect(victims.allSatisfy { $0.delay < .seconds(3) }, "\(cycle): \(victims)")
    }
}
