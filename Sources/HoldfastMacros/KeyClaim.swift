// SPDX-License-Identifier: Apache-2.0

#if Macros
import Synchronization

/// Reserves a key of a cache for one function while the object exists, so that no other function joins its loads.
final class KeyClaim: Sendable {
    /// The function and the number of claims for some keys, by the hash of cache and key.
    private final class Shard: Sendable {
        let claims = Mutex<[Int: (function: String, count: Int)]>([:])
    }

    private static let shards = (0..<64).map { _ in Shard() }

    private let hash: Int
    private let shard: Shard

    /// Claims a key, or returns `nil` if another function has claimed it.
    init?(_ key: some Hashable, in cache: AnyObject, for function: String) {
        var hasher = Hasher()
        hasher.combine(ObjectIdentifier(cache))
        hasher.combine(key)
        let hash = hasher.finalize()
        let shard = Self.shards[hash & (Self.shards.count - 1)]
        let isClaimed = shard.claims.withLock { claims in
            let claim = claims[hash] ?? (function, 0)
            guard claim.function == function else { return false }
            claims[hash] = (function, claim.count + 1)
            return true
        }
        guard isClaimed else { return nil }
        self.hash = hash
        self.shard = shard
    }

    deinit {
        let hash = self.hash
        self.shard.claims.withLock { claims in
            claims[hash]?.count -= 1
            if claims[hash]?.count == 0 { claims[hash] = nil }
        }
    }
}
#endif
