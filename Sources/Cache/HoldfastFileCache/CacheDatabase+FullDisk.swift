// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTiers

/// Changes on a disk that is full.
extension CacheDatabase {
    /// Makes a change, and makes room and repeats it if the disk is full.
    ///
    /// Removing entries needs room too. If there is none even for that, the whole cache is discarded.
    ///
    /// - Parameters:
    ///   - bytes: The size of the values that the change stores. 0 for one that must not fail, such as a removal.
    ///   - change: The change, which has no effect if it throws.
    /// - Returns: Its result.
    /// - Throws: `CacheError`.
    func withRoom<Result>(for bytes: Int = 0, change: () async throws -> Result) async throws -> Result {
        do { return try await change() } catch let error as CacheError where error.isDiskFull {
            // A value that can never fit must not displace the others.
            guard bytes <= self.capacity else { throw error }
        }
        var hasShrunk = false
        do {
            try await self.shrink(by: Int64(bytes))
            hasShrunk = true
            return try await change()
        } catch let error as CacheError where error.isDiskFull && (bytes == 0 || !hasShrunk) {
            await self.discard()
            return try await change()
        }
    }

    /// Removes entries that have ended, and others if that does not free some bytes and a twentieth of the cache.
    private func shrink(by bytes: Int64) async throws {
        try await self.change(isShort: false) { [files] transaction in
            // Before the commit, which needs the room. An entry without its file is a miss.
            files.removeNow(try transaction.shrink(by: bytes))
        }
    }
}
