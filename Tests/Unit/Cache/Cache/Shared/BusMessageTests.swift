// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTesting
import Testing

@Suite("Bus messages")
struct BusMessageTests {
    private let message = BusMessage(
        origin: .max,
        sequence: 7,
        namespace: "products",
        changes: [
            .changed(key: "a/ü", version: 1), .refreshed(key: "", version: .max),
            .invalidated(.tag("t"), generation: 3), .invalidated(.prefix("a/"), generation: 4),
            .invalidated(.all, generation: 5),
        ]
    )

    @Test("are decoded as they were encoded")
    func roundTrip() { #expect(BusMessage(self.message.encoded) == self.message) }

    @Test("name the tier that they concern, and are used if that is the same or unknown")
    func keyspaces() {
        var message = self.message
        message.keyspace = "2/staging:hfc:"
        #expect(BusMessage(message.encoded) == message)
        #expect(message.concerns("2/staging:hfc:") && message.concerns(""))
        #expect(!message.concerns("0/hfc:") && self.message.concerns("0/hfc:"))
    }

    @Test("name the tier in a way that version 0.1.0 ignores")
    func keyspaceForOldVersions() {
        var message = BusMessage(origin: 1, sequence: 1, namespace: "n", changes: [])
        let length = message.encoded.count
        message.keyspace = "0/x"
        // Kind 2, a loaded key, with version 0: no process has an older one.
        let change: [UInt8] = [2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 4] + Array("\u{0}0/x".utf8)
        #expect(Array(message.encoded.suffix(change.count)) == change)
        #expect(message.encoded.count == length + change.count)
    }

    @Test("that are truncated are rejected or shorter, and never have other contents")
    func cut() {
        let bytes = self.message.encoded
        for length in 0..<bytes.count {
            guard let other = BusMessage(Array(bytes.prefix(length))) else { continue }
            #expect(other.changes == Array(self.message.changes.prefix(other.changes.count)))
        }
    }

    @Test("of a newer version contain an unknown change")
    func unknown() {
        var bytes = BusMessage(origin: 1, sequence: 1, namespace: "n", changes: []).encoded
        bytes += [99, 0, 0, 0, 0, 0, 0, 0, 1, 0, 1, 0x61]
        #expect(BusMessage(bytes)?.changes == [.unknown])
        bytes[3] = 2
        #expect(BusMessage(bytes) == nil)
    }

    @Test("are decoded from any bytes without a crash")
    func fuzz() {
        var generator = SeededGenerator(seed: 4)
        for _ in 0..<20_000 {
            let count = Int.random(in: 0...80, using: &generator)
            let bytes = [0x48, 0x46, 0x42, 1] + (0..<count).map { _ in UInt8.random(in: 0...255, using: &generator) }
            _ = BusMessage(bytes)
        }
    }

    @Test("that are missing are detected, and repeated ones are ignored")
    func sequences() {
        var sequences = BusSequences()
        // The last two are of a sender whose earlier messages are missing.
        let messages: [(UInt64, UInt64)] = [(1, 1), (1, 2), (1, 2), (1, 4), (1, 3), (1, 5), (2, 9), (2, 10)]
        let verdicts = messages.map { sequences.take(origin: $0.0, sequence: $0.1) }
        #expect(verdicts == [.next, .next, .repeated, .gap, .repeated, .next, .gap, .next])
    }

    @Test("of any number of senders need bounded memory")
    func manySenders() {
        var sequences = BusSequences()
        let first = (0..<10_000).map { sequences.take(origin: UInt64($0), sequence: 1) }
        #expect(first.allSatisfy { $0 == .next })
        let known = sequences.take(origin: 9999, sequence: 1)
        let forgotten = sequences.take(origin: 0, sequence: 2)
        #expect(known == .repeated)
        #expect(forgotten == .gap)
    }
}

@Suite("The queue of changes for the bus")
struct BusOutboxTests {
    @Test(arguments: [10, 100])
    func `a removal overtakes the loads of all caches, which take one message each`(caches: Int) {
        var outbox = BusOutbox(origin: 1)
        for key in 0..<12_000 { outbox.add(.refreshed(key: "\(key)", version: 1), in: "c\(key % caches)") }
        outbox.add(.changed(key: "price", version: 2), in: "c7")
        let messages = (0..<caches).compactMap { _ in outbox.next() }
        #expect(messages.first?.changes.first == .changed(key: "price", version: 2))
        #expect(messages.map(\.changes.count).reduce(0, +) == 12_001)
        #expect(messages.map(\.sequence) == Array(1...UInt64(caches)))
        #expect(outbox.isEmpty)
    }

    @Test func `a cache with a full queue neither delays nor displaces the removal of another one`() {
        var outbox = BusOutbox(origin: 1)
        for key in 0..<10_001 { outbox.add(.changed(key: "\(key)", version: 1), in: "busy") }
        outbox.add(.invalidated(.tag("t"), generation: 1), in: "calm")
        #expect(outbox.next()?.sequence == 2)
        #expect(outbox.next()?.namespace == "calm")
    }

    @Test("sends the highest version of several changes of a key, whatever their order")
    func highest() {
        var outbox = BusOutbox(origin: 1)
        for version: UInt64 in [3, 5, 4] {
            outbox.add(.changed(key: "k", version: version), in: "n")
            outbox.add(.refreshed(key: "k", version: version + 10), in: "n")
            outbox.add(.changed(key: "other", version: version), in: "n")
        }
        let message = outbox.next()
        #expect(
            message?.changes == [
                .changed(key: "k", version: 5), .changed(key: "other", version: 5), .refreshed(key: "k", version: 15),
            ]
        )
        #expect(outbox.isEmpty)
    }

    @Test("sends an invalidation once for each cache and scope, with its highest generation")
    func invalidations() {
        var outbox = BusOutbox(origin: 1)
        for generation: UInt64 in 1...1000 {
            let scopes: [InvalidationScope] = [.tag("t"), .tag("other"), .prefix("t"), .all]
            for scope in scopes { outbox.add(.invalidated(scope, generation: generation), in: "n") }
        }
        outbox.add(.invalidated(.tag("t"), generation: 999), in: "n")
        outbox.add(.invalidated(.tag("t"), generation: 1), in: "m")
        #expect(
            outbox.next()?.changes == [
                .invalidated(.tag("t"), generation: 1000), .invalidated(.tag("other"), generation: 1000),
                .invalidated(.prefix("t"), generation: 1000), .invalidated(.all, generation: 1000),
            ]
        )
        #expect(outbox.next()?.changes == [.invalidated(.tag("t"), generation: 1)])
        // A change that was sent is not in the queue any more, so the next one is sent again.
        outbox.add(.invalidated(.tag("t"), generation: 1001), in: "n")
        #expect(outbox.next()?.changes == [.invalidated(.tag("t"), generation: 1001)])
        #expect(outbox.next() == nil)
    }
}

@Suite("Circuit breaker")
struct CircuitBreakerTests {
    private static let second: Int64 = 1_000_000_000

    private static func open() -> CircuitBreaker {
        var breaker = CircuitBreaker()
        for _ in 0..<CircuitBreaker.threshold { _ = breaker.failed(at: 0) }
        return breaker
    }

    @Test("opens after three consecutive failures, allows one call after a second, and closes when that succeeds")
    func cycle() {
        var breaker = CircuitBreaker()
        var opened = [breaker.failed(at: 0), breaker.failed(at: 0)]
        breaker.succeeded()
        opened += [breaker.failed(at: 0), breaker.failed(at: 0), breaker.failed(at: 0)]
        #expect(opened == [false, false, false, false, true])
        let admitted = [Self.second - 1, Self.second, Self.second].map { breaker.admits(at: $0) }
        #expect(admitted == [false, true, false])
        breaker.succeeded()
        #expect(breaker.phase == .closed)
    }

    @Test("stays open twice as long after each failed trial, up to half a minute")
    func backOff() {
        var breaker = Self.open()
        var now: Int64 = 0
        for pause: Int64 in [1, 2, 4, 8, 16, 30, 30] {
            let early = breaker.admits(at: now + pause * Self.second - 1)
            now += pause * Self.second
            let late = breaker.admits(at: now)
            let opensAgain = breaker.failed(at: now)
            #expect(!early && late && opensAgain)
        }
    }

    @Test("opens after one slow failure, unless another call has succeeded meanwhile")
    func silence() {
        var breaker = CircuitBreaker()
        breaker.succeeded(at: Self.second)
        let quick = breaker.failed(at: 2 * Self.second, after: CircuitBreaker.silence - 1)
        // One slow call among successful ones does not mean that the service is down.
        breaker.succeeded(at: 5 * Self.second)
        let alone = breaker.failed(at: 6 * Self.second, after: 2 * Self.second)
        let silent = breaker.failed(at: 7 * Self.second, after: 2 * Self.second)
        #expect(!quick && !alone && silent)
    }

    @Test("makes the next call find out whether the service works, unless a call has succeeded meanwhile")
    func doubt() {
        var breaker = CircuitBreaker()
        breaker.succeeded(at: 2)
        breaker.probeNext(since: 1)
        let believed = breaker.admission(at: 3)
        breaker.probeNext(since: 2)
        let phase = breaker.phase
        let admissions = [breaker.admission(at: 3), breaker.admission(at: 3)]
        breaker.succeeded(at: 4)
        let after = breaker.admission(at: 4)
        #expect(believed == .passes && phase == .closed && after == .passes)
        #expect(admissions == [.tries, .refused])
    }

    @Test("stays open for its longest pause at most")
    func shortPause() {
        var breaker = CircuitBreaker(longestPause: Self.second)
        _ = breaker.failed(at: 0, after: Self.second)
        for second: Int64 in 1...5 {
            let admission = breaker.admission(at: second * Self.second)
            _ = breaker.failed(at: second * Self.second)
            #expect(admission == .tries)
        }
    }

    @Test("allows another trial after the first one was cancelled")
    func withdrawn() {
        var breaker = Self.open()
        let first = breaker.admission(at: Self.second)
        breaker.withdrew(at: Self.second + 1)
        let second = breaker.admission(at: Self.second + 1)
        #expect(first == .tries && second == .tries)
        breaker.succeeded(at: Self.second + 2)
        breaker.withdrew(at: Self.second + 3)
        #expect(breaker.phase == .closed)
    }

    @Test("allows another trial after the first one has made no progress for some time")
    func vanished() {
        var breaker = Self.open()
        let admitted = [1, 10, 11].map { breaker.admits(at: $0 * Self.second) }
        #expect(admitted == [true, false, true])
    }

    @Test("waits for a trial that makes progress")
    func progress() {
        var breaker = Self.open()
        let admitted = [1, 10, 19, 28, 38].map { (time: Int64) -> Bool in
            let isAdmitted = breaker.admits(at: time * Self.second)
            if time < 28 { breaker.progressed(at: time * Self.second) }
            return isAdmitted
        }
        #expect(admitted == [true, false, false, false, true])
    }
}
