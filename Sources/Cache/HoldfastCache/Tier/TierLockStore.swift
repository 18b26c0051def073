// SPDX-License-Identifier: Apache-2.0

import Holdfast
package import HoldfastCore
import Synchronization

/// Keeps the locks of loads in the tier itself, for services without a lock service.
///
/// A lock is an entry whose TTL is the lease. It is taken by a conditional write, whose version is the fencing token.
/// There is no queue: waiting requests poll. A tier may drop an entry at any time, so these locks only save loads; the
/// conditional write of the value keeps the cache correct when two processes load.
package struct TierLockStore: LockStore {
    /// The content of an entry; that of a released lock is empty.
    private struct Claim: Codable, Sendable {
        let id: RequestID
        let owner: OwnerID
        /// The token once the lock was renewed; before, it is the version of the entry.
        var token: UInt64?
    }

    /// Knows without a read that nobody has loaded a key a moment ago, if its lock had no entry, not even a released one.
    final class Recheck: TierRecheck {
        @TaskLocal fileprivate static var current: Recheck?

        fileprivate let wasUnused = Atomic(false)
        private let seen: UInt64
        private let clock: CacheClock
        /// Until when the entry of a lock is sure to last that was released after the first read.
        private let end: Int64

        /// Creates the recheck of a version that was read after a time.
        init(seen: UInt64, since start: Int64, on clock: CacheClock) {
            (self.seen, self.clock, self.end) = (seen, clock, start.after(TierLockStore.minimumTTL - .seconds(1)))
        }

        func accompany(_ acquire: () async throws -> Lease?) async throws -> Lease? {
            try await Self.$current.withValue(self) { try await acquire() }
        }

        var version: UInt64? { self.wasUnused.load(ordering: .relaxed) && self.clock.now < self.end ? self.seen : nil }
    }

    /// The namespace of the locks, which no cache can have.
    package static let namespace = "holdfast:locks"
    /// How often a waiting request asks again.
    private static let pollInterval: Duration = .milliseconds(25)
    /// The shortest TTL of an entry, because some servers count whole seconds.
    ///
    /// A released lock stays this long, so that a renewal that is still in flight cannot bring it back.
    private static let minimumTTL: Duration = .seconds(2)

    private let tier: any CacheTier
    package let capabilities: StoreCapabilities

    /// Creates a store.
    package init(_ tier: any CacheTier) {
        self.tier = tier
        self.capabilities = StoreCapabilities(
            name: tier.name,
            scope: .network,
            modes: [.exclusive],
            delaysAfterLoss: false,
            prioritizes: false,
            handsOver: false
        )
    }

    /// Returns a lock service on a tier; `nil` unless the tier may keep the locks of loads.
    static func service(on tier: (any CacheTier)?, clock: any LeaseClock) throws(CacheError) -> LockService? {
        guard let tier, tier.keepsLoadLocks || tier.traits.decidesOnLoadLocksLate else { return nil }
        do {
            return try LockService(store: TierLockStore(tier), clock: clock)
        } catch {
            throw CacheError(.invalidArgument, error.message, underlying: error)
        }
    }

    package func acquire(_ request: LockRequest) async throws -> AcquireReply {
        let own = Claim(id: request.id, owner: request.owner)
        // The lock of a load is usually new, which saves the read.
        if request.contention == .fail,
            let written = try await self.write(own, to: request.resource, over: 0, for: request.lease)
        {
            Recheck.current?.wasUnused.store(true, ordering: .relaxed)
            return .granted(FencingToken(rawValue: written))
        }
        // A write is refused when another process was faster, and also when the server has evicted what was read.
        for _ in 0..<2 {
            let (found, version) = try await self.read(request.resource)
            let claim = found ?? own
            guard claim.id == request.id else { break }
            if let written = try await self.write(claim, to: request.resource, over: version, for: request.lease) {
                return .granted(FencingToken(rawValue: claim.token ?? written))
            }
        }
        guard request.contention == .queue else { return .busy(blockers: []) }
        return .waiting(AcquireReply.Waiting(position: 0, checkAfter: Self.pollInterval, blockers: []))
    }

    package func renew(_ renewals: [Renewal]) async -> [RenewReply] {
        await withTaskGroup(of: IndexedReply.self) { group in
            for (index, renewal) in renewals.enumerated() {
                group.addTask { IndexedReply(index: index, reply: (try? await self.renew(renewal)) ?? .unknown) }
            }
            return await group.reduce(into: renewals.map { _ in .unknown }) { $0[$1.index] = $1.reply }
        }
    }

    private struct IndexedReply: Sendable {
        let index: Int
        let reply: RenewReply
    }

    private func renew(_ renewal: Renewal) async throws -> RenewReply {
        let (claim, version) = try await self.read(renewal.key.resource)
        guard let claim, claim.id == renewal.key.id else { return .lost(.expired) }
        let written = try await self.write(claim, to: renewal.key.resource, over: version, for: renewal.lease)
        return written == nil ? .unknown : .renewed(revokeRequested: false)
    }

    package func release(_ grant: GrantKey) async throws -> ReleaseReply {
        // The second attempt follows a renewal that was in flight.
        for _ in 0..<2 {
            let (claim, version) = try await self.read(grant.resource)
            guard claim?.id == grant.id else { return .alreadyLost }
            if try await self.write(nil, to: grant.resource, over: version, for: .zero) != nil { return .released }
        }
        throw LockError(.storeUnavailable, "the \(self.tier.name) tier did not accept the release of \(grant.resource)")
    }

    package func withdraw(_ request: GrantKey) async throws -> WithdrawReply {
        try await self.release(request) == .released ? .released : .notFound
    }

    package func status(of resource: Resource) async throws -> ResourceStatus {
        let holder = try await self.read(resource, for: .inspection).claim.map { claim in
            Holder(
                reference: claim.id.reference,
                owner: claim.owner,
                mode: .exclusive,
                fencingToken: claim.token.map(FencingToken.init(rawValue:)),
                heldFor: nil,
                remaining: nil
            )
        }
        return ResourceStatus(resource: resource, holders: holder.map { [$0] } ?? [], waiters: [])
    }

    package func survey(_ pattern: ResourcePattern, after cursor: SurveyPage.Cursor?) async throws -> SurveyPage {
        throw LockError(.unsupported, "the locks in the \(self.tier.name) tier cannot be listed")
    }

    /// Does nothing, because a tier sends no signals.
    package func subscribe(_ handler: @escaping @Sendable (StoreSignal) -> Void) -> SignalSubscription {
        SignalSubscription {}
    }

    /// Waits until the task is cancelled; the cache service runs the tier.
    package func run() async { _ = await Wakeup().wait() }

    // MARK: - Entries

    private func read(_ resource: Resource, for purpose: TierReadPurpose = .lookup) async throws -> (
        claim: Claim?, version: UInt64
    ) {
        let reading = try await self.call {
            try await self.tier.read([resource.name], in: Self.namespace, for: purpose)
        }
        let entry = reading.entries.first ?? .absent
        var claim = entry.payload.flatMap { try? JSONCacheCodec<Claim>().decode($0[...]) }
        if claim?.token == nil { claim?.token = entry.version }
        return (claim, entry.version)
    }

    /// - Returns: The new version; `nil` if the entry has changed.
    private func write(_ claim: Claim?, to resource: Resource, over seen: UInt64, for ttl: Duration) async throws
        -> UInt64?
    {
        let write = TierWrite(
            key: resource.name,
            payload: try claim.map { try JSONCacheCodec<Claim>().encode($0) } ?? [],
            timeToLive: max(ttl, Self.minimumTTL),
            condition: .version(seen)
        )
        let replies = try await self.call { try await self.tier.write([write.expendable], in: Self.namespace) }
        return if case .written(let version)? = replies.first { version } else { nil }
    }

    private func call<Answer>(_ body: () async throws -> Answer) async throws -> Answer {
        do {
            return try await body()
        } catch let error as CacheError {
            throw LockError(.storeUnavailable, error.message, underlying: error)
        }
    }
}
