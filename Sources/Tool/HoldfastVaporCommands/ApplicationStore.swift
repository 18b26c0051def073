// SPDX-License-Identifier: Apache-2.0

#if Vapor
import ArgumentParser
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastViews
import HoldfastPostgres
import HoldfastPostgresCache
import HoldfastPostgresClient
import HoldfastRuntime
import HoldfastStoreCommands
import HoldfastSystem

/// The store of an application's service, in the place of the option `--store`.
struct ApplicationStore: StoreSource {
    static var libraries: [(name: String, version: String)] { [("libpq", Libpq.version)] }

    /// `nil` until the parser has returned.
    private var service: HoldfastService?

    private var pool: PostgresPool? { (self.service?.locks.store as? PostgresLockStore)?.pool }
    var schema: String? { self.pool?.settings.schema }

    init() {}
    init(from decoder: any Decoder) {}
    init(_ service: HoldfastService) { self.service = service }

    func name() throws -> String { TerminalText.escaped(try self.pool?.description ?? self.store().capabilities.name) }

    func withExistingStore<Result: Sendable>(
        waitsOnlyForStore: Bool,
        _ work: @escaping @Sendable (LockService, any LockStore) async throws -> Result
    ) async throws -> Result {
        let store = try self.store()
        return try await WaitNotice(store: self.name(), isQuiet: !waitsOnlyForStore).awaitingStore {
            try await withLockService(store: store) { try await work($0, store) }
        }
    }

    func sharedTier() -> (any CacheTier)? { self.cacheOperator()?.tier }

    func examine(by doctor: Doctor) async throws -> Doctor.Examination {
        try await doctor.checkLocks(in: self.store(), caches: self.cacheOperator())
    }

    private func store() throws -> any LockStore {
        guard let service = self.service else { throw LockError(.notRunning, "the command has no service") }
        return service.locks.store
    }

    private func cacheOperator() -> TierOperator? {
        guard let caches = self.service?.caches, let tier = caches.sharedTier else { return nil }
        guard var url = (tier as? PostgresCacheTier)?.pool.url else {
            return TierOperator(tier: tier, bus: caches.sharedBus)
        }
        // An operator who only looks creates no tables.
        url.settings.installs = false
        let pool = PostgresPool(url)
        return TierOperator(tier: PostgresCacheTier(pool), bus: PostgresCacheBus(pool))
    }
}
#endif
