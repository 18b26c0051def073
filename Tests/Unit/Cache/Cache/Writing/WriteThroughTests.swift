// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import HoldfastCache

@Suite("Write-through", .timeLimit(.minutes(15)))
struct WriteThroughTests {
    @Test("when a write or removal returns, source and cache have the new state")
    func through() async throws {
        let written = try Written { .through($0, firstVersion: 7) }
        try await written.run {
            try await written.cache.writeToSource("1", for: "a")
            #expect(written.source.rows == ["a": "1"])
            #expect(written.cache.cached("a") == "1")
            try await written.cache.removeFromSource("a")
            #expect(written.source.rows.isEmpty)
            #expect(written.cache.cached("a") == nil)
            #expect(written.source.calls.joined().map(\.version) == [7, 8])
            #expect(written.statistics.writes == 2)
        }
    }

    @Test("when the source rejects a change, the cache removes the key and never serves the new value")
    func refused() async throws {
        let written = try Written { .through($0) }
        try await written.run {
            try await written.cache.writeToSource("old", for: "a")
            written.source.fail { _ in PartialWriteFailure(["a": Failure(number: 3)]) }
            let error = await #expect(throws: Failure.self) { try await written.cache.writeToSource("new", for: "a") }
            #expect(error == Failure(number: 3))
            #expect(written.cache.cached("a") == nil)
            let value = try await written.read("a")
            #expect(value == "old")
            #expect(written.statistics.writeFailures == 1)
        }
    }

    @Test("a load that runs during a write does not restore the old value", arguments: [true, false])
    func staleLoad(beginsBefore: Bool) async throws {
        let written = try Written { .through($0) }
        try await written.run {
            let door = Gate()
            written.source.wait(at: door)
            let gate = Gate()
            let load = { @Sendable in
                try await written.cache.value(for: "a") {
                    await gate.pass()
                    return "old"
                }
            }
            var loading: Task<String, any Error>?
            if beginsBefore {
                loading = Task { try await load() }
                await gate.arrived()
            }
            let write = Task { try await written.cache.writeToSource("new", for: "a") }
            await door.arrived()
            if !beginsBefore {
                loading = Task { try await load() }
                await gate.arrived()
            }
            door.open()
            try await write.value
            gate.open()
            _ = try await loading?.value
            #expect(written.cache.cached("a") == "new")
        }
    }

    @Test("source and cache agree on the last of many concurrent writes")
    func serialised() async throws {
        let written = try Written { .through($0) }
        try await written.run {
            for round in 0..<20 {
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for number in 0..<10 {
                        group.addTask { try await written.cache.writeToSource("\(round)/\(number)", for: "a") }
                    }
                    try await group.waitForAll()
                }
                #expect(written.cache.cached("a") == written.source.rows["a"])
            }
            #expect(!written.source.isBroken)
        }
    }

    @Test("a caller that is cancelled during its wait changes nothing and blocks no other")
    func cancelled() throws {
        try simulate { clock in
            let written = try Written(clock: clock) { .through($0) }
            try await written.run {
                let door = Gate()
                written.source.wait(at: door)
                let first = Task.simulated { try await written.cache.writeToSource("1", for: "a") }
                await door.arrived()
                let second = Task.simulated { try await written.cache.writeToSource("2", for: "a") }
                try await clock.settle()
                second.cancel()
                door.open()
                await #expect(throws: CancellationError.self) { try await second.value }
                let third = Task.simulated { try await written.cache.writeToSource("3", for: "a") }
                try await first.value
                try await third.value
                #expect(written.source.rows == ["a": "3"])
                #expect(written.source.calls.count == 2)
            }
        }
    }

    @Test("processes write a key one after the other, in the order of their fencing tokens")
    func processes() async throws {
        let source = Source()
        let configure = { @Sendable (configuration: inout CacheConfiguration<String, String>) in
            configuration.writing = .through(source)
        }
        try await withNodes(3, configure: configure) { _, nodes in
            try await withThrowingTaskGroup(of: Void.self) { group in
                for round in 0..<5 {
                    for (number, node) in nodes.enumerated() {
                        group.addTask { try await node.cache.writeToSource("\(number)/\(round)", for: "a") }
                    }
                }
                try await group.waitForAll()
            }
            #expect(!source.isBroken)
            #expect(Set(source.calls.joined().map(\.version)).count == 15)
            for node in nodes {
                // The memory of other processes follows when the bus delivers the message.
                #expect(await eventually { node.cache.cached("a").map { $0 == source.rows["a"] } ?? true })
                let value = try await node.value("a", "never")
                #expect(value == source.rows["a"])
            }
            try await nodes[1].cache.removeFromSource("a")
            #expect(source.rows.isEmpty)
            #expect(await eventually { nodes[0].cache.cached("a") == nil })
            let value = try await nodes[0].value("a", "loaded")
            #expect(value == "loaded")
        }
    }

    @Test("with write-behind, a shared cache notifies others at once and reads queued changes")
    func sharedBehind() async throws {
        let source = Source()
        let configure = { @Sendable (configuration: inout CacheConfiguration<String, String>) in
            configuration.writing = .behind(source, journal: PaperJournal()) { $0.maximumDelay = .seconds(3600) }
        }
        try await withNodes(2, configure: configure) { shared, nodes in
            _ = try await nodes[1].value("a", "old")
            try await nodes[0].cache.writeToSource("new", for: "a")
            #expect(await eventually { nodes[1].cache.cached("a") == nil })
            let other = try await nodes[1].value("a", "old")
            #expect(other == "new")
            // A tier may drop any entry.
            _ = try await shared.tier.remove(["a"], in: "test", keepFor: .seconds(60))
            nodes[0].cache.memory.remove("a")
            let own = try await nodes[0].cache.get("a")
            #expect(own == "new")
            let read = try await nodes[0].value("a", "old")
            #expect(read == "new")
            #expect(source.calls.isEmpty)
        }
    }

    @Test("a value that the tier rejects is not written to the source either")
    func tooLarge() async throws {
        let source = Source()
        let configure = { @Sendable (configuration: inout CacheConfiguration<String, String>) in
            configuration.writing = .through(source)
            configuration.maximumSharedValue = 10
        }
        try await withNodes(1, configure: configure) { _, nodes in
            let long = String(repeating: "x", count: 20)
            let error = await #expect(throws: CacheError.self) {
                try await nodes[0].cache.writeToSource(long, for: "a")
            }
            #expect(error?.code == .invalidArgument)
            #expect(source.calls.isEmpty)
        }
    }

    @Test("when a caller is cancelled after its write, the cache removes the key")
    func cancelledAfterwards() throws {
        let source = Source()
        let writing = { @Sendable (configuration: inout CacheConfiguration<String, String>) in
            configuration.writing = .through(source)
        }
        try simulateNodes(2, configure: writing) { shared, nodes in
            try await nodes[0].cache.writeToSource("old", for: "a")
            _ = try await nodes[1].value("a", "never")
            let door = Gate()
            source.wait(at: door)
            let write = Task.simulated { try await nodes[0].cache.writeToSource("new", for: "a") }
            await door.arrived()
            shared.tier.fault = .hang
            door.open()
            try await shared.clock.settle()
            #expect(source.rows["a"] == "new")
            write.cancel()
            _ = try? await write.value
            shared.tier.fault = .none
            // Shorter than the time to live of the old value.
            try await shared.clock.sleep(for: .seconds(5))
            for node in nodes { #expect(try await node.value("a", "new") == "new") }
        }
    }

    @Test("when the lock is lost while the cache changes, the cache removes the key")
    func lostWhileApplying() throws {
        let gate = Gate()
        try simulateNodes(2, loadLease: .milliseconds(100)) {
            $0.writing = .through { _ in await gate.pass() }
        } _: { shared, nodes in
            let write = Task.simulated { try await nodes[0].cache.writeToSource("old", for: "a") }
            try await shared.clock.settle()
            shared.tier.fault = .delay(.milliseconds(150))
            gate.open()
            try await shared.clock.settle()
            _ = try await nodes[1].store.forceRelease("cache-write/test/a")
            try await write.value
            shared.tier.fault = .none
            let found = try await nodes[1].cache.get("a")
            #expect(found == nil)
        }
    }

    @Test("invalid first versions are rejected")
    func firstVersions() {
        for version in [0, UInt64.max] {
            var code: CacheError.Code?
            do {
                _ = try Written { .through($0, firstVersion: version) }
            } catch {
                code = (error as? CacheError)?.code
            }
            #expect(code == .invalidArgument)
        }
    }
}
