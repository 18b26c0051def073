// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
import HoldfastTiers

// In a cluster, a master that is down affects only its own keys, unless it has the invalidations of their cache.
extension RedisCacheTier {
    /// Makes a call for the entry or the claim of a key, behind the breaker of its master.
    ///
    /// - Throws: The error of the call. That of a master which is down has its ``LockError/outageOfMaster``.
    func onMaster<Reply>(of key: String, in names: CacheKeys, _ call: () async throws(LockError) -> Reply)
        async throws(LockError) -> Reply
    {
        let access = self.connection.access
        guard self.isCluster, let master = access.knownMaster(of: names.entry(key)),
            master !== access.knownMaster(of: names.generations)
        else { return try await call() }
        do {
            return try await self.breakers.call(named: "the master \(master.displayAddress)") {
                try await withCacheErrors(prefix: self.prefix, call)
            }
        } catch {
            throw LockError(.storeUnavailable, (error as? CacheError)?.message ?? "\(error)", underlying: error)
        }
    }
}

extension LockError {
    /// The error for the keys of one master of a cluster, if only that one is down.
    var outageOfMaster: CacheError? { (self.underlying as? CacheError).flatMap { $0.isOutageOfOneServer ? $0 : nil } }
}
