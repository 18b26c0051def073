// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import HoldfastCache

extension Node {
    /// Reads a key from a source through the cache; `nil` if it has no value.
    func read(_ key: String, from source: Source, runs: Counter? = nil) async throws -> String? {
        do {
            return try await self.cache.value(for: key) {
                runs?.next()
                guard let value = source.rows[key] else { throw NotFound() }
                return value
            }
        } catch is NotFound {
            return nil
        }
    }

    /// Runs the process, and ends it like a killed one.
    func run(_ body: () async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await self.locks.run() }
            group.addTask { try await self.caches.run() }
            defer { group.cancelAll() }
            try await self.caches.awaitStart()
            try await body()
        }
    }
}

@Suite("Write-behind in a shared cache", .timeLimit(.minutes(15)))
struct SharedWriteBehindTests {
    /// A process that writes behind after a second, and one that only reads.
    private struct Scene: Sendable {
        let shared: Shared
        let source = Source()
        let journal = PaperJournal()
        let reader: Node

        init(_ clock: ManualClock) throws {
            self.shared = Shared(clock: clock)
            self.reader = try Node(self.shared, hasBus: true, hasLocks: true) { _ in }
            self.source.put("old", for: "a")
        }

        func writer() throws -> Node {
            try Node(self.shared, hasBus: true, hasLocks: true) {
                $0.options.tags = ["t"]
                $0.writing = .behind(self.source, journal: self.journal) { $0.maximumDelay = .seconds(1) }
            }
        }

        func read(_ node: Node? = nil) async throws -> String? {
            try await (node ?? self.reader).read("a", from: self.source)
        }

        func pass(_ seconds: Double) async throws { try await self.shared.clock.sleep(for: .seconds(seconds)) }
    }

    private func play(seed: UInt64 = 0, _ body: @escaping @Sendable (Scene) async throws -> Void) throws {
        try simulate(seed: seed) { clock in
            let scene = try Scene(clock)
            try await scene.reader.run {
                try await clock.settle()
                try await body(scene)
            }
        }
    }

    @Test("other processes see a removal before the source has it, and a new row afterwards")
    func pendingRemoval() throws {
        try self.play { scene in
            let writer = try scene.writer()
            try await writer.run {
                #expect(try await scene.read() == "old")
                try await writer.cache.removeFromSource("a")
                try await scene.pass(0.1)
                #expect(try await scene.read() == nil)
                #expect(scene.source.calls.isEmpty)
                try await scene.pass(2)
                scene.source.put("inserted", for: "a")
                #expect(try await scene.read() == "inserted")
            }
        }
    }

    enum Loss: CaseIterable { case removed, expired, tag, evicted, tierDown }

    @Test(
        "an old value that was loaded while the change waited is displaced",
        arguments: Loss.allCases,
        [String?.some("new"), nil]
    )
    func displaced(loss: Loss, value: String?) throws {
        try self.play { scene in
            let writer = try scene.writer()
            try await writer.run {
                if loss == .tierDown { scene.shared.tier.fault = .fail }
                // The change is accepted, also without the tier.
                if let value {
                    try await writer.cache.writeToSource(value, for: "a")
                } else {
                    try await writer.cache.removeFromSource("a")
                }
                switch loss {
                case .removed: try await scene.reader.cache.remove("a")
                case .expired: try await scene.reader.cache.expire("a")
                case .tag where value != nil: try await scene.reader.cache.invalidate(tag: "t")
                case .tag: try await scene.reader.cache.invalidateAll()
                case .evicted: scene.shared.tier.forget()
                case .tierDown: scene.shared.tier.fault = .none
                }
                try await scene.pass(0.5)
                #expect(try await scene.read() == "old")
                #expect(try await scene.read(writer) == value)
                try await scene.pass(5)
                #expect(try await scene.read() == value)
                #expect(try await scene.read(writer) == value)
            }
        }
    }

    @Test("a load that has read the old value before the source had the change stores nothing")
    func loadInFlight() throws {
        try self.play { scene in
            let writer = try scene.writer()
            try await writer.run {
                try await writer.cache.writeToSource("new", for: "a")
                try await scene.reader.cache.remove("a")
                try await scene.pass(0.1)
                _ = try await scene.reader.cache.value(for: "a") {
                    try await scene.pass(2)
                    return "old"
                }
                #expect(try await scene.read() == "new")
            }
        }
    }

    @Test("an old value is displaced after an attempt that may have reached the source")
    func lostReply() throws {
        try self.play { scene in
            let writer = try scene.writer()
            try await writer.run {
                try await writer.cache.writeToSource("new", for: "a")
                try await scene.reader.cache.remove("a")
                _ = try await scene.reader.cache.value(for: "a") {
                    // As on a real clock, the entry shows that a load has made it.
                    try await scene.pass(0.001)
                    return "old"
                }
                scene.source.fail { _ in
                    scene.source.put("new", for: "a")
                    return Failure()
                }
                try await scene.pass(1.01)
                #expect(try await scene.read() == "new")
                #expect(writer.cache.memory.source?.behind?.writerError is Failure)
            }
        }
    }

    @Test("an entry that is still there costs no load, and keeps its tags", arguments: 0..<5 as Range<UInt64>)
    func noReload(seed: UInt64) throws {
        try self.play(seed: seed) { scene in
            let (writer, runs) = (try scene.writer(), Counter())
            try await writer.run {
                try await writer.cache.writeToSource("new", for: "a")
                try await scene.pass(5)
                #expect(writer.cache.cached("a") == "new")
                #expect(try await scene.reader.read("a", from: scene.source, runs: runs) == "new")
                #expect(runs.value == 0)
                try await writer.cache.invalidate(tag: "t")
                try await scene.pass(1)
                #expect(try await scene.reader.cache.get("a") == nil)
            }
        }
    }

    @Test("a change stays in the journal until the tier has learned of it", arguments: [true, false])
    func settledAfterTheTier(restarts: Bool) throws {
        try self.play { scene in
            #expect(try await scene.read() == "old")
            let first = try scene.writer()
            try await first.run {
                scene.shared.tier.fault = .fail
                try await first.cache.writeToSource("new", for: "a")
                try await scene.pass(60)
                #expect(scene.source.rows["a"] == "new")
                #expect(try await scene.journal.open().changes.count == 1)
                guard !restarts else { return }
                scene.shared.tier.fault = .none
                try await scene.pass(5)
            }
            scene.shared.tier.fault = .none
            if restarts { try await scene.writer().run { try await scene.pass(5) } }
            #expect(try await scene.read() == "new")
            #expect(try await scene.journal.open().changes.isEmpty)
        }
    }

    @Test("a change from the journal displaces what was loaded after the restart")
    func restored() throws {
        try self.play { scene in
            let first = try scene.writer()
            try await first.run { try await first.cache.writeToSource("new", for: "a") }
            try await scene.writer().run {
                try await scene.pass(0.5)
                _ = try await scene.read()
                try await scene.pass(5)
                #expect(try await scene.read() == "new")
            }
        }
    }

    @Test("no process keeps the value of a dead letter, nor the old one after a retry", arguments: [true, false])
    func deadLetter(isRetried: Bool) throws {
        try self.play { scene in
            let writer = try scene.writer()
            try await writer.run {
                scene.source.fail { _ in PermanentWriteFailure("refused") }
                try await writer.cache.writeToSource("new", for: "a")
                #expect(try await scene.read() == "new")
                scene.shared.tier.fault = .fail
                try await scene.pass(5)
                scene.source.fail(nil)
                if !isRetried { #expect(try await writer.cache.discardDeadLetters(["a"]) == 1) }
                scene.shared.tier.fault = .none
                try await scene.pass(5)
                #expect(try await scene.read() == "old")
                writer.cache.retryDeadLetters()
                try await scene.pass(5)
                #expect(try await scene.read() == (isRetried ? "new" : "old"))
                #expect(try await scene.journal.open().changes.isEmpty)
            }
        }
    }

    @Test("a change that is a dead letter before the tier has it does not stay there")
    func deadBeforeStored() throws {
        try self.play { scene in
            let writer = try scene.writer()
            try await writer.run {
                scene.source.fail { _ in PermanentWriteFailure("refused") }
                scene.shared.tier.fault = .delay(.seconds(3))
                try await writer.cache.writeToSource("new", for: "a")
                scene.shared.tier.fault = .none
                try await scene.pass(10)
                #expect(try await scene.read() == "old")
            }
        }
    }
}

@Suite("Versions and refusals of writes", .timeLimit(.minutes(15)))
struct SourceWriteTests {
    enum Mode: CaseIterable {
        case through, behind, newJournal

        func writing(_ source: Source) -> CacheWriting<String, String> {
            switch self {
            case .through: .through(source)
            case .behind: .behind(source)
            case .newJournal: .behind(source, journal: PaperJournal())
            }
        }
    }

    @Test("versions grow over restarts", arguments: Mode.allCases)
    func restarts(mode: Mode) throws {
        try simulate { clock in
            let source = Source()
            for _ in 0..<3 {
                let written = try Written(source, clock: clock, mode.writing)
                try await written.run { try await written.cache.writeToSource("1", for: "a") }
            }
            let versions = source.calls.joined().map(\.version)
            #expect(Set(versions).count == 3 && versions == versions.sorted())
        }
    }

    @Test("without the lock, a version follows the time of the lock store")
    func betweenTokens() throws {
        let clock = ManualClock()
        let service = try CacheService(clock: clock)
        // The clock of the store is an hour behind that of this machine.
        let rank = ChangeVersions(first: 1, in: service).next() - 3_600_000_000
        let versions = ChangeVersions(first: 1, in: service)
        versions.note(rank: rank)
        #expect(versions.version(ofRank: rank) == rank)
        clock.advance(by: .seconds(2))
        #expect(versions.next(from: rank) == rank + 1)
        #expect(versions.leastTimeOfStore == rank + 1_998_000)
        #expect(versions.next() == rank + 2_000_000)
        #expect(versions.next() == rank + 2_000_001)
    }

    @Test("a write whose version cannot be placed among counted tokens is refused", arguments: [true, false])
    func lockOutage(hasWritten: Bool) throws {
        try simulate { clock in
            let source = Source()
            let node = try Node(Shared(clock: clock), hasBus: true, hasLocks: true) { $0.writing = .through(source) }
            try await withCacheService(node.caches) { _ in
                let locks = Task.simulated { try await node.locks.run() }
                if hasWritten { try await node.cache.writeToSource("1", for: "a") }
                try await clock.settle()
                locks.cancel()
                _ = await locks.result
                let error = await #expect(throws: CacheError.self) { try await node.cache.writeToSource("2", for: "a") }
                #expect(error?.code == .lockUnavailable)
                #expect(source.calls.count == (hasWritten ? 1 : 0))
            }
        }
    }

    @Test("of two processes without locks, the slower one does not leave its older value in the cache")
    func overtaken() throws {
        /// Returns a second after the source has the change.
        struct Slow: CacheWriter {
            let source: Source
            let clock: ManualClock

            func write(_ changes: [CacheChange<String, String>]) async throws {
                try await self.source.write(changes)
                try await self.clock.sleep(for: .seconds(1))
            }
        }
        try simulate { clock in
            let (shared, source) = (Shared(clock: clock), Source())
            let slow = try Node(shared, hasBus: false, hasLocks: false) {
                $0.writing = .through(Slow(source: source, clock: clock))
            }
            let fast = try Node(shared, hasBus: false, hasLocks: false) { $0.writing = .through(source) }
            try await slow.run {
                try await fast.run {
                    let first = Task.simulated { try await slow.cache.writeToSource("1", for: "a") }
                    try await clock.sleep(for: .milliseconds(500))
                    try await fast.cache.writeToSource("2", for: "a")
                    try await first.value
                    #expect(try await slow.read("a", from: source) == "2")
                }
            }
        }
    }

    enum Refusal: CaseIterable { case validation, encryption, key, keyOfRemoval, local }

    @Test("a refused change reaches neither source nor journal", arguments: Refusal.allCases, [true, false])
    func refused(refusal: Refusal, isBehind: Bool) throws {
        struct Broken: CacheEncryption {
            func seal(_ bytes: ArraySlice<UInt8>, authenticating context: [UInt8]) throws -> SealedValue {
                throw Failure()
            }
            func open(_ value: SealedValue, authenticating context: [UInt8]) throws -> [UInt8] { throw Failure() }
            func keyedHashes(of bytes: [UInt8]) -> [KeyedHash] { [KeyedHash(secretID: 7, bytes: SHA256.hash(bytes))] }
        }
        try simulate { clock in
            let (source, journal) = (Source(), PaperJournal())
            let configure = { (configuration: inout CacheConfiguration<String, String>) in
                configuration.writing = isBehind ? .behind(source, journal: journal) : .through(source)
                if refusal == .encryption { configuration.encryption = Broken() }
                if refusal == .validation || refusal == .local { configuration.validation = { _ in throw Failure() } }
            }
            let node = try Node(Shared(clock: clock), hasBus: false, hasLocks: false) {
                if refusal != .local { configure(&$0) }
            }
            let local =
                try node.caches.cache("local") { if refusal == .local { configure(&$0) } } as Cache<String, String>
            let long = String(repeating: "k", count: CacheLimits.maximumKey + 1)
            try await node.run {
                await #expect(throws: (any Error).self) {
                    switch refusal {
                    case .validation, .encryption: try await node.cache.writeToSource("1", for: "a")
                    case .key: try await node.cache.writeToSource("1", for: long)
                    case .keyOfRemoval: try await node.cache.removeFromSource(long)
                    case .local: try await local.writeToSource("1", for: "a")
                    }
                }
                try await clock.sleep(for: .seconds(5))
            }
            #expect(source.calls.isEmpty && journal.records.isEmpty)
        }
    }

    @Test("a retried dead letter replaces the value that was loaded meanwhile")
    func retriedLocally() throws {
        try simulate { clock in
            let written = try Written(clock: clock) { .behind($0, journal: PaperJournal()) }
            written.source.put("old", for: "a")
            written.source.fail { _ in PermanentWriteFailure("refused") }
            try await written.run {
                try await written.cache.writeToSource("new", for: "a")
                try await clock.sleep(for: .seconds(1))
                #expect(try await written.read("a") == "old")
                #expect(written.cache.source?.behind?.writerError != nil)
                written.source.fail(nil)
                written.cache.retryDeadLetters()
                try await clock.sleep(for: .seconds(1))
                #expect(try await written.read("a") == "new")
                #expect(written.cache.source?.behind?.writerError == nil)
            }
        }
    }

    @Test("a value that was read from the queue does not outlive the tags of its loader")
    func queuedRead() throws {
        try simulate { clock in
            let written = try Written(clock: clock) { .behind($0, journal: PaperJournal()) }
            try await written.run {
                try await written.cache.writeToSource("new", for: "a", options: CacheOptions().with { $0.tags = ["t"] })
                written.cache.remove("a")
                #expect(try await written.read("a") == "new")
                try await clock.sleep(for: .seconds(1))
                written.source.put("newer", for: "a")
                written.cache.invalidate(tag: "t")
                #expect(try await written.read("a") == "newer")
            }
        }
    }
}
