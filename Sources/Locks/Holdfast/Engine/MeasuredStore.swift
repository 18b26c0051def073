// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// A store that reports how long the calls of another one take.
struct MeasuredStore: LockStore, ConnectingStore, DetachableStore, RateLimitingStore {
    let store: any LockStore
    private let observer: any StoreCallObserver

    init(_ store: any LockStore, observer: any StoreCallObserver) {
        self.store = store
        self.observer = observer
    }

    private func measure<Reply>(
        _ operation: StoreCall.Operation,
        of resource: Resource?,
        call: () async throws -> Reply
    ) async throws -> Reply {
        let start = ContinuousClock.now
        func report(_ error: (any Error)?) {
            let duration = start.duration(to: .now)
            self.observer.observe(
                StoreCall(operation: operation, resource: resource, duration: duration, error: error)
            )
        }
        do {
            let reply = try await call()
            report(nil)
            return reply
        } catch {
            report(error)
            throw error
        }
    }

    // MARK: - Measured calls

    func acquire(_ request: LockRequest) async throws -> AcquireReply {
        try await self.measure(.acquire, of: request.resource) { try await self.store.acquire(request) }
    }

    func renew(_ renewals: [Renewal]) async throws -> [RenewReply] {
        let resource = renewals.count == 1 ? renewals[0].key.resource : nil
        return try await self.measure(.renew, of: resource) { try await self.store.renew(renewals) }
    }

    func release(_ grant: GrantKey) async throws -> ReleaseReply {
        try await self.measure(.release, of: grant.resource) { try await self.store.release(grant) }
    }

    func withdraw(_ request: GrantKey) async throws -> WithdrawReply {
        try await self.measure(.withdraw, of: request.resource) { try await self.store.withdraw(request) }
    }

    func convert(_ conversion: Conversion) async throws -> ConvertReply {
        try await self.measure(.convert, of: conversion.key.resource) { try await self.store.convert(conversion) }
    }

    func revoke(_ resource: Resource) async throws -> RevokeReply {
        try await self.measure(.revoke, of: resource) { try await self.store.revoke(resource) }
    }

    func forceRelease(_ resource: Resource) async throws -> [Holder] {
        try await self.measure(.forceRelease, of: resource) { try await self.store.forceRelease(resource) }
    }

    func status(of resource: Resource) async throws -> ResourceStatus {
        try await self.measure(.status, of: resource) { try await self.store.status(of: resource) }
    }

    func survey(_ pattern: ResourcePattern, after cursor: SurveyPage.Cursor?) async throws -> SurveyPage {
        try await self.measure(.survey, of: nil) { try await self.store.survey(pattern, after: cursor) }
    }

    func waits(of owner: OwnerID, for resource: Resource) async throws -> [ResourceStatus] {
        try await self.measure(.waits, of: resource) { try await self.store.waits(of: owner, for: resource) }
    }

    func recordWait(of owner: OwnerID, for resource: Resource) async throws {
        try await self.store.recordWait(of: owner, for: resource)
    }

    func detach(_ grant: GrantKey) async throws {
        // Other stores tie no lock to a process.
        guard let store = self.store as? any DetachableStore else { return }
        try await self.measure(.detach, of: grant.resource) { try await store.detach(grant) }
    }

    func takePermits(
        _ permits: Int,
        of resource: Resource,
        within limit: RateLimit
    ) async throws -> RateLimitDecision {
        let store = try self.store.limitingRates()
        return try await self.measure(.takePermits, of: resource) {
            try await store.takePermits(permits, of: resource, within: limit)
        }
    }

    // MARK: - Other functions

    var limitsRates: Bool { (try? self.store.limitingRates()) != nil }

    var capabilities: StoreCapabilities { self.store.capabilities }

    func server(of resource: Resource) -> Int { self.store.server(of: resource) }

    func subscribe(_ handler: @escaping @Sendable (StoreSignal) -> Void) -> SignalSubscription {
        self.store.subscribe(handler)
    }

    func run() async throws { try await self.store.run() }

    func awaitConnection(within limit: Duration) async throws {
        try await (self.store as? any ConnectingStore)?.awaitConnection(within: limit)
    }
}
