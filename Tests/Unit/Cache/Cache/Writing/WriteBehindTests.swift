// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Write-behind", .timeLimit(.minutes(15)))
struct WriteBehindTests {
    @Test("the cache has a value at once, and the source gets several changes together a little later")
    func batch() throws {
        try simulate { clock in
            let written = try Written(clock: clock) { .behind($0, journal: PaperJournal()) }
            try await written.run {
                try await written.cache.writeToSource("1", for: "a")
                try await written.cache.writeToSource("1", for: "b")
                try await written.cache.removeFromSource("c")
                #expect(written.cache.cached("a") == "1")
                #expect(written.source.calls.isEmpty)
                #expect(written.statistics.pendingWrites == 3)
                try await clock.wait { written.statistics.writes == 3 }
                #expect(written.source.rows == ["a": "1", "b": "1"])
                #expect(written.source.calls.count == 1)
                #expect(written.statistics.pendingWrites == 0)
            }
        }
    }

    @Test("a read returns a queued change that memory has evicted")
    func readPending() async throws {
        let written = try Written(capacity: 1) {
            .behind($0, journal: PaperJournal()) { $0.maximumDelay = .seconds(3600) }
        }
        written.source.put("old", for: "a")
        written.source.put("old", for: "gone")
        try await written.run {
            try await written.cache.writeToSource("new", for: "a")
            try await written.cache.removeFromSource("gone")
            for number in 0..<10 { try written.cache.set("x", for: "other\(number)") }
            written.cache.remove("a")
            let one = try await written.read("a")
            #expect(one == "new")
            await #expect(throws: NotFound.self) { _ = try await written.read("gone") }
            written.cache.invalidateAll()
            let many = try await written.cache.values(for: ["a", "gone", "b"]) { keys in
                #expect(keys == ["b"])
                return ["b": "loaded"]
            }
            #expect(many == ["a": "new", "b": "loaded"])
        }
    }

    @Test("a load that began before a write does not restore the old value")
    func staleLoad() async throws {
        let written = try Written { .behind($0, journal: PaperJournal()) { $0.maximumDelay = .seconds(3600) } }
        try await written.run {
            let gate = Gate()
            let load = Task {
                try await written.cache.value(for: "a") {
                    await gate.pass()
                    return "old"
                }
            }
            await gate.arrived()
            try await written.cache.writeToSource("new", for: "a")
            gate.open()
            _ = try await load.value
            #expect(written.cache.cached("a") == "new")
        }
    }

    @Test("the last of several changes of a key is written, also a set after a removal")
    func coalescing() throws {
        try simulate { clock in
            let written = try Written(clock: clock) { .behind($0, journal: PaperJournal()) }
            try await written.run {
                for number in 0..<100 {
                    try await written.cache.writeToSource("\(number)", for: "a")
                    try await written.cache.removeFromSource("b")
                    try await written.cache.writeToSource("\(number)", for: "b")
                }
                try await clock.wait { written.statistics.pendingWrites == 0 }
                #expect(written.source.rows == ["a": "99", "b": "99"])
                #expect(written.source.calls.joined().count < 10)
                #expect(written.statistics.coalescedWrites > 280)
            }
        }
    }

    @Test("a source with occasional failures gets all changes in order", arguments: 0..<10 as Range<UInt64>)
    func failing(seed: UInt64) throws {
        try simulate(seed: seed) { clock in
            let written = try Written(clock: clock) {
                .behind($0, journal: PaperJournal()) {
                    $0.maximumAttempts = nil
                    $0.maximumBatch = 4
                    $0.concurrentBatches = 3
                }
            }
            let generator = Mutex(SeededGenerator(seed: seed))
            // The first call always fails, because there may be only a few calls with many changes each.
            let isFirst = Mutex(true)
            written.source.fail { changes in
                if isFirst.withLock({ first in
                    defer { first = false }
                    return first
                }) {
                    return Failure()
                }
                return switch generator.withLock({ Int.random(in: 0..<3, using: &$0) }) {
                case 0: nil
                case 1: PartialWriteFailure([changes[0].key: Failure()])
                default: Failure()
                }
            }
            try await written.run {
                for number in 0..<60 {
                    let key = "k\(generator.withLock { Int.random(in: 0..<9, using: &$0) })"
                    try await written.cache.writeToSource("\(number)", for: key)
                    if number % 10 == 9 { clock.advance(by: .milliseconds(150)) }
                }
                try await clock.wait { written.statistics.pendingWrites == 0 }
                for (key, value) in written.source.rows { #expect(written.cache.cached(key) == value) }
                #expect(!written.source.isBroken)
                #expect(written.statistics.writeFailures > 0)
            }
        }
    }

    @Test("a change that cannot be written becomes a dead letter, which can be listed, retried and discarded")
    func deadLetters() throws {
        try simulate { clock in
            let journal = PaperJournal()
            let written = try Written(clock: clock) {
                .behind($0, journal: journal) { $0.isPermanent = { $0 is Failure } }
            }
            written.source.put("old", for: "a")
            written.source.fail { _ in Failure(number: 7) }
            try await written.run {
                try await written.cache.writeToSource("1", for: "a")
                try await written.cache.writeToSource("1", for: "b")
                try await clock.wait { written.cache.deadLetters().count == 2 }
                #expect(written.cache.deadLetters().map(\.change.key) == ["a", "b"])
                #expect(written.cache.deadLetters().first?.error as? Failure == Failure(number: 7))
                #expect(written.statistics.parkedWrites == 2)
                // The cache does not serve a value that the source has rejected.
                try await clock.settle()
                #expect(written.cache.cached("a") == nil)
                let value = try await written.read("a")
                #expect(value == "old")
                let count = written.log.all.count { if case .writeParked = $0 { true } else { false } }
                #expect(count == 2)
                written.source.fail(nil)
                #expect(try await written.cache.discardDeadLetters(["b"]) == 1)
                #expect(written.cache.retryDeadLetters() == 1)
                try await clock.wait { written.source.rows == ["a": "1"] }
                try await clock.wait { written.statistics.pendingWrites == 0 }
            }
            #expect(try await journal.open().changes.isEmpty)
        }
    }

    @Test("dead letters survive a restart")
    func deadLettersSurvive() throws {
        try simulate { clock in
            let journal = PaperJournal()
            let first = try Written(clock: clock) { .behind($0, journal: journal) }
            first.source.fail { _ in PermanentWriteFailure("refused") }
            try await first.run {
                try await first.cache.writeToSource("1", for: "a")
                try await clock.wait { journal.records.count == 2 }
            }
            let second = try Written(clock: clock) { .behind($0, journal: journal) }
            try await second.run {
                try await clock.settle()
                #expect(second.cache.deadLetters().count == 1)
                second.cache.retryDeadLetters()
                try await clock.wait { second.source.rows == ["a": "1"] }
            }
        }
    }

    @Test("a permanent failure is not retried")
    func permanent() throws {
        try simulate { clock in
            let written = try Written(clock: clock) { .behind($0, journal: PaperJournal()) }
            written.source.fail { _ in PermanentWriteFailure("no such column") }
            try await written.run {
                try await written.cache.writeToSource("1", for: "a")
                try await clock.wait { written.cache.deadLetters().count == 1 }
                #expect(written.source.calls.count == 1)
            }
        }
    }

    @Test("with a full queue callers wait or get an error, and nothing changes")
    func overflow() throws {
        try simulate { clock in
            let full = try Written(clock: clock) {
                .behind($0, journal: PaperJournal()) {
                    $0.capacity = 2
                    $0.overflow = .fail
                    $0.maximumDelay = .seconds(3600)
                }
            }
            try await full.run {
                for key in ["a", "b", "a"] { try await full.cache.writeToSource("1", for: key) }
                let error = await #expect(throws: CacheError.self) { try await full.cache.writeToSource("1", for: "c") }
                #expect(error?.code == .writerFull)
                #expect(full.cache.cached("c") == nil)
            }
            let gate = Gate()
            let waiting = try Written(clock: clock) { .behind($0, journal: PaperJournal()) { $0.capacity = 1 } }
            waiting.source.wait(at: gate)
            try await waiting.run {
                try await waiting.cache.writeToSource("1", for: "a")
                let next = Task.simulated { try await waiting.cache.writeToSource("1", for: "b") }
                let impatient = Task.simulated { try await waiting.cache.writeToSource("1", for: "c") }
                try await clock.wait { gate.arrivals == 1 }
                impatient.cancel()
                await #expect(throws: CancellationError.self) { try await impatient.value }
                #expect(waiting.cache.cached("b") == nil)
                gate.open()
                try await clock.wait { waiting.source.rows.count == 1 }
                try await next.value
                try await clock.wait { waiting.source.rows == ["a": "1", "b": "1"] }
            }
        }
    }

    @Test("a writer that does not return is cancelled, and its keys wait until it has ended")
    func hanging() throws {
        try simulate { clock in
            let written = try Written(clock: clock) {
                .behind($0, journal: PaperJournal()) {
                    $0.attemptTimeout = .seconds(1)
                    $0.maximumDelay = .zero
                }
            }
            let gate = Gate()
            written.source.wait(at: gate)
            written.source.fail { $0[0].attempt == 1 ? Failure() : nil }
            try await written.run {
                try await written.cache.writeToSource("1", for: "a")
                await gate.arrived()
                try await clock.wait { written.source.wasCancelled }
                try await clock.sleep(for: .seconds(100))
                #expect(written.source.calls.count == 1)
                gate.open()
                try await clock.wait { written.source.rows == ["a": "1"] }
                let late = written.log.all.contains {
                    if case .writeFailed(_, _, let error) = $0 {
                        (error as? CacheError)?.code == .deadline
                    } else {
                        false
                    }
                }
                #expect(late)
                #expect(!written.source.isBroken)
            }
        }
    }

    @Test("a cache without a writer reports an error")
    func noWriter() async throws {
        try await withCache { cache in
            let error = await #expect(throws: CacheError.self) { try await cache.writeToSource("1", for: "a") }
            #expect(error?.code == .invalidArgument)
            #expect(cache.cached("a") == nil)
        }
    }
}
