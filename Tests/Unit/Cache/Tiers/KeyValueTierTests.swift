// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import HoldfastKeyValue

/// A store in memory whose items a test can lose, damage and bring back.
private final class MemoryItems: KeyValueStore {
    let clock = ManualClock()
    let items = Mutex<[String: [UInt8]]>([:])
    let reads = Mutex(0)
    let swaps = Mutex(0)
    /// Whether each swap is made twice, and has the reply of the second time.
    let repeatsSwaps = Mutex(false)
    let timeResolution: Duration = .seconds(1)

    subscript(name: String) -> [UInt8]? {
        get { self.items.withLock { $0[name] } }
        set { self.items.withLock { $0[name] = newValue } }
    }

    /// The tier of another process.
    func tier() -> KeyValueTier { KeyValueTier(self, clock: ServerClock(following: self.clock)) }

    func time() -> Duration { .seconds(1_800_000_000 + self.clock.elapsed.components.seconds) }

    func get(_ names: [String]) async -> [KeyValueItem] {
        self.reads.withLock { $0 += 1 }
        let items = self.items.withLock { $0 }
        await Task.yield()
        return names.map { KeyValueItem(name: $0, value: items[$0]?[...] ?? [], revision: items[$0]) }
    }

    func swap(_ swaps: [KeyValueSwap]) -> [Bool] {
        self.swaps.withLock { $0 += 1 }
        if self.repeatsSwaps.withLock({ $0 }) { _ = self.apply(swaps) }
        return self.apply(swaps)
    }

    private func apply(_ swaps: [KeyValueSwap]) -> [Bool] {
        self.items.withLock { items in
            swaps.map { swap in
                guard items[swap.item.name] == swap.item.revision else { return false }
                items[swap.item.name] = swap.value
                return true
            }
        }
    }

    func scan(prefix: String, after cursor: String?) async -> (items: [KeyValueItem], next: String?) {
        (await self.get(self.items.withLock { $0.keys.filter { $0.hasPrefix(prefix) } }), nil)
    }
}

@Suite struct KeyValueTierTests {
    private let store = MemoryItems()
    private let write = TierWrite(key: "k", payload: [1], timeToLive: .seconds(600), condition: .version(0))
    private let long = CacheLimits.markLife

    @Test(arguments: [nil, [1, 2, 3]] as [[UInt8]?])
    func `lost or damaged generations end all entries, and the loads that are in flight`(_ rest: [UInt8]?) async throws
    {
        let tier = self.store.tier()
        _ = try await tier.write([self.write], in: "n")
        let before = try await tier.read(["k"], in: "n")
        self.store["n.marks"] = rest
        self.store.clock.advance(by: .seconds(1))
        #expect(try await self.store.tier().read(["k"], in: "n").entries == [.absent])
        _ = try await tier.write([self.write], in: "n")
        let after = try await self.store.tier().read(["k"], in: "n")
        #expect(!after.marks.admits("k", since: before.marks.current))
        #expect(after.entries[0].version > before.entries[0].version)
    }

    @Test func `generations that go back to an earlier state invalidate everything`() async throws {
        let tier = self.store.tier()
        _ = try await tier.invalidate(.tag("a"), in: "n", keepFor: self.long)
        let earlier = self.store["n.marks"]
        let lost = try await tier.invalidate(.tag("b"), in: "n", keepFor: self.long)
        self.store["n.marks"] = earlier
        #expect(try await tier.read([], in: "n").marks.all > lost)
    }

    @Test func `many tags keep their generations outside of the table, and stay invalid if those are lost`()
        async throws
    {
        let tags = (0..<120).map { "tag \($0)" }
        let expected = Mutex<[String: UInt64]>([:])
        try await withThrowingDiscardingTaskGroup { group in
            for first in 0..<3 {
                group.addTask { @Sendable in
                    let tier = self.store.tier()
                    for index in stride(from: first, to: tags.count, by: 3) {
                        let mark = try await tier.invalidate(.tag(tags[index]), in: "n", keepFor: self.long)
                        expected.withLock { $0[tags[index]] = mark }
                    }
                }
            }
        }
        let marks = expected.withLock { found in tags.compactMap { found[$0] } }
        #expect(try await self.store.tier().marks(of: tags + ["never"], in: "n") == marks + [0])
        #expect(try #require(self.store["n.marks"]).count < 400)
        self.store["n.tags"] = nil
        // Also after a new archive was made.
        for number in 0..<20 {
            let found = try await self.store.tier().marks(of: tags, in: "n")
            #expect(zip(found, marks).allSatisfy { $0 >= $1 })
            _ = try await self.store.tier().invalidate(.tag("new \(number)"), in: "n", keepFor: self.long)
        }
    }

    @Test func `a refreshed value is refused after its entry was removed and the tombstone evicted`() async throws {
        let tier = self.store.tier()
        _ = try await tier.write([self.write], in: "n")
        var late = self.write
        late.condition = .version(try await tier.read(["k"], in: "n").entries[0].version)
        _ = try await self.store.tier().remove(["k"], in: "n", keepFor: self.long)
        self.store["n.e.k"] = nil
        _ = try await tier.write([late], in: "n")
        #expect(try await tier.read(["k"], in: "n").entries == [.absent])
    }

    @Test func `a read takes one round trip while the generations are the same`() async throws {
        let tier = self.store.tier()
        _ = try await tier.write([self.write], in: "n")
        self.store.reads.withLock { $0 = 0 }
        _ = try await tier.read(["k", "l"], in: "n")
        #expect(self.store.reads.withLock { $0 } == 1)
    }

    @Test func `a write that the server repeats knows its own record, and an equal write does not`() async throws {
        let tier = self.store.tier()
        self.store.repeatsSwaps.withLock { $0 = true }
        let first = try await tier.write([self.write], in: "n")
        let version = try await tier.read(["k"], in: "n").entries[0].version
        #expect(first == [.written(version: version)])
        #expect(try await tier.write([self.write], in: "n") == [.refused(version: version)])
        #expect(try await tier.remove(["k"], in: "n", keepFor: self.long) == [version + 1])
    }

    @Test func `a placeholder whose write never came is no entry, and does not refuse a load`() async throws {
        let tier = self.store.tier()
        self.store["n.e.k"] = EntryRecord(placeholderOf: EntryRecord.WriteID()).encoded
        #expect(try await tier.read(["k"], in: "n").entries == [.absent])
        #expect(try await tier.keys(in: "n", prefix: "", after: nil).keys == [])
        _ = try await tier.write([self.write], in: "n")
        #expect(try await tier.read(["k"], in: "n").entries[0].payload == [1])
    }

    @Test func `concurrent invalidations need no more swaps than one after the other, and leave a small table`()
        async throws
    {
        let tier = self.store.tier()
        try await withThrowingDiscardingTaskGroup { group in
            for tag in 0..<200 {
                group.addTask { @Sendable in _ = try await tier.invalidate(.tag("\(tag)"), in: "n", keepFor: self.long)
                }
            }
        }
        // One for each tag, one for the first table, and at most two for each 16 tags that move to the archive.
        #expect(self.store.swaps.withLock { $0 } <= 226)
        #expect(try #require(self.store["n.marks"]).count < 400)
    }

    @Test func `a damaged record is unreadable, counted, and replaced`() async throws {
        let tier = self.store.tier()
        _ = try await tier.write([self.write], in: "n")
        let whole = try #require(self.store["n.e.k"])
        for place in 0..<whole.count - 2 {
            var changed = whole
            changed[place] ^= 1
            #expect(EntryRecord(changed[...]) == nil && EntryRecord(whole[...place]) == nil)
        }
        self.store["n.e.k"] = Array("foreign".utf8)
        #expect(try await tier.read(["k"], in: "n").entries[0].payload == [])
        #expect(try await tier.countKeys(of: "n", after: nil).counts.values.map(\.foreign) == [1])
        _ = try await tier.write([self.write], in: "n")
        #expect(try await tier.read(["k"], in: "n").entries[0].payload == [1])
    }

    @Test func `with whole seconds on the server, no client finds an entry younger or ended early`() async throws {
        let (exact, behind) = (self.store.tier(), self.store.tier())
        try await exact.check()
        self.store.clock.advance(by: .milliseconds(999))
        try await behind.check()
        for (writer, reader) in [(exact, behind), (behind, exact)] {
            _ = try await writer.write([TierWrite(key: "k", payload: [1], timeToLive: .seconds(5))], in: "n")
            self.store.clock.advance(by: .milliseconds(4999))
            let entry = try await reader.read(["k"], in: "n").entries[0]
            #expect(entry.payload == [1] && entry.age >= .milliseconds(4999))
            self.store.clock.advance(by: .seconds(2))
            #expect(try await reader.read(["k"], in: "n").entries == [.absent])
        }
    }
}
