// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Consistency levels in the checker", .timeLimit(.minutes(15)))
struct ConsistencyCheckerTests {
    private func event(_ kind: CacheHistoryEvent.Kind, of process: Int?, at time: ClosedRange<Double>)
        -> CacheHistoryEvent
    {
        CacheHistoryEvent(kind, process: process, time: .seconds(time.lowerBound) ... .seconds(time.upperBound))
    }

    /// The levels at which it is wrong to read version 1, when the source has version 2 from 1 s, the cache is told from
    /// 2 to 3 s, and the reader is cut off until 10 s.
    private func violated(at time: Double, outcome: CacheHistoryEvent.Outcome = .returned) -> [CacheOptions
        .Consistency?]
    {
        let reads = CacheOptions.Consistency.allCases.map { level in
            var read = self.event(.read(key: "k", version: 1), of: 1, at: time...time + 5)
            read.consistency = level
            return read
        }
        let history = [
            self.event(.stored(key: "k", version: 2), of: 0, at: 1...1),
            self.event(.changed(key: "k", version: 2, outcome), of: 0, at: 2...3),
            self.event(.fault(.tierDown), of: 1, at: 0...10),
        ]
        return CacheHistoryChecker().check(history + reads).map(\.consistency)
    }

    @Test("an old value is a violation from the change of the source, the end of the call, or after the delay")
    func rules() {
        #expect(self.violated(at: 0.5) == [])
        #expect(self.violated(at: 2.5) == [.source])
        #expect(self.violated(at: 3.1) == [.confirmed, .source])
        #expect(self.violated(at: 3.1, outcome: .failed) == [.source])
        #expect(self.violated(at: 13) == [.memory, .confirmed, .source])
    }

    @Test("a confirmed read sees a queued change, unless the tier may have dropped its entry")
    func queued() {
        var read = self.event(.read(key: "k", version: 1), of: 1, at: 4...4)
        read.consistency = .confirmed
        let history = [
            self.event(.changed(key: "k", version: 2, .queued), of: 0, at: 2...3), read,
            self.event(.stored(key: "k", version: 2), of: 0, at: 5...5),
        ]
        var checker = CacheHistoryChecker()
        #expect(checker.check(history).isEmpty)
        checker.evictions = []
        #expect(checker.check(history).map(\.cause) == [.finishedChange])
        #expect(checker.check(history + [self.event(.fault(.tierDown), of: 0, at: 2...2.5)]).isEmpty)
        checker.evictions = [.seconds(3.5) ... .seconds(3.6)]
        #expect(checker.check(history).isEmpty)
    }

    @Test("three processes keep the promise of each level under random faults", arguments: 12..<14 as Range<UInt64>)
    func simulated(part: UInt64) async throws {
        var reads: [CacheOptions.Consistency?: Int] = [:]
        for seed in part * 9..<(part + 1) * 9 {
            let result = try CacheSimulation.run(seed: seed, levels: [.memory, .confirmed, .confirmed, .source])
            for event in result.events { reads[event.consistency, default: 0] += 1 }
            guard result.violations.isEmpty else {
                Issue.record("seed \(seed): \(result.story)")
                return
            }
            await Task.yield()
        }
        for level in CacheOptions.Consistency.allCases { #expect(reads[level, default: 0] > 200) }
    }

    @Test(
        "reads at one level break the promise of the next, so the simulation can tell them apart",
        arguments: zip([CacheOptions.Consistency.memory, .confirmed], [CacheOptions.Consistency.confirmed, .source])
    )
    func weaker(_ level: CacheOptions.Consistency, claimed: CacheOptions.Consistency) throws {
        let isCaught = try (0..<200 as Range<UInt64>).contains { seed in
            let run = try CacheSimulation.run(seed: seed, levels: [level])
            var events = run.events
            for index in events.indices where events[index].consistency == level { events[index].consistency = claimed }
            return run.checker.check(events).contains { $0.cause == (claimed == .source ? .source : .finishedChange) }
        }
        #expect(isCaught)
    }
}
