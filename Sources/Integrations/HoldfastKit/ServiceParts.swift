// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastSupport

#if Postgres
import HoldfastPostgres
import HoldfastPostgresCache
#endif

/// The store, the tier and the bus that a URL stands for.
struct ServiceParts {
    /// The forms of a URL, for error messages.
    private static let forms = StoreKind.with(.service).forms

    /// The store of the user's locks.
    var store: any LockStore
    /// The store of the locks of loads, if it is another one.
    ///
    /// A Redis that evicts keys is refused for the user's locks. It is good enough for those of loads, because a lost
    /// lock only costs another load.
    var loadStore: (any LockStore)?
    var tier: (any CacheTier)?
    var bus: (any CacheBus)?

    /// Creates the parts; nothing is sent yet.
    static func make(_ url: String, clock: any LeaseClock = ContinuousClock()) throws -> ServiceParts {
        let url = try Self.read(url)
        switch url {
        case .memory: break
        case _ where !(clock is ContinuousClock):
            throw LockError(.invalidArgument, "only the URL memory: follows another clock; other stores have their own")
        case .postgres(let url): return try Self.make(postgres: url)
        case .other(let url, let scheme):
            let problem = ServiceURL.unknown(url, scheme: scheme, forms: Self.forms)
            let others = StoreKind.all.filter { !$0.abilities.contains(.service) }.names
            throw LockError(.invalidArgument, "\(problem); HoldfastService(locks:caches:) also takes \(others)")
        case .sqlite, .directory, .redis: break
        }
        guard let store = try url.lockStore(clock: clock) else {
            throw LockError(.invalidArgument, "use \(Self.forms)")
        }
        var parts = ServiceParts(store: store, loadStore: try url.lockStore(forLoads: true))
        if let shared = try url.sharedTier() { (parts.tier, parts.bus) = (shared.tier, shared.bus) }
        if case .memory = url { parts.tier = MemoryTier(clock: clock) }
        return parts
    }

    private static func read(_ url: String) throws(LockError) -> ServiceURL {
        do {
            return try ServiceURL(url, forms: Self.forms)
        } catch {
            throw LockError(.invalidArgument, error.description)
        }
    }

    private static func make(postgres url: String) throws(LockError) -> ServiceParts {
        #if Postgres
        let pool = try PostgresPool(url: url)
        return ServiceParts(store: PostgresLockStore(pool), tier: PostgresCacheTier(pool), bus: PostgresCacheBus(pool))
        #else
        throw LockError(
            .invalidArgument,
            #"a PostgreSQL URL needs libpq-dev, and traits: ["Postgres"] where your Package.swift names holdfast"#
        )
        #endif
    }

}
