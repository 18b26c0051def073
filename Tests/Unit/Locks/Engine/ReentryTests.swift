// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("The tasks of one owner take turns", .timeLimit(.minutes(15)))
struct ReentryTests {
    enum Form: CaseIterable {
        case scoped, bare, several, update, insideOtherLock, bareInsideOtherLock, bareAndScoped, within

        func visit(_ room: Occupancy, as number: Int, on bench: Bench) async throws {
            let locks = bench.locks
            switch self {
            case .scoped: try await locks.withLock("a") { _ in try await room.visit(on: bench) }
            case .several: try await locks.withLocks(["a", "c"]) { _ in try await room.visit(on: bench) }
            case .update: try await locks.withLock("a", mode: .update) { _ in try await room.visit(on: bench) }
            case .insideOtherLock, .bareInsideOtherLock:
                let inner = self == .insideOtherLock ? Form.scoped : .bare
                try await locks.withLock(Resource("own/\(number)")) { _ in
                    try await inner.visit(room, as: number, on: bench)
                }
            case .bare, .bareAndScoped, .within:
                let lease = try await locks.acquire("a")
                if self == .bare { try await room.visit(on: bench) }
                if self == .bareAndScoped { try await Form.insideOtherLock.visit(room, as: number, on: bench) }
                if self == .within {
                    try await lease.within { try await Form.scoped.visit(room, as: number, on: bench) }
                }
                await lease.release()
            }
        }
    }

    private static func children(_ count: Int, _ work: @escaping @Sendable (Int) async throws -> Void) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            for number in 0..<count { group.addTask { try await work(number) } }
        }
    }

    @Test(arguments: Form.allCases)
    func `children that re-enter an exclusive lock are inside one at a time`(form: Form) throws {
        try Bench.run { bench in
            let room = Occupancy()
            try await bench.locks.withLocks(["a", "b"]) { _ in
                try await Self.children(10) { try await form.visit(room, as: $0, on: bench) }
            }
            #expect(room.most == 1 && room.visits == 10)
            #expect(try await bench.isAllFree())
        }
    }

    @Test
    func `a thousand children and grandchildren take turns without a call of the store`() throws {
        try Bench.run(for: .seconds(2000)) { bench in
            let room = Occupancy()
            try await bench.locks.withLock("a") { _ in
                try await Self.children(250) { _ in
                    try await bench.locks.withLock("a") { _ in
                        try await Self.children(4) { try await Form.scoped.visit(room, as: $0, on: bench) }
                    }
                }
            }
            #expect(room.most == 1 && room.visits == 1000)
            #expect(bench.store.count("acquire") == 1)
        }
    }

    @Test
    func `recursion and an awaited child get the lock at once`() throws {
        try Bench.run { bench in
            @Sendable func descend(_ depth: Int) async throws {
                guard depth > 0 else { return }
                let mode: LockMode = depth < 3 ? .shared : .exclusive
                try await bench.locks.withLock("a", mode: mode, waitingAtMost: .zero) { _ in
                    try await Self.children(1) { _ in try await descend(depth - 1) }
                }
            }
            let start = bench.clock.now
            try await descend(90)
            try await bench.locks.withLock("a") { _ in
                let handles = [try await bench.locks.acquire("a"), try await bench.locks.acquire("a")]
                try await Self.children(1) { _ in try await descend(2) }
                for handle in handles { await handle.release() }
            }
            #expect(bench.clock.now == start)
            #expect(try await bench.isAllFree())
        }
    }

    @Test
    func `the closure can write inside its own reading, and a child that others may read beside is refused`() throws {
        try Bench.run { bench in
            let readAndWrite: @Sendable () async throws -> Void = {
                try await bench.locks.withLock("a", mode: .shared) { _ in try await bench.locks.withLock("a") { _ in } }
            }
            try await bench.locks.withLock("a") { _ in
                try await readAndWrite()
                let code = await lockErrorCode { try await Self.children(2) { _ in try await readAndWrite() } }
                #expect(code == .deadlock)
                try await bench.locks.withLock("a", waitingAtMost: .seconds(1)) { _ in }
            }
        }
    }

    @Test
    func `cancelled work re-enters for its clean-up, unless it would have to wait`() throws {
        try Bench.run { bench in
            let room = Occupancy()
            try await bench.locks.withLock("a") { _ in
                let cleanUp: @Sendable () async throws -> Void = {
                    withUnsafeCurrentTask { $0?.cancel() }
                    try await bench.locks.withLock("a") { _ in room.enter() }
                }
                try await bench.start(cleanUp).value
                async let other: Void = bench.locks.withLock("a") { _ in try await bench.sleep(.seconds(2)) }
                try await bench.sleep(.seconds(1))
                await #expect(throws: CancellationError.self) { try await bench.start(cleanUp).value }
                try await other
            }
            #expect(room.visits == 1)
        }
    }

    @Test(arguments: [LockMode.exclusive, .shared])
    func `readers run together`(outer: LockMode) throws {
        try Bench.run { bench in
            let room = Occupancy()
            try await bench.locks.withLock("a", mode: outer) { _ in
                try await Self.children(10) { _ in
                    try await bench.locks.withLock("a", mode: .shared) { _ in try await room.visit(on: bench) }
                }
            }
            #expect(room.most == 10)
        }
    }

    @Test(arguments: [true, false])
    func `a writer is not inside beside a reader`(upgrades: Bool) throws {
        try Bench.run { bench in
            let room = Occupancy()
            try await bench.locks.withLock("a", mode: upgrades ? .update : .exclusive) { _ in
                try await Self.children(2) { number in
                    try await bench.sleep(.milliseconds(100) * number)
                    let mode: LockMode = number == 0 ? .shared : upgrades ? .update : .exclusive
                    try await bench.locks.withLock("a", mode: mode) { lease in
                        if mode == .update { try await lease.upgrade() }
                        try await room.visit(on: bench)
                    }
                }
            }
            #expect(room.most == 1 && room.visits == 2)
        }
    }

    @Test
    func `a child that does not get its turn is told as for any lock`() throws {
        try Bench.run { bench in
            try await bench.locks.withLock("a") { _ in
                async let first: Void = bench.locks.withLock("a") { _ in try await bench.sleep(.seconds(10)) }
                try await bench.sleep(.seconds(1))
                #expect(try await bench.locks.tryWithLock("a") { _ in true } == nil)
                let code = await lockErrorCode {
                    try await bench.locks.withLock("a", waitingAtMost: .seconds(1)) { _ in }
                }
                #expect(code == .timeout)
                let cancelled = bench.start { try await bench.locks.withLock("a") { _ in } }
                try await bench.sleep(.seconds(1))
                cancelled.cancel()
                await #expect(throws: CancellationError.self) { try await cancelled.value }
                try await first
                #expect(try await bench.locks.tryWithLock("a") { _ in true } == true)
            }
        }
    }

    @Test
    func `children that wait do not enter after a loss`() throws {
        try Bench.run { bench in
            let room = Occupancy()
            let code = await lockErrorCode {
                try await bench.locks.withLock("a") { _ in
                    async let all: Void = Self.children(10) { try await Form.scoped.visit(room, as: $0, on: bench) }
                    try await bench.sleep(.milliseconds(500))
                    _ = try await bench.store.forceRelease("a")
                    try await all
                }
            }
            #expect(code == .lost)
            #expect(room.visits == 1)
        }
    }

    @Test(arguments: [["a"], ["a", "b"]] as [[Resource]])
    func `a deadlock among children is found, and one of them is told`(held: [Resource]) throws {
        try Bench.run { bench in
            let codes = Collector<LockError.Code?>()
            try await bench.locks.withLocks(held) { _ in
                try await Self.children(2) { number in
                    let code = await lockErrorCode {
                        try await bench.locks.withLock(number == 0 ? "a" : "b") { _ in
                            try await bench.sleep(.seconds(1))
                            try await bench.locks.withLock(number == 0 ? "b" : "a") { _ in }
                        }
                    }
                    codes.append(code)
                }
            }
            #expect(codes.values == [.deadlock, nil])
        }
    }

    @Test
    func `a task that outlives the re-entry in which it began keeps the next child out`() throws {
        try Bench.run { bench in
            let room = Occupancy()
            try await bench.locks.withLock("a") { _ in
                let stray = try await bench.locks.withLock("a") { _ in
                    let stray = bench.start { try await Form.scoped.visit(room, as: 0, on: bench) }
                    try await bench.sleep(.milliseconds(100))
                    return stray
                }
                try await Form.scoped.visit(room, as: 1, on: bench)
                try await stray.value
            }
            #expect(room.most == 1 && room.visits == 2)
        }
    }

    @Test
    func `a handle that is dropped gives its turn up`() throws {
        try Bench.run { bench in
            try await bench.locks.withLock("a") { _ in
                try await Self.children(1) { _ in _ = try await bench.locks.acquire("a") }
                try await bench.locks.withLock("a", waitingAtMost: .seconds(1)) { _ in }
            }
        }
    }
}
