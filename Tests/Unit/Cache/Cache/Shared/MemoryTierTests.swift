// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTesting
import Testing

@Suite("The tier of memory:")
struct MemoryTierTests {
    private let clock = ManualClock()

    private func write(_ key: String, to tier: MemoryTier, if condition: TierWrite.Condition = .always) throws
        -> TierWriteReply?
    {
        let payload = [UInt8](repeating: 1, count: 1000)
        let write = TierWrite(key: key, payload: payload, timeToLive: .seconds(1_000_000), condition: condition)
        return try tier.write([write], in: "n").first
    }

    @Test("evicts the oldest entries, and then refuses a load that began before one was written")
    func isBounded() throws {
        let tier = MemoryTier(maximumSize: 100_000, clock: self.clock)
        let keys = (0..<500).map(String.init)
        for key in keys { _ = try self.write(key, to: tier) }
        let kept = try zip(keys, tier.read(keys, in: "n").entries).filter { $1.payload != nil }.map(\.0)
        #expect((30...100).contains(kept.count) && kept == keys.suffix(kept.count))
        guard case .refused? = try self.write("0", to: tier, if: .version(0)) else {
            Issue.record("the value of an older load was stored")
            return
        }
    }

    @Test(arguments: zip([0, 100, 101, 200, 201, 5000], [1, 1, 2, 2, 3, 7]))
    func `lists each key once, in few pages, because each page sorts all keys`(count: Int, pages: Int) throws {
        let tier = MemoryTier(clock: self.clock)
        let keys = (0..<count).map(String.init)
        for key in keys { _ = try self.write(key, to: tier) }
        var listed = [try tier.keys(in: "n", prefix: "", after: nil)]
        while let cursor = listed.last?.next { listed.append(try tier.keys(in: "n", prefix: "", after: cursor)) }
        #expect(listed.flatMap(\.keys) == keys.sorted())
        #expect(listed.count == pages)
    }

    @Test("stays small under many removals, and stores a load that began after them")
    func boundsTombstones() throws {
        let tier = MemoryTier(maximumSize: 100_000, clock: self.clock)
        for key in 0..<2000 { _ = try tier.remove(["\(key)"], in: "n", keepFor: .seconds(600)) }
        #expect(tier.count < 400)
        let version = try #require(try tier.read(["0"], in: "n").entries.first?.version)
        #expect(try self.write("0", to: tier, if: .version(0)) == .refused(version: version))
        _ = try self.write("0", to: tier, if: .version(version))
        #expect(try tier.read(["0"], in: "n").entries.first?.payload != nil)
    }

    /// Takes less than a second, and many minutes if each call goes through the earlier tags.
    @Test("adds a tag without work for the earlier ones", .timeLimit(.minutes(1)))
    func addsTagsInPlace() throws {
        let tier = MemoryTier(clock: self.clock)
        for tag in 0..<120_000 {
            try Task.checkCancellation()
            _ = try tier.invalidate(.tag("\(tag)"), in: "n", keepFor: .seconds(600))
        }
        #expect(try tier.marks(of: ["0", "119999"], in: "n") == [1, 120_000])
    }

    @Test("invalidates everything when it forgets tags")
    func boundsTags() throws {
        let tier = MemoryTier(maximumSize: 100_000, clock: self.clock)
        let first = try tier.invalidate(.tag("first"), in: "n", keepFor: .seconds(600))
        for tag in 0..<2000 { _ = try tier.invalidate(.tag("\(tag)"), in: "n", keepFor: .seconds(600)) }
        #expect(try tier.marks(of: ["first"], in: "n") == [0])
        #expect(try tier.read(["a"], in: "n").marks.all > first)
    }
}
