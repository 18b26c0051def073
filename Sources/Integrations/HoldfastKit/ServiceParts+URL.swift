// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastSetup
import HoldfastSupport

#if Postgres
import HoldfastPostgresKit
#endif

extension ServiceParts {
    /// The forms of a URL, for error messages.
    private static let forms = StoreKind.with(.service).forms

    /// Creates the parts; nothing is sent yet.
    static func make(_ url: String, clock: any LeaseClock = ContinuousClock()) throws -> ServiceParts {
        let url = try Self.read(url)
        switch url {
        case .memory: return ServiceParts(inMemoryOn: clock)
        case _ where !(clock is ContinuousClock):
            throw LockError(.invalidArgument, "only the URL memory: follows another clock; other stores have their own")
        case .postgres(let url): return try Self.make(postgres: url)
        case .other(let url, let scheme):
            let problem = ServiceURL.unknown(url, scheme: scheme, forms: Self.forms)
            let others = StoreKind.all.filter { !$0.abilities.contains(.service) }.names
            throw LockError(.invalidArgument, "\(problem); HoldfastService(locks:caches:) also takes \(others)")
        case .sqlite, .directory, .redis: break
        }
        guard let store = try url.lockStore() else {
            throw LockError(.invalidArgument, "use \(Self.forms)")
        }
        let shared = try url.sharedTier()
        return ServiceParts(
            store: store,
            loadStore: try url.lockStore(forLoads: true),
            tier: shared?.tier,
            bus: shared?.bus
        )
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
        return try ServiceParts(postgres: url)
        #else
        throw LockError(
            .invalidArgument,
            #"a PostgreSQL URL needs libpq-dev, and traits: ["Postgres"] where your Package.swift names holdfast"#
        )
        #endif
    }
}
