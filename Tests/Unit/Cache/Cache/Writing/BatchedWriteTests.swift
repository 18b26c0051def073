// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@testable import HoldfastCache

@Suite("Write-behind without a journal", .timeLimit(.minutes(15)))
struct BatchedWriteTests {
    private func play(_ body: @escaping @Sendable (Written) async throws -> Void) throws {
        try simulate { clock in
            let written = try Written(clock: clock) { .behind($0) }
            try await written.run { try await body(written) }
        }
    }

    @Test func `a call returns when the source has its change, and callers share a batch`() throws {
        try self.play { written in
            try await withThrowingDiscardingTaskGroup { group in
                for key in (0..<50).map(String.init) {
                    group.addTask {
                        try await written.cache.writeToSource("paid", for: key)
                        #expect(written.source.rows[key] == "paid" && written.cache.cached(key) == "paid")
                    }
                }
            }
            #expect(written.source.calls.count == 1)
        }
    }

    @Test func `changes of one key are merged, and the last one wins`() throws {
        try self.play { written in
            let gate = Gate()
            written.source.wait(at: gate)
            var calls: [Task<Void, any Error>] = []
            for number in 1...10 {
                calls.append(Task.simulated { try await written.cache.writeToSource("\(number)", for: "a") })
                try await written.clock.sleep(for: .milliseconds(10))
            }
            gate.open()
            for call in calls { try await call.value }
            #expect(written.source.calls.joined().map(\.value) == ["1", "10"])
            #expect(written.cache.cached("a") == "10" && written.statistics.coalescedWrites == 8)
        }
    }

    @Test func `a short outage is waited out`() throws {
        try self.play { written in
            written.source.fail { _ in Failure() }
            let call = Task.simulated { try await written.cache.writeToSource("new", for: "a") }
            try await written.clock.sleep(for: .seconds(5))
            #expect(written.cache.cached("a") == nil)
            written.source.fail(nil)
            try await call.value
            #expect(written.source.rows == ["a": "new"])
        }
    }

    enum Ending: CaseIterable { case timeout, refusal, cancellation }

    @Test(arguments: Ending.allCases)
    func `a change whose call has thrown is not written later`(ending: Ending) throws {
        try self.play { written in
            written.source.put("old", for: "a")
            written.source.fail { _ in ending == .refusal ? PermanentWriteFailure("refused") as any Error : Failure() }
            let call = Task.simulated { try await written.cache.writeToSource("new", for: "a") }
            if ending == .cancellation {
                try await written.clock.sleep(for: .seconds(1))
                call.cancel()
            }
            let error = await #expect(throws: (any Error).self) { try await call.value }
            switch ending {
            case .timeout: #expect(error is Failure && written.clock.elapsed >= .seconds(30))
            case .refusal: #expect(error is PermanentWriteFailure && written.clock.elapsed < .seconds(1))
            case .cancellation: #expect(error is CancellationError)
            }
            written.source.fail(nil)
            try await written.clock.sleep(for: .seconds(5))
            #expect(try await written.read("a") == "old" && written.source.rows == ["a": "old"])
            #expect(written.cache.deadLetters().isEmpty && written.statistics.pendingWrites == 0)
        }
    }

    @Test(arguments: [false, true])
    func `all callers of one key fail at the same time`(hangs: Bool) throws {
        try self.play { written in
            let gate = Gate()
            if hangs { written.source.wait(at: gate) } else { written.source.fail { _ in Failure() } }
            let calls = (0..<100).map { number in
                Task.simulated { try await written.cache.writeToSource("\(number)", for: "a") }
            }
            for call in calls { await #expect(throws: (any Error).self) { try await call.value } }
            #expect(written.clock.elapsed < .seconds(35))
            gate.open()
            try await written.clock.settle()
        }
    }

    @Test func `a refused change fails only its own caller`() throws {
        try self.play { written in
            written.source.fail { $0.contains { $0.value == "bad" } ? PermanentWriteFailure("refused") : nil }
            let calls = [("a", "1"), ("a", "2"), ("a", "bad"), ("b", "bad"), ("c", "3")].map { key, value in
                (value, Task.simulated { try await written.cache.writeToSource(value, for: key) })
            }
            for (value, call) in calls { #expect(await ((try? call.value) == nil) == (value == "bad")) }
            #expect(written.source.rows["a"] != nil && written.source.rows["c"] == "3")
        }
    }

    @Test func `a commit after its caller has left replaces the value that was loaded meanwhile`() throws {
        try self.play { written in
            let gate = Gate()
            written.source.put("old", for: "a")
            written.source.wait(at: gate)
            let call = Task.simulated { try await written.cache.writeToSource("new", for: "a") }
            try await written.clock.sleep(for: .seconds(1))
            call.cancel()
            await #expect(throws: CancellationError.self) { try await call.value }
            try await written.clock.sleep(for: .seconds(20))
            #expect(try await written.read("a") == "old")
            gate.open()
            try await written.clock.sleep(for: .milliseconds(10))
            #expect(try await written.read("a") == "new")
        }
    }

    @Test func `a shutdown during an outage fails the calls that wait`() throws {
        try simulate { clock in
            let written = try Written(clock: clock) { .behind($0) { $0.attemptTimeout = .seconds(3600) } }
            written.source.fail { _ in Failure() }
            async let run: Void = written.service.run()
            let call = Task.simulated { try await written.cache.writeToSource("new", for: "a") }
            try await clock.sleep(for: .seconds(1))
            written.service.shutDown()
            try await run
            #expect(await #expect(throws: CacheError.self) { try await call.value }?.code == .notRunning)
        }
    }
}
