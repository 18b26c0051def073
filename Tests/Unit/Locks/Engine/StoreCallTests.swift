// SPDX-License-Identifier: Apache-2.0

import Foundation
import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

/// What observers learn about the calls of a store.
@Suite("Store calls", .timeLimit(.minutes(15)))
struct StoreCallTests {
    private final class Calls: StoreCallObserver {
        let all = Mutex<[StoreCall]>([])
        func observe(_ event: LockEvent) {}
        func observe(_ call: StoreCall) { self.all.withLock { $0.append(call) } }
    }

    private struct Deaf: LockObserver {
        func observe(_ event: LockEvent) {}
    }

    @Test("Each call of the store is reported with its lock and its error, also through a group")
    func calls() async throws {
        let (calls, store) = (Calls(), ScriptedStore(clock: ContinuousClock()))
        try await withLockService(store: store, observer: ObserverGroup([Deaf(), calls])) { locks in
            try await locks.withLock("a") { _ in }
            _ = try await locks.status(of: "a")
            store.cutOff()
            await #expect(throws: LockError.self) { try await locks.status(of: "a") }
            store.join()
        }
        let reported = calls.all.withLock { $0 }
        #expect(reported.map(\.operation) == [.acquire, .release, .status, .status])
        #expect(reported.allSatisfy { $0.resource == "a" && $0.duration >= .zero })
        #expect(reported.map { $0.error == nil } == [true, true, true, false])
    }

    @Test("Slow operations are written to the file, quick ones are not")
    func slowOperations() async throws {
        let directory = try TemporaryDirectory.make(prefix: "holdfast-slow-")
        defer { TemporaryDirectory.remove(directory) }
        let path = "\(directory)/.local/state/holdfast/slow.log"
        let log = try SlowOperationLog(path: path, threshold: .milliseconds(100), store: "redis")
        func call(_ milliseconds: Int, _ error: LockError? = nil) -> StoreCall {
            StoreCall(operation: .acquire, resource: "a/b", duration: .milliseconds(milliseconds), error: error)
        }
        for milliseconds in [99, 100, 1500] { log.observe(call(milliseconds)) }
        log.observe(call(200, LockError(.storeUnavailable, "no \"reply\"\n")))
        await log.flush()
        let operations = SlowOperation.all(in: try Data(contentsOf: URL(filePath: path)))
        #expect(operations.map(\.seconds) == [0.1, 1.5, 0.2])
        #expect(operations.allSatisfy { $0.target == "redis" && $0.operation == "acquire" && $0.name == "a/b" })
        #expect(operations.last?.error?.contains("no \"reply\"\n") == true)
        #expect(operations.first?.error == nil)
    }

    @Test("A file that cannot be written is an error at the start")
    func unwritable() {
        let error = #expect(throws: LockError.self) { try SlowOperationLog(path: "/dev/null/slow.log", store: "redis") }
        #expect(error?.message.contains("/dev/null/slow.log") == true)
    }

    @Test("The file is replaced when it is large, and the one before is kept")
    func replacement() async throws {
        let directory = try TemporaryDirectory.make(prefix: "holdfast-slow-")
        defer { TemporaryDirectory.remove(directory) }
        let path = "\(directory)/slow.log"
        try Data(repeating: UInt8(ascii: "\n"), count: SlowOperationLog.maximumSize).write(to: URL(filePath: path))
        let log = try SlowOperationLog(path: path, threshold: .zero, store: "redis")
        log.observe(StoreCall(operation: .release, resource: nil, duration: .zero, error: nil))
        await log.flush()
        #expect(SlowOperation.all(in: try Data(contentsOf: URL(filePath: path))).map(\.operation) == ["release"])
        #expect(try Data(contentsOf: URL(filePath: "\(path).old")).count == SlowOperationLog.maximumSize)
    }
}
