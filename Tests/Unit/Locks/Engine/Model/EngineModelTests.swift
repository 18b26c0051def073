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
}
