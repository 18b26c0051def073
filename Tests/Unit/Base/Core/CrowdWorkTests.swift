// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTesting
import Synchronization
import Testing

/// What keeps a lock table's work small when many hold a lock or wait for it.
@Suite struct CrowdWorkTests {
    /// A number that counts how often it is compared.
    private struct Counted: Comparable, Sendable {
        final class Counter: Sendable {
            let comparisons = Atomic(0)
        }

        let number: Int
        let counter: Counter

        static func < (left: Counted, right: Counted) -> Bool {
            left.counter.comparisons.add(1, ordering: .relaxed)
            return left.number < right.number
        }

        static func == (left: Counted, right: Counted) -> Bool {
            left.counter.comparisons.add(1, ordering: .relaxed)
            return left.number == right.number
        }
    }

    @Test func `ten thousand values are found with a few comparisons`() {
        let counter = Counted.Counter()
        var generator = SeededGenerator(seed: 1)
        var list = SortedList<Counted>()
        for number in 0..<10_000 { list.insert(Counted(number: 2 * number, counter: counter)) }
        for _ in 0..<1000 {
            let value = Counted(number: Int.random(in: 0..<20_000, using: &generator) | 1, counter: counter)
            let before = counter.comparisons.load(ordering: .relaxed)
            list.insert(value)
            #expect(list.position(of: value) <= list.count)
            list.remove(value)
            #expect(counter.comparisons.load(ordering: .relaxed) - before <= 3 * 16)
        }
        #expect(list.count == 10_000)
    }

    @Test(arguments: 0..<200 as Range<UInt64>)
    func `a sorted list is what sorting gives`(seed: UInt64) {
        var generator = SeededGenerator(seed: seed)
        var (list, plain) = (SortedList<Int>(), [Int]())
        for _ in 0..<100 {
            let value = Int.random(in: 0..<50, using: &generator)
            if let index = plain.firstIndex(of: value) {
                plain.remove(at: index)
                list.remove(value)
            } else {
                plain.append(value)
                list.insert(value)
            }
            #expect(list.all == plain.sorted())
            #expect(list.position(of: value) == plain.count { $0 < value })
        }
    }

    @Test func `a reply names a hundred holders, and an operator sees all`() throws {
        var bench = TableBench()
        for second in 0..<150 {
            _ = try bench.acquire(bench.request("x", mode: .shared, lease: .seconds(1000 - second)))
        }
        guard case .waiting(let waiting) = try bench.acquire(bench.request("x")) else {
            Issue.record("a writer got in beside readers")
            return
        }
        #expect(waiting.blockers.count == Limits.maximumBlockers)
        #expect(waiting.checkAfter < .seconds(852))
        let all = bench.status("x").holders
        #expect(all.count == 150)
        #expect(waiting.blockers.map(\.reference) == all.suffix(100).map(\.reference))
    }

    @Test(arguments: [1, 7, 8, 9, 30])
    func `each lease ends at its own time, however many hold the lock`(count: Int) throws {
        var bench = TableBench()
        let readers = (1...count).map { bench.request("x", mode: .shared, lease: .seconds($0)) }
        for reader in readers { _ = try bench.acquire(reader) }
        let writer = bench.request("x")
        _ = try bench.acquire(writer)
        // The first reader stays, the second leaves, and the others end one after the other.
        bench.pass(.milliseconds(500))
        let stay = Renewal(key: readers[0].key, lease: .seconds(100))
        #expect(bench.table.renew(stay, at: bench.now, signals: &bench.signals) == .renewed(revokeRequested: false))
        var left = count
        if count > 1 {
            #expect(bench.table.release(readers[1].key, at: bench.now, signals: &bench.signals) == .released)
            #expect(bench.table.release(readers[1].key, at: bench.now, signals: &bench.signals) == .alreadyLost)
            left -= 1
        }
        #expect(bench.status("x").holders.count == left)
        bench.pass(.milliseconds(1500))
        for _ in readers.dropFirst(2) {
            bench.pass(.seconds(1))
            left -= 1
            #expect(bench.status("x").holders.count == left)
        }
        bench.pass(.seconds(200))
        #expect(bench.renew(readers[0]) == .lost(.expired))
        #expect(try bench.acquire(writer) == .granted(FencingToken(rawValue: UInt64(count + 1))))
        #expect(bench.status("x").holders.map(\.reference) == [writer.id.reference])
    }
}
