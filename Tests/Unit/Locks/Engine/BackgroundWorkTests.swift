// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import Holdfast

@Suite("Errors of the store in the background", .timeLimit(.minutes(15)))
struct BackgroundWorkTests {
    enum Work: CaseIterable {
        case schedule, leader, follower, observation

        /// Runs until the task is cancelled, and counts what it has done.
        func run(on bench: Bench, counting steps: Collector<Int>) async throws {
            let election = try LeaderElection("x", on: bench.locks)
            switch self {
            case .schedule:
                try await bench.locks.runScheduled("x", every: .interval(.seconds(5))) { _ in steps.append(1) }
            case .leader, .follower:
                try await election.campaign { _ in
                    steps.append(1)
                    try await bench.sleep(.seconds(5))
                }
            case .observation: for try await _ in election.observe() { steps.append(1) }
            }
        }
    }

    private static func refuse(_ error: LockError?, in bench: Bench) {
        bench.store.script.withLock { script in
            script.refusal = error
            script.beforeAcquire = { _ in if let error { throw error } }
        }
    }

    @Test("Only a lasting refusal fails the start", arguments: Work.allCases, [true, false])
    func start(work: Work, isPassing: Bool) throws {
        try Bench.run { bench in
            Self.refuse(LockError(.storeRefused, "no").passing(if: isPassing), in: bench)
            let steps = Collector<Int>()
            let task = bench.start { try await work.run(on: bench, counting: steps) }
            try await bench.sleep(.seconds(20))
            Self.refuse(nil, in: bench)
            try await bench.sleep(.seconds(20))
            task.cancel()
            #expect(await lockErrorCode { try await task.value } == (isPassing ? nil : .storeRefused))
            #expect(steps.values.isEmpty != isPassing)
        }
    }

    @Test(
        "Later, every refusal is waited out and shown",
        arguments: Work.allCases,
        [LockError.Code.storeRefused, .storeCorrupted]
    )
    func later(work: Work, code: LockError.Code) throws {
        try Bench.run { bench in
            let (steps, other) = (Collector<Int>(), try bench.distantNeighbour())
            try await other.whileRunning {
                var lease = work == .follower ? try await other.locks.acquire("x") : nil
                let task = bench.start { try await work.run(on: bench, counting: steps) }
                try await bench.sleep(.seconds(12))
                Self.refuse(LockError(code, "no"), in: bench)
                try await bench.sleep(.seconds(100))
                #expect(bench.locks.backgroundFailures.map(\.error.code) == [code])
                let before = steps.values.count
                Self.refuse(nil, in: bench)
                try await bench.sleep(.seconds(5))
                #expect(bench.locks.backgroundFailures.isEmpty)
                await lease?.release()
                lease = work == .observation ? try await other.locks.acquire("x") : nil
                try await bench.sleep(.seconds(20))
                #expect(steps.values.count > before)
                task.cancel()
                try await task.value
                await lease?.release()
            }
        }
    }

    @Test("Standard error gets five lines of a kind at once, without control characters, and a count of the rest")
    func standardError() {
        let lines = Collector<String>()
        let log = StandardErrorLog { lines.append($0) }
        log.log("a detail", at: .info)
        for _ in 0..<8 { log.log("scheduled job failed", at: .warning, fields: ["error": "a\nb", "a": "1"]) }
        log.log("lock lost while in use", at: .warning)
        #expect(lines.values.count >= 6 && lines.values.count < 9)
        #expect(lines.values[0].hasPrefix("warning holdfast: scheduled job failed a=1 error=a"))
        #expect(!lines.values[0].contains("\n"))
        #expect(lines.values.contains { $0.contains("earlier lines were left out") })
    }
}
