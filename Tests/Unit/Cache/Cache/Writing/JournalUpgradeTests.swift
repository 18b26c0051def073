// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import HoldfastCache

/// Keys that a test replaces while a cache uses them.
private final class Keys: CacheEncryption {
    private let ring: Mutex<SumEncryption>

    init(_ writer: UInt32) { self.ring = Mutex(SumEncryption(writer: writer, keys: [writer])) }

    func use(_ writer: UInt32, and other: UInt32? = nil) {
        self.ring.withLock { $0 = SumEncryption(writer: writer, keys: [writer, other ?? writer]) }
    }

    func seal(_ bytes: ArraySlice<UInt8>, authenticating context: [UInt8]) throws -> SealedValue {
        try self.ring.withLock { $0 }.seal(bytes, authenticating: context)
    }

    func open(_ value: SealedValue, authenticating context: [UInt8]) throws -> [UInt8] {
        try self.ring.withLock { $0 }.open(value, authenticating: context)
    }
}

@Suite("A journal whose program changes or whose disk fails", .timeLimit(.minutes(15)))
struct JournalUpgradeTests {
    private typealias Configure = (inout CacheConfiguration<String, String>) -> Void

    /// The runs of a program with one journal.
    private struct Program {
        let clock: ManualClock
        let journal = PaperJournal()
        let source = Source()

        /// Runs for ten seconds after the body, and is killed.
        func run(
            name: String = "test",
            with configure: Configure = { _ in },
            body: (Written) async throws -> Void = { _ in }
        ) async throws {
            let written = try Written(
                self.source,
                clock: self.clock,
                name: name,
                { .behind($0, journal: self.journal) },
                configure: configure
            )
            try await written.die {
                try await self.clock.settle()
                try await body(written)
                try await self.clock.sleep(for: .seconds(10))
            }
        }

        /// Leaves a change of the key `a` in the journal.
        func leave(_ value: String = "1", error: any Error = Failure(), with configure: Configure) async throws {
            self.source.fail { _ in error }
            defer { self.source.fail(nil) }
            let written = try Written(
                self.source,
                clock: self.clock,
                { .behind($0, journal: self.journal) },
                configure: configure
            )
            try await written.die {
                try await written.cache.writeToSource(value, for: "a")
                try await self.clock.sleep(for: .milliseconds(200))
            }
        }
    }

    private func play(_ body: @escaping @Sendable (Program) async throws -> Void) throws {
        try simulate { try await body(Program(clock: $0)) }
    }

    @Test("the next run needs neither the compression nor the name of the cache")
    func otherSettings() throws {
        try self.play { program in
            try await program.leave(RollOutTests.long) {
                $0.compression = RunLengthCompression()
                $0.encryption = Keys(1)
            }
            try await program.run(name: "renamed") {
                $0.encryption = Keys(1)
            } body: { _ in
            }
            #expect(program.source.rows["a"] == RollOutTests.long)
        }
    }

    @Test("a compressed and encrypted change without a schema version is written, whatever the version is now")
    func releasedForm() throws {
        try self.play { program in
            let plain = Array("\"\(RollOutTests.long)\"".utf8)
            var head: [UInt8] = [0, 1, 0, 0, 0, 0, RunLengthCompression().id]
            head.append(UInt64(plain.count), width: 4)
            head.append(1)
            var context: [UInt8] = ["journal", "test", "a"].flatMap { [0, 0, 0, UInt8($0.utf8.count)] + $0.utf8 }
            context.append(5, width: 8)
            let sealed = try Keys(1).seal(
                RunLengthCompression().compress(plain[...])[...],
                authenticating: context + head
            )
            let payload: [UInt8] = head + [0, 0, 0, 1] + sealed.bytes
            try await program.journal.append([
                JournalRecord(.set, version: 5, key: "a", payload: payload),
                JournalRecord(.set, version: 6, key: "b", payload: [1] + plain),
            ])
            try await program.run(with: {
                $0.compression = RunLengthCompression()
                $0.encryption = Keys(1)
                $0.schemaVersion = 3
            })
            #expect(program.source.rows == ["a": RollOutTests.long, "b": RollOutTests.long])
        }
    }

    @Test("a dead letter survives the rotation of its key, with and without a restart", arguments: [true, false])
    func rotation(restarts: Bool) throws {
        try self.play { program in
            let keys = Keys(1)
            try await program.leave(error: PermanentWriteFailure("refused")) { $0.encryption = keys }
            if restarts { keys.use(2, and: 1) }
            try await program.run(with: { $0.encryption = keys }, body: { _ in keys.use(2, and: 1) })
            keys.use(2)
            try await program.run(with: { $0.encryption = keys }, body: { #expect($0.cache.retryDeadLetters() == 1) })
            #expect(program.source.rows == ["a": "1"])
        }
    }

    @Test("a dead letter survives the way back from encryption")
    func decrypted() throws {
        try self.play { program in
            try await program.leave(error: PermanentWriteFailure("refused")) { $0.encryption = Keys(1) }
            try await program.run(with: { ($0.encryption, $0.encryptsValues) = (Keys(1), false) })
            try await program.run(body: { #expect($0.cache.retryDeadLetters() == 1) })
            #expect(program.source.rows == ["a": "1"])
        }
    }

    @Test(
        "an unreadable change is reported again, and written when its key arrives unless a newer one came",
        arguments: [true, false]
    )
    func lateKey(isReplaced: Bool) throws {
        try self.play { program in
            try await program.leave { $0.encryption = Keys(1) }
            let keys = Keys(2)
            try await program.run {
                $0.encryption = keys
            } body: { written in
                try await program.clock.sleep(for: .seconds(300))
                #expect(written.log.all.count { if case .journalUnreadable = $0 { true } else { false } } > 3)
                #expect(written.cache.source?.behind?.journalError != nil)
                if isReplaced { try await written.cache.writeToSource("2", for: "a") }
                keys.use(2, and: 1)
                try await program.clock.sleep(for: .seconds(120))
                #expect(written.cache.source?.behind?.journalError == nil)
            }
            #expect(program.source.rows == ["a": isReplaced ? "2" : "1"] && !program.source.isBroken)
            #expect(try await program.journal.open().changes.isEmpty)
        }
    }

    enum Decision: CaseIterable { case convert, accept, discard }

    @Test(
        "a change of another schema version stays until the program decides",
        arguments: [0, 1] as [UInt32],
        Decision.allCases
    )
    func schema(old: UInt32, decision: Decision) throws {
        try self.play { program in
            try await program.leave { $0.schemaVersion = old }
            try await program.run(
                with: { $0.schemaVersion = 2 },
                body: { #expect($0.cache.unreadableChanges() == ["a"]) }
            )
            #expect(program.source.rows.isEmpty)
            try await program.run {
                $0.schemaVersion = 2
                if decision == .accept { $0.readableSchemaVersions = [old] }
                if decision == .convert { $0.writing = $0.writing?.convertingJournal { "\($0.count) bytes of \($1)" } }
            } body: {
                if decision == .discard { try await $0.cache.discardDeadLetters(["a"]) }
            }
            #expect(program.source.rows["a"] == [.convert: "3 bytes of \(old)", .accept: "1"][decision])
            #expect(try await program.journal.open().changes.isEmpty)
        }
    }

    @Test("a journal that could not record a write is tried until it can")
    func retried() throws {
        try self.play { program in
            try await program.run(body: { written in
                try await written.cache.writeToSource("1", for: "a")
                program.journal.isFull = true
                try await program.clock.sleep(for: .seconds(100))
                #expect(written.cache.source?.behind?.journalError != nil)
                program.journal.isFull = false
                try await program.clock.sleep(for: .seconds(5))
                #expect(written.cache.source?.behind?.journalError == nil)
                #expect(try await program.journal.open().changes.isEmpty)
            })
        }
    }

    @Test("a refused change that the journal has stored is not written, and the accepted one before it is")
    func cancelledAppend() throws {
        try self.play { program in
            program.source.fail { _ in PermanentWriteFailure("refused") }
            try await program.run(body: { written in
                try await written.cache.writeToSource("accepted", for: "a")
                program.journal.cancelAfterStoring()
                await #expect(throws: CancellationError.self) {
                    try await written.cache.writeToSource("refused", for: "a")
                }
            })
            program.source.fail(nil)
            try await program.run(body: { $0.cache.retryDeadLetters() })
            #expect(program.source.rows == ["a": "accepted"])
        }
    }

    @Test("a change is not written again after a newer one with another Unicode form of its key")
    func twoSpellings() throws {
        try self.play { program in
            try await program.run(body: { written in
                try await written.cache.writeToSource("1", for: "\u{E9}")
                try await written.cache.writeToSource("2", for: "e\u{301}")
            })
            try await program.run()
            #expect(program.source.rows == ["\u{E9}": "2"])
        }
    }

    @Test("a program that ends at once writes the changes of its journal first")
    func shortRun() throws {
        try self.play { program in
            try await program.leave { _ in }
            let gate = Gate()
            program.journal.wait(at: gate)
            let written = try Written(program.source, clock: program.clock) { .behind($0, journal: program.journal) }
            let opening = Task.simulated {
                try await program.clock.sleep(for: .seconds(1))
                gate.open()
            }
            try await written.run {}
            try await opening.value
            #expect(program.source.rows == ["a": "1"])
        }
    }
}
