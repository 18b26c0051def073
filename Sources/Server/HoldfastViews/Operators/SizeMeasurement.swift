// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastOperators
import HoldfastSystem

/// Finds out what fills a cache on one server, within limits.
struct SizeMeasurement {
    private static let mostKeys = 50_000
    /// The most bytes of values that are read from a server that does not tell sizes.
    private static let mostBytes = 64 << 20
    /// The time for listing keys, and again for reading values.
    private static let time: Duration = .seconds(2)

    let cache: String
    let server: TierTraits.Server
    let clock: CacheClock

    func sizes() async throws -> TierSizes {
        if let sizes = try await self.server.counter?.sizes(of: self.cache) { return sizes }
        do { return try await self.sizes(listedBy: self.server.counter) } catch let error as CacheError
            where error.code == .tierRefused
        {
            return try await self.sizes(listedBy: nil)
        }
    }

    private func sizes(listedBy counter: (any CountingTier)?) async throws -> TierSizes {
        var (sizes, unknown, cursor): (TierSizes, [String], String?) = (TierSizes(cache: self.cache), [], nil)
        let end = self.clock.now.after(Self.time)
        repeat {
            if let page = try await counter?.surveyKeys(of: self.cache, after: cursor) {
                for (key, bytes) in page.sizes {
                    if let bytes { sizes.add(key, bytes: bytes) } else { unknown.append(key) }
                }
                cursor = page.next
            } else {
                let page = try await self.server.tier.keys(in: self.cache, prefix: "", after: cursor)
                unknown += page.keys
                cursor = page.next
            }
        } while cursor != nil && sizes.entries + unknown.count < Self.mostKeys && self.clock.now < end
        try await self.read(unknown.shuffled()[...], into: &sizes)
        // Counters list keys in the order of their hashes; any other order can leave out whole groups.
        if cursor != nil { sizes.coverage.kind = counter == nil ? .partial : .sampled }
        return sizes
    }

    private func read(_ keys: ArraySlice<String>, into sizes: inout TierSizes) async throws {
        var (keys, batch) = (keys, TierInspector.Batch())
        let end = self.clock.now.after(Self.time)
        while !keys.isEmpty, sizes.bytes < Self.mostBytes, self.clock.now < end {
            let (some, before) = (Array(keys.prefix(batch.size)), sizes.bytes)
            let entries = try await self.server.tier.read(some, in: self.cache, for: .inspection).entries
            for case (let key, let payload?) in zip(some, entries.map(\.payload)) {
                sizes.add(key, bytes: payload.count)
            }
            keys = keys.dropFirst(some.count)
            batch.adapt(to: sizes.bytes - before)
        }
        if !keys.isEmpty { sizes.coverage.kind = .sampled }
    }
}
