// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastSystem

#if Postgres
import HoldfastPostgresKit
#endif
#if ZooKeeper
import HoldfastZooKeeper
#endif

extension ServiceParts {
    /// The forms of a URL, for error messages.
    private static let forms = StoreKind.with(.service).forms
    private static let formsOfCaches = StoreKind.with(.service, .caches).forms

    /// Creates the parts; nothing is sent yet.
    static func make(_ url: String, cachesURL: String? = nil, clock: any LeaseClock = ContinuousClock()) throws
        -> ServiceParts
    {
        var parts = try Self.make(Self.read(url, forms: Self.forms), clock: clock)
        // The same URL twice needs no further connections.
        guard let cachesURL, URLText.trimmed(cachesURL) != URLText.trimmed(url) else { return parts }
        do {
            parts.keepCaches(in: try Self.make(forCaches: cachesURL, clock: clock))
        } catch let error as LockError {
            throw LockError(error.code, "the second URL, which is that of the caches: \(error.message)")
        }
        return parts
    }

    private static func make(forCaches text: String, clock: any LeaseClock) throws -> ServiceParts {
        guard URLText.trimmed(text) != "none" else {
            throw LockError(.invalidArgument, "only the commands take 'none'; for a service, leave this URL out")
        }
        let url = try Self.read(text, forms: Self.formsOfCaches)
        switch url {
        case .sqlite, .zookeeper:
            throw LockError(.invalidArgument, "this store keeps only locks; use \(Self.formsOfCaches)")
        case .other(let url, let scheme): throw Self.unknown(url, scheme: scheme, forms: Self.formsOfCaches)
        case .memory, .directory, .redis, .postgres: return try Self.make(url, clock: clock)
        }
    }

    private static func make(_ url: ServiceURL, clock: any LeaseClock) throws -> ServiceParts {
        switch url {
        case .memory: return ServiceParts(inMemoryOn: clock)
        case _ where !(clock is ContinuousClock):
            throw LockError(.invalidArgument, "only the URL memory: follows another clock; other stores have their own")
        case .postgres(let url): return try Self.make(postgres: url)
        case .zookeeper(let url): return try Self.make(zookeeper: url)
        case .other(let url, let scheme): throw Self.unknown(url, scheme: scheme, forms: Self.forms)
        case .sqlite, .directory, .redis: break
        }
        guard let store = try url.lockStore() else {
            throw LockError(.invalidArgument, "use \(Self.forms)")
        }
        let shared = try url.sharedTier()
        return ServiceParts(
            store: store,
            cacheLockStore: try url.lockStore(forCaches: true),
            tier: shared?.tier,
            bus: shared?.bus
        )
    }

    private static func unknown(_ url: String, scheme: String, forms: String) -> LockError {
        let problem = ServiceURL.unknown(url, scheme: scheme, forms: forms)
        let others = StoreKind.all.filter { !$0.abilities.contains(.service) }.names
        return LockError(.invalidArgument, "\(problem); HoldfastService(locks:caches:) also takes \(others)")
    }

    private static func read(_ url: String, forms: String) throws(LockError) -> ServiceURL {
        do {
            return try ServiceURL(url, forms: forms)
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

    private static func make(zookeeper url: String) throws -> ServiceParts {
        #if ZooKeeper
        return ServiceParts(store: try ZooKeeperLockStore(url: url), tier: nil, bus: nil)
        #else
        throw LockError(
            .invalidArgument,
            #"a ZooKeeper URL needs libzookeeper-mt-dev, and traits: ["ZooKeeper"] where your Package.swift names holdfast"#
        )
        #endif
    }
}
