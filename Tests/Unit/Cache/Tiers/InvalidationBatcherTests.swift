// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import HoldfastKeyValue

@Suite struct InvalidationBatcherTests {
    private struct Outcome {
        /// The generation of each call; `nil` for one that failed.
        let generations: [UInt64?]
        /// The number of invalidations in each write.
        let batches: [Int]
    }

    /// Begins calls 1 ms apart, whose writes take a minute; the generation of a call is its number.
    private func run(calls: Int, errorOfWrite: @escaping @Sendable (Int) -> (any Error)? = { _ in nil }) throws
        -> Outcome
    {
        let batcher = InvalidationBatcher()
        let batches = Mutex<[Int]>([])
        let generations = Mutex([UInt64?](repeating: nil, count: calls))
        try simulate { clock in
            try await withThrowingDiscardingTaskGroup { group in
                for number in 0..<calls {
                    group.addTask { @Sendable in
                        let invalidation = Invalidation(.all, keepFor: .seconds(number))
                        let generation = try? await batcher.add(invalidation, in: "n") { batch in
                            try await clock.sleep(for: .seconds(60))
                            batches.withLock { $0.append(batch.count) }
                            if let error = errorOfWrite(batches.withLock { $0.count }) { throw error }
                            return batch.map { UInt64($0.keepFor.components.seconds) }
                        }
                        generations.withLock { $0[number] = generation }
                    }
                    try await clock.sleep(for: .milliseconds(1))
                }
            }
        }
        return Outcome(generations: generations.withLock { $0 }, batches: batches.withLock { $0 })
    }

    @Test func `calls that begin during a write share the next ones, and each gets its generation`() throws {
        let outcome = try self.run(calls: 600)
        #expect(outcome.batches == [1, CacheLimits.maximumBatch, 599 - CacheLimits.maximumBatch])
        #expect(outcome.generations == (0..<600).map { $0 })
    }

    @Test func `batches that share a write each get their own generations`() throws {
        let batcher = InvalidationBatcher()
        let writes = Collector<Int>()
        try simulate { clock in
            try await withThrowingDiscardingTaskGroup { group in
                for numbers: Range<UInt64> in [0..<2, 2..<5, 5..<6, 6..<10] {
                    group.addTask { @Sendable in
                        let own = numbers.map { Invalidation(.all, keepFor: .seconds($0)) }
                        let generations = try await batcher.add(all: own, in: "n") { batch in
                            try await clock.sleep(for: .seconds(60))
                            writes.append(batch.count)
                            return batch.map { UInt64($0.keepFor.components.seconds) }
                        }
                        #expect(generations == Array(numbers))
                    }
                    try await clock.sleep(for: .milliseconds(1))
                }
            }
        }
        #expect(writes.values == [2, 8])
    }

    @Test func `the cancellation of the caller that writes fails no other`() throws {
        let outcome = try self.run(calls: 4) { $0 == 2 ? CancellationError() : nil }
        #expect(outcome.batches == [1, 3, 2] && outcome.generations == [0, nil, 2, 3])
    }

    @Test func `an outage fails all calls that wait, and nothing is written for them later`() throws {
        let outcome = try self.run(calls: 4) { _ in CacheError(.tierUnavailable, "down") }
        #expect(outcome.batches == [1] && outcome.generations == [nil, nil, nil, nil])
    }
}
