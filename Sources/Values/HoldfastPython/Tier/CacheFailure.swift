// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisCache
import HoldfastTiers

extension LockError {
    /// The error for callers of the cache.
    var cacheError: CacheError {
        let code: CacheError.Code =
            switch self.code {
            case .invalidArgument, .unsupported: .invalidArgument
            case .storeRefused, .storeCorrupted: .tierRefused
            default: .tierUnavailable
            }
        return CacheError(code, self.message, underlying: self.leavesTierUsable ? UnconfirmedChange() : self)
    }

    /// The error for a reply that no Redis server sends.
    static let unreadableReply = LockError(
        .storeCorrupted,
        "the Redis server gave an unexpected reply; check that it is Redis and no proxy that changes replies"
    )
}

/// Runs calls of the Redis client and converts their errors to errors of a cache.
func withCacheErrors<Value>(_ body: () async throws(LockError) -> Value) async throws(CacheError) -> Value {
    do throws(LockError) { return try await body() } catch { throw error.cacheError }
}
