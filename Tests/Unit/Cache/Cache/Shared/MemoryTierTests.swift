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

    @Test("forgets the keys of evicted entries")
    func followsWhatIsCached() throws {
        let tier = MemoryTier(maximumSize: 100_000, clock: self.clock)
        for key in 0..<2000 {
            _ = try self.write("\(key)", to: tier)
            self.clock.advance(by: CacheLimits.tombstoneTTL / 10)
        }
        #expect(tier.count < 200)
    }
}
