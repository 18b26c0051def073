// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@testable import HoldfastCache

/// A queue with the default options, and a source that takes 5 ms for a transaction and refuses it for one bad change.
private struct Pipeline {
    private static let step = Duration.milliseconds(5)

    var isDown = false
    var generator = SeededGenerator(seed: 1)
    private(set) var queue = WriteQueue<String, Bool>(WriteBehindOptions())
    private(set) var calls = 0
    /// The keys whose good change is not written yet.
    private(set) var unwritten: Set<String> = []
    private var batch: [CacheChange<String, Bool>] = []
    private var now: Int64 = 0
    private var version: UInt64 = 0

    mutating func offer(_ key: String, isGood: Bool) {
        self.version += 1
        self.queue.offer(.set(isGood), for: key, version: self.version, now: self.now)
        if isGood { self.unwritten.insert(key) }
    }

    /// Lets time pass, and makes changes at an interval.
    mutating func run(for time: Duration, every interval: Duration = step, change: (inout Pipeline) -> Void = { _ in })
    {
        for step in 0..<Int(time / Self.step) {
            if step.isMultiple(of: Int(interval / Self.step)) { change(&self) }
            self.finishCall()
            if self.queue.nextCheck ?? .max <= self.now { self.batch = self.queue.nextBatch(now: self.now) }
            self.now = self.now.after(Self.step)
        }
    }

    mutating func offerNewKey(refusedWithChance chance: Double) {
        self.offer("\(self.version)", isGood: !self.generator.chance(chance))
    }

    private mutating func finishCall() {
        let batch = exchange(&self.batch, with: [])
        guard !batch.isEmpty else { return }
        self.calls += 1
        let fails = self.isDown || batch.contains { $0.action == .set(false) }
        let outcome: WriteQueue<String, Bool>.Outcome = fails ? .failed(.init(error: Failure())) : .written
        let verdict = self.queue.finish(batch, outcome: outcome, now: self.now, using: &self.generator)
        self.unwritten.subtract(verdict.written.map(\.key))
    }
}

@Suite("The progress of write-behind beside many refused changes")
struct WriteQueueProgressTests {
    @Test(arguments: [0.02, 0.1, 0.2])
    func `a stream with a refused change in most batches is written`(chance: Double) {
        var pipeline = Pipeline()
        pipeline.run(for: .seconds(30), every: .milliseconds(10)) { $0.offerNewKey(refusedWithChance: chance) }
        #expect(pipeline.unwritten.count < 200)
        pipeline.run(for: .seconds(5))
        #expect(pipeline.unwritten.count == 0)
    }

    @Test
    func `an import with refused rows is written without further changes`() {
        var pipeline = Pipeline()
        for _ in 0..<5000 { pipeline.offerNewKey(refusedWithChance: 0.05) }
        pipeline.run(for: .seconds(20))
        #expect(pipeline.unwritten.count == 0)
    }

    @Test
    func `the same stream gets few calls during an outage, and is written after it`() {
        var pipeline = Pipeline()
        pipeline.isDown = true
        pipeline.run(for: .seconds(120), every: .milliseconds(50)) { $0.offerNewKey(refusedWithChance: 0.1) }
        // Each full batch of the 2,400 changes gets a call.
        #expect(pipeline.calls <= 60 + 24)
        #expect(pipeline.queue.letters.isEmpty)
        pipeline.isDown = false
        pipeline.run(for: .seconds(90), every: .milliseconds(50)) { $0.offerNewKey(refusedWithChance: 0.1) }
        #expect(pipeline.unwritten.count < 200)
    }

    @Test
    func `an import that is refused does not keep a good change from its first attempt`() {
        var pipeline = Pipeline()
        for _ in 0..<2000 { pipeline.offerNewKey(refusedWithChance: 1) }
        pipeline.run(for: .seconds(3))
        pipeline.offerNewKey(refusedWithChance: 0)
        pipeline.run(for: .seconds(1))
        #expect(pipeline.unwritten.count == 0)
    }

    @Test(arguments: [3, 20])
    func `keys that keep getting refused values do not starve a change that has failed once`(keys: Int) {
        let rewrite = { (pipeline: inout Pipeline) in
            for key in 0..<keys { pipeline.offer("hot\(key)", isGood: false) }
        }
        var pipeline = Pipeline()
        pipeline.run(for: .seconds(60), every: .milliseconds(200), change: rewrite)
        pipeline.isDown = true
        pipeline.offer("good", isGood: true)
        pipeline.run(for: .milliseconds(110))
        pipeline.isDown = false
        pipeline.run(for: .seconds(35), every: .milliseconds(200), change: rewrite)
        #expect(pipeline.unwritten.isEmpty)
    }

    @Test
    func `a key that keeps getting good values does not wait for refused changes after an outage`() {
        var pipeline = Pipeline()
        for _ in 0..<20 { pipeline.offerNewKey(refusedWithChance: 1) }
        pipeline.isDown = true
        pipeline.run(for: .seconds(120), every: .seconds(1)) { $0.offer("hot", isGood: true) }
        pipeline.isDown = false
        var wasWritten = false
        pipeline.run(for: .seconds(65), every: .seconds(1)) { pipeline in
            wasWritten = wasWritten || pipeline.unwritten.isEmpty
            pipeline.offer("hot", isGood: true)
        }
        #expect(wasWritten)
    }

    @Test(arguments: ["new", "500"])
    func `a new or a corrected change passes a thousand refused ones`(key: String) {
        var pipeline = Pipeline()
        for _ in 0..<1000 { pipeline.offerNewKey(refusedWithChance: 1) }
        pipeline.run(for: .seconds(120))
        pipeline.offer(key, isGood: true)
        pipeline.run(for: .seconds(35))
        #expect(pipeline.unwritten.isEmpty)
    }
}
