// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastConsole
import HoldfastCore
import HoldfastKit
import HoldfastPostgresCache
import HoldfastPostgresClient
package import HoldfastRedisCache
import HoldfastSystem

/// The parts of a shared cache: the tier that keeps the entries, and the bus that notifies other processes.
package struct CacheParts: Sendable {
    /// The tier with the entries.
    package let tier: any CacheTier
    /// The bus that announces changes; `nil` if the store has none.
    package let bus: (any CacheBus)?

    /// The tier if it is on Redis, which can tell more about entries.
    package var redis: RedisCacheTier? { self.tier as? RedisCacheTier }

    /// The timeout for calls of operators: reading hundreds of entries from a busy server takes longer than a lock.
    package static let operatorTimeout: Duration = .seconds(5)

    /// Creates the tier and the bus, which share their connections.
    ///
    /// - Parameters:
    ///   - url: The store.
    ///   - timeout: The timeout of a call if the URL does not set one; `nil` for the default.
    ///   - mayCreate: Whether a missing directory, bucket or table is created; otherwise it is an error, most likely a typo.
    /// - Returns: The parts; nothing is sent yet.
    /// - Throws: ``CommandFailure`` if the URL names a store that keeps no caches.
    package static func make(_ url: StoreURL, timeout: Duration? = nil, mayCreate: Bool = true) throws -> CacheParts {
        switch url {
        case .postgres(var url):
            if !mayCreate { url.settings.installs = false }
            let pool = PostgresPool(url)
            return CacheParts(tier: PostgresCacheTier(pool), bus: PostgresCacheBus(pool))
        case .directory(let path) where !mayCreate && access(path, F_OK) != 0 && errno == ENOENT:
            let message = "there is no directory \(TerminalText.escaped(path)); a service or `cache set` creates it"
            throw CommandFailure(ExitStatus.unavailable, message: message)
        case .cacheServer(let url):
            return CacheParts(tier: try url.tier(timeout: timeout, mayCreate: mayCreate), bus: try url.bus())
        case .redis, .directory, .memory, .sqlite, .zookeeper:
            guard let shared = try url.shared.sharedTier(for: .init(timeout: timeout) { RedisAnnouncements($0) }) else {
                let stores = StoreKind.with(.caches)
                throw CommandFailure(
                    ExitStatus.configuration,
                    message:
                        "a shared cache needs \(stores.names); use --store \(stores.forms), or --caches-store beside the store of the locks"
                )
            }
            return CacheParts(tier: shared.tier, bus: shared.bus)
        }
    }
}
