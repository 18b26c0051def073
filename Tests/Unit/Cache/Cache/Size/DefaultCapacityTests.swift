// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTestSupport
import Testing

@Suite("The default capacity", .timeLimit(.minutes(15)))
struct DefaultCapacityTests {
    /// Returns how many of 1,000 values of a size a cache keeps.
    private func kept(ofSize size: Int, capacity: CacheCapacity? = nil) async throws -> Int {
        try await withCacheService { service in
            let cache: Cache<Int, [UInt8]> = try service.cache("c") { if let capacity { $0.capacity = capacity } }
            let value = [UInt8](repeating: 0, count: size)
            for key in 0..<1000 { try cache.set(value, for: key) }
            return (0..<1000).count { cache.contains($0) }
        }
    }

    @Test func `has a ceiling in bytes`() async throws {
        #expect((200...256).contains(try await self.kept(ofSize: 1 << 20)))
    }

    @Test func `keeps small values by their number`() async throws {
        #expect(try await self.kept(ofSize: 20_000) == 1000)
    }

    @Test func `gives way to a number that the program has chosen`() async throws {
        #expect(try await self.kept(ofSize: 1 << 20, capacity: .entries(10_000)) == 1000)
    }
}
