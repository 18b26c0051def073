// SPDX-License-Identifier: Apache-2.0

import HoldfastPostgresClient
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Commands of many tasks share statements", .timeLimit(.minutes(5)))
struct BatcherTests {
    @Test func `each caller gets its own replies, and one statement is in flight at a time`() async throws {
        let inFlight = Mutex(0)
        let statements = Mutex(0)
        let batcher = PostgresBatcher { batch in
            #expect(
                inFlight.withLock {
                    $0 += 1
                    return $0
                } == 1
            )
            statements.withLock { $0 += 1 }
            for _ in 0..<100 { await Task.yield() }
            inFlight.withLock { $0 -= 1 }
            return batch.lines.split(separator: "\n").map { "re \($0)" }
        }
        try await withThrowingDiscardingTaskGroup { group in
            for number in 0..<1000 {
                group.addTask {
                    let replies = try await batcher.send(["a\(number)", "b\(number)"], goesFirst: number % 3 == 0)
                    #expect(replies == ["re a\(number)", "re b\(number)"])
                }
            }
        }
        #expect(statements.withLock { $0 } < 1000)
    }

    @Test(arguments: ["08006", "55P03"])
    func `a failure reaches its callers, and the next call is sent`(state: String) async throws {
        let fails = Mutex(true)
        let batcher = PostgresBatcher { batch throws(PostgresFailure) in
            await Task.yield()
            if fails.withLock({ $0 }) { throw PostgresFailure("no", state: state) }
            return Array(repeating: "yes", count: batch.count)
        }
        await withDiscardingTaskGroup { group in
            for _ in 0..<300 {
                group.addTask { await #expect(throws: PostgresFailure.self) { try await batcher.send(["a"]) } }
            }
        }
        fails.withLock { $0 = false }
        #expect(try await batcher.send(["a"]) == ["yes"])
    }

    @Test func `commands join a statement while it waits for its connection`() throws {
        try simulate { clock in
            let pool = try PostgresPool(name: "shop") {
                try await clock.sleep(for: .seconds(1))
                throw PostgresFailure("no route")
            }
            let batcher = PostgresBatcher(in: pool) { Array(repeating: $0.lines, count: $0.count) }
            let first = Task.simulated { try await batcher.send(["a"]) }
            try await clock.sleep(for: .milliseconds(500))
            let replies = try await batcher.send(["b"]) + first.value
            #expect(replies == ["a\nb", "a\nb"])
        }
    }

    @Test func `a slow server gets the commands of 512 readers in one statement`() throws {
        try simulate { clock in
            let batcher = PostgresBatcher { batch in
                try? await clock.sleep(for: .seconds(1))
                return Array(repeating: "\(batch.count)", count: batch.count)
            }
            var sizes: Set<String> = []
            for caller in (0...512).map({ _ in Task.simulated { try await batcher.send(["get"]) } }) {
                sizes.formUnion(try await caller.value)
            }
            #expect(sizes == ["1", "512"])
        }
    }

    @Test func `equal commands are sent once, and each caller gets their row`() async throws {
        let batcher = PostgresBatcher(gathers: true, mergesEqualCommands: true) { batch in
            let commands = batch.lines.parts(between: "\n")
            #expect(Set(commands).count == commands.count)
            return commands.map { $0.uppercased() }
        }
        try await withThrowingDiscardingTaskGroup { group in
            for number in 0..<300 {
                group.addTask { () throws in
                    #expect(try await batcher.send(["all", "k\(number)", "all"]) == ["ALL", "K\(number)", "ALL"])
                }
            }
        }
    }
}
