// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCache
import HoldfastFileCache
import HoldfastTestSupport
import Testing

@Suite("A restored cache directory", .timeLimit(.minutes(15)))
struct RestoreTests {
    private func read(_ value: String, in directory: String) async throws -> String {
        try await withCacheService(tier: FileCacheTier(FileCacheConfiguration(directory: directory))) { service in
            try await service.sharedCache("c", of: String.self, keyedBy: String.self).value(for: "k") { value }
        }
    }

    @Test(arguments: [false, true])
    func `a copy has no entries, and a directory that was moved keeps them`(isCopy: Bool) async throws {
        let directory = try CacheDirectory()
        let first = directory.path + "/cache"
        let second = directory.path + "/restored"
        _ = try await self.read("old", in: first)
        if isCopy {
            try FileManager.default.copyItem(atPath: first, toPath: second)
        } else {
            try FileManager.default.moveItem(atPath: first, toPath: second)
        }
        let expected = isCopy ? "new" : "old"
        #expect(try await self.read("new", in: second) == expected)
        #expect(try await self.read("third", in: second) == expected)
        withExtendedLifetime(directory) {}
    }
}
