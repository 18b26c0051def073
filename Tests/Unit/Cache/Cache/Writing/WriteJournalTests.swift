// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@testable import HoldfastCache

@Suite("Write-behind and the end of the process", .timeLimit(.minutes(15)))
struct WriteJournalTests {
    @Test("the next process writes the changes of a killed one, and reads return them before that")
    func kill() throws {
        try simulate { clock in
            let journal = PaperJournal()
            let first = try Written(clock: clock) { .behind($0, journal: journal) { $0.maximumDelay = .seconds(3600) } }
            try await first.die {
                try await first.cache.writeToSource("1", for: "a")
                try await first.cache.writeToSource("2", for: "a")
                try await first.cache.removeFromSource("gone")
            }
            #expect(first.source.calls.isEmpty)
            let left = first.log.all.compactMap {
                if case .writesLeft(_, let count) = $0 { count } else { nil }
            }
            #expect(left == [2])

            let source = Source()
            source.put("old", for: "a")
            source.put("old", for: "gone")
            let gate = Gate()
            source.wait(at: gate)
            let second = try Written(source, clock: clock) { .behind($0, journal: journal) }
            try await second.run {
                try await clock.settle()
                #expect(second.statistics.pendingWrites == 2)
                let value = try await second.read("a")
                #expect(value == "2")
                gate.open()
                try await clock.wait { second.statistics.pendingWrites == 0 }
                #expect(source.rows == ["a": "2"])
                try await second.cache.writeToSource("3", for: "a")
                try await clock.wait { source.rows == ["a": "3"] }
                // Versions continue after a restart, also for a source that stores them.
                #expect(!source.isBroken)
                #expect(Set(source.calls.joined().map(\.version)).count == 3)
            }
        }
    }

    @Test("a change that was written is not written again by the next run")
    func settled() throws {
        try simulate { clock in
            let journal = PaperJournal()
            let first = try Written(clock: clock) { .behind($0, journal: journal) }
            try await first.run {
                try await first.cache.writeToSource("1", for: "a")
                try await clock.wait { journal.records.count == 2 }
            }
            let second = try Written(clock: clock) { .behind($0, journal: journal) }
            try await second.run {
                try await second.cache.writeToSource("1", for: "b")
                try await clock.wait { second.statistics.writes == 1 }
                #expect(second.source.rows == ["b": "1"])
            }
        }
    }

    @Test("a full disk makes the write fail before the cache changes")
    func fullDisk() throws {
        try simulate { clock in
            let journal = PaperJournal()
            let written = try Written(clock: clock) { .behind($0, journal: journal) }
            try await written.run {
                try await written.cache.writeToSource("old", for: "a")
                journal.isFull = true
                let error = await #expect(throws: CacheError.self) {
                    try await written.cache.writeToSource("new", for: "a")
                }
                #expect(error?.code == .storage)
                #expect(written.cache.cached("a") == "old")
                // Changes are written to the source although the journal cannot record it.
                try await clock.wait { written.source.rows == ["a": "old"] }
                try await clock.settle()
                #expect(written.log.all.contains { if case .journalFailed = $0 { true } else { false } })
                journal.isFull = false
                try await written.cache.writeToSource("new", for: "a")
                try await clock.wait { written.source.rows == ["a": "new"] }
            }
        }
    }

    @Test("a journal that cannot be used stops the service, and callers get the reason")
    func unusable() async throws {
        let journal = PaperJournal()
        journal.isUnusable = true
        let written = try Written { .behind($0, journal: journal) }
        let run = Task { try await written.service.run() }
        let early = await #expect(throws: CacheError.self) { try await written.cache.writeToSource("1", for: "a") }
        #expect(early?.code == .storage || early?.code == .notRunning)
        let error = await #expect(throws: CacheError.self) { try await run.value }
        #expect(error?.code == .storage)
        #expect(written.cache.cached("a") == nil)
    }

    @Test("changes that this program cannot read stay in the journal")
    func unreadable() throws {
        try simulate { clock in
            let journal = PaperJournal()
            try await journal.append([JournalRecord(.set, version: 5, key: "a", payload: [200, 1, 2])])
            let written = try Written(clock: clock) { .behind($0, journal: journal) }
            try await written.run {
                try await clock.settle()
                #expect(written.log.all.contains { if case .journalUnreadable(_, 1) = $0 { true } else { false } })
                try await written.cache.writeToSource("1", for: "b")
                try await clock.wait { written.source.rows == ["b": "1"] }
                try await clock.settle()
                #expect(journal.records.count == 3)
            }
            let found1 = try await journal.open().changes.map(\.key)
            #expect(found1 == ["a"])
        }
    }

    @Test("a graceful shutdown writes queued changes, and accepts no new ones")
    func drain() throws {
        try simulate { clock in
            let written = try Written(clock: clock) {
                .behind($0, journal: PaperJournal()) {
                    $0.maximumDelay = .seconds(3600)
                    $0.maximumBatch = 3
                }
            }
            let gate = Gate()
            written.source.wait(at: gate)
            async let run: Void = written.service.run()
            try await written.cache.writeToSource("1", for: "a")
            try await written.cache.writeToSource("1", for: "b")
            written.source.fail { changes in
                // One of the changes succeeds at its second attempt.
                changes.contains { $0.key == "b" && $0.attempt == 1 } ? PartialWriteFailure(["b": Failure()]) : nil
            }
            written.service.shutDown()
            await gate.arrived()
            let error = await #expect(throws: CacheError.self) { try await written.cache.writeToSource("1", for: "c") }
            #expect(error?.code == .notRunning)
            gate.open()
            try await clock.wait { written.source.rows == ["a": "1", "b": "1"] }
            try await run
            #expect(!written.log.all.contains { if case .writesLeft = $0 { true } else { false } })
        }
    }

    @Test("a shutdown ends after its timeout, and reports the changes that are left")
    func drainTimeout() throws {
        try simulate { clock in
            let written = try Written(clock: clock) { .behind($0, journal: PaperJournal()) }
            written.source.fail { _ in Failure() }
            async let run: Void = written.service.run()
            try await written.cache.writeToSource("1", for: "a")
            written.service.shutDown()
            try await clock.wait { written.log.all.contains { if case .writesLeft = $0 { true } else { false } } }
            try await run
            let left = written.log.all.compactMap {
                if case .writesLeft(_, let count) = $0 { count } else { nil }
            }
            #expect(left == [1])
        }
    }

    @Test("`withCacheService` writes queued changes when its closure returns", arguments: [true, false])
    func endOfWork(isSlow: Bool) async throws {
        let written = try Written {
            .behind($0, journal: PaperJournal()) { $0.maximumDelay = isSlow ? .seconds(3600) : .zero }
        }
        let name = try await withCacheService(written.service) { _ in
            try await written.cache.writeToSource("1", for: "a")
            return written.cache.name
        }
        #expect(name == "test")
        #expect(written.source.rows == ["a": "1"])
        #expect(!written.log.all.contains { if case .writesLeft = $0 { true } else { false } })
    }

    @Test("it ends at once when its closure throws, and queued changes stay in the journal")
    func failedWork() async throws {
        let journal = PaperJournal()
        let written = try Written { .behind($0, journal: journal) { $0.maximumDelay = .seconds(3600) } }
        try await written.die { try await written.cache.writeToSource("1", for: "a") }
        #expect(written.source.calls.isEmpty)
        #expect(journal.records.count == 1)
    }

    @Test("a value that was loaded before the journal was read does not stay in memory")
    func loadedBeforeTheJournal() throws {
        try simulate { clock in
            let journal = PaperJournal()
            let first = try Written(clock: clock) { .behind($0, journal: journal) { $0.maximumDelay = .seconds(3600) } }
            try await first.die { try await first.cache.writeToSource("new", for: "a") }
            let (source, gate) = (Source(), Gate())
            source.put("old", for: "a")
            journal.wait(at: gate)
            let second = try Written(source, clock: clock) { .behind($0, journal: journal) }
            try await second.run {
                await gate.arrived()
                // The journal has not been read yet.
                let found2 = try await second.read("a")
                #expect(found2 == "old")
                gate.open()
                try await clock.wait { source.rows["a"] == "new" && second.cache.cached("a") != "old" }
                let found3 = try await second.read("a")
                #expect(found3 == "new")
            }
        }
    }

    @Test("a value that the tier kept over a restart is removed when the journal has a newer one")
    func staleTier() async throws {
        let (journal, gate) = (PaperJournal(), Gate())
        let first = try Written { .behind($0, journal: journal) { $0.maximumDelay = .seconds(3600) } }
        try await first.die { try await first.cache.writeToSource("new", for: "a") }
        journal.wait(at: gate)
        let source = Source()
        let configure = { @Sendable (configuration: inout CacheConfiguration<String, String>) in
            configuration.writing = .behind(source, journal: journal) { $0.maximumDelay = .zero }
        }
        try await withNodes(1, configure: configure) { _, nodes in
            await gate.arrived()
            try await nodes[0].cache.set("old", for: "a")
            gate.open()
            #expect(await eventually { source.rows["a"] == "new" })
            #expect(await eventually { nodes[0].cache.cached("a") != "old" })
            let found4 = try await nodes[0].cache.get("a")
            #expect(found4 != "old")
        }
    }
}
