// SPDX-License-Identifier: Apache-2.0

import HoldfastPostgresClient
import Testing

@Suite("Who gets a connection of a pool")
final class PoolStateTests {
    private var pool = PoolState<Int, String>(size: 3)
    private let now = ContinuousClock.now

    /// Queues callers, and returns those that go on, each with its connection or `new`.
    @discardableResult
    private func admit(_ callers: KeyValuePairs<String, PostgresPriority> = [:]) -> [String] {
        for (caller, priority) in callers { self.pool.enqueue(caller, priority: priority) }
        return self.pool.admit { $0 > 0 }.map { "\($0.caller) \($0.session?.description ?? "new")" }
    }

    @Test func `caches leave a connection to locks, and a renewal gets it first`() {
        #expect(self.admit(["a": .cache, "b": .cache, "c": .cache, "d": .lock]) == ["a new", "b new", "d new"])
        #expect(self.admit(["e": .lock, "f": .renewal]) == [])
        self.pool.release(3, priority: .lock, at: self.now)
        #expect(self.admit() == ["f 3"])
        self.pool.release(1, priority: .cache, at: self.now)
        #expect(self.admit() == ["c 1"])
    }

    @Test func `a connection that has closed is replaced`() {
        self.admit(["a": .lock])
        self.pool.release(0, priority: .lock, at: self.now)
        #expect(self.admit(["b": .lock]) == ["b new"])
    }

    @Test func `after a refusal callers share what is open, and later try again`() {
        self.admit(["a": .lock, "b": .cache])
        let failing = self.pool.refuse(priority: .cache, at: self.now)
        #expect(failing == [] && self.admit(["b": .cache, "c": .lock, "d": .lock]) == [])
        self.pool.release(1, priority: .lock, at: self.now)
        #expect(self.admit() == ["b 1"])
        self.pool.release(1, priority: .cache, at: self.now + PoolState<Int, String>.refusalPause)
        #expect(self.admit() == ["c 1", "d new"])
    }

    @Test func `a lost connection fails the callers of its kind, and the last refusal all`() {
        self.admit(["a": .cache, "b": .lock, "c": .lock, "d": .cache, "e": .lock])
        let failing = [
            self.pool.lose(priority: .cache), self.pool.refuse(priority: .lock, at: self.now),
            self.pool.refuse(priority: .lock, at: self.now),
        ]
        #expect(failing == [["d"], [], ["e"]])
        #expect(self.admit(["f": .lock, "g": .cache]) == ["f new", "g new"])
    }
}
