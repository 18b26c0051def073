// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem
import Synchronization

/// The claims of one operation as locks of a lock service, with their outcomes in the tier.
///
/// A waiter queues for the lock of one of its keys, and the grant is its signal that the claim has ended.
final class LockClaims: ClaimStore {
    /// The request in the queue of a lock.
    private struct Queued {
        let key: String
        let work = GuardedWork()
        var result: Result<Lease, any Error>?
        /// Whether the request had its result when the last wait ended, and so before the read that follows each wait.
        var precedesRead = false
    }

    private struct IndexedReply: Sendable {
        let index: Int
        let reply: ClaimReply
    }

    private struct State {
        var leases: [String: Lease] = [:]
        var queued: Queued?
        /// The event of the present wait.
        var event: Wakeup?
    }

    private let locks: LocksWithBreaker
    private let context: ClaimContext
    private let state = Mutex(State())

    init(in locks: LocksWithBreaker, context: ClaimContext) {
        self.locks = locks
        self.context = context
    }

    private var options: LockOptions {
        var options = self.context.tierClient.lockOptions(label: TierClient.lockLabel)
        options.isExpendable = true
        return options
    }

    private func resource(_ key: String) -> Resource { Resource(loadOf: key, in: self.context.tierClient.namespace) }

    // MARK: - Claiming

    func claim(_ requests: [ClaimRequest], for claimant: Claimant) async -> [ClaimReply] {
        if requests.count == 1 { return [await self.claim(requests[0])] }
        return await withTaskGroup(of: IndexedReply.self) { group in
            for (index, request) in requests.enumerated() {
                group.addTask { IndexedReply(index: index, reply: await self.claim(request)) }
            }
            return await group.reduce(into: requests.map { _ in .held(by: nil) }) { $0[$1.index] = $1.reply }
        }
    }

    private func claim(_ request: ClaimRequest) async -> ClaimReply {
        let queued = self.state.withLock { state -> Queued? in
            guard state.queued?.key == request.key else { return nil }
            return state.queued?.result == nil ? state.queued : state.queued.take()
        }
        do {
            guard let lease = try await self.lease(on: request.key, after: queued) else { return .held(by: nil) }
            self.state.withLock { $0.leases[request.key] = lease }
            // A read under the lock has seen what the last holder wrote.
            return .granted(lease.fencingToken, version: queued?.precedesRead == true ? request.seen : nil)
        } catch {
            return .unknown(error)
        }
    }

    /// Returns the lock that a new or a queued request has got; `nil` while another process has it.
    private func lease(on key: String, after queued: Queued?) async throws -> Lease? {
        let budget = self.context.claimBudget
        guard let queued else {
            return try await self.locks.tryAcquire(self.resource(key), options: self.options, by: budget)
        }
        if let result = queued.result { return try result.get() }
        // A queued request would wait out an outage of the lock service.
        _ = try await self.locks.status(of: self.resource(key), by: budget)
        return nil
    }

    /// Does nothing, because the lock service renews its leases.
    func renew(_ keys: [String], for claimant: Claimant) {}

    // MARK: - Waiting

    var endOfClaim: ClaimSignal { .signalOfStore }

    func subscribe(_ event: Wakeup) -> SignalSubscription {
        let hasResult = self.state.withLock { state in
            state.event = event
            return state.queued?.result != nil
        }
        if hasResult { event.wake(.finished) }
        return SignalSubscription {
            self.state.withLock { state in
                let hasResult = state.queued?.result != nil
                state.queued?.precedesRead = hasResult
            }
        }
    }

    func watch(_ claims: [AwaitedClaim], for claimant: Claimant) async -> Duration? {
        guard let key = claims.map(\.key).min() else { return nil }
        if key != self.state.withLock({ $0.queued?.key }) {
            _ = await self.stopWaiting()
            let queued = Queued(key: key)
            self.state.withLock { $0.queued = queued }
            let job = CacheService.inContext { await queued.work.run { await self.acquire(queued) } }
            self.context.service.tasks.add(job)
        }
        return self.state.withLock { $0.queued?.result == nil } ? claimant.lease : nil
    }

    private func acquire(_ request: Queued) async {
        let result: Result<Lease, any Error>
        do {
            result = .success(try await self.locks.wait(for: self.resource(request.key), options: self.options))
        } catch {
            result = .failure(error)
        }
        let event = self.state.withLock { state -> Wakeup? in
            guard state.queued?.work === request.work else { return nil }
            state.queued?.result = result
            return state.event
        }
        if let event { event.wake(.finished) } else { _ = try? await result.get().release() }
    }

    /// The holder knew of no waiters, so the first one that gets the lock in vain wakes the others.
    func stopWaiting() async -> [String] {
        guard let queued = self.state.withLock({ $0.queued.take() }) else { return [] }
        guard case .success(let lease)? = queued.result else {
            queued.work.cancel()
            return []
        }
        _ = await lease.release()
        return [queued.key]
    }

    // MARK: - Ending

    /// Where the outcomes are; `nil` while the tier does not respond.
    private var records: ClaimRecords? { self.context.isTierUp ? self.context.locator.records : nil }

    func write(_ writes: [TierWrite], in namespace: String) async throws -> [ClaimedWriteReply] {
        try await self.context.tierClient.tier.tier.write(withoutTokens: writes, in: namespace)
    }

    func end(_ keys: [String], for claimant: Claimant, with outcome: ClaimOutcome) async -> [String] {
        let held = self.state.withLock { state in keys.filter { state.leases[$0] != nil } }
        let leases = self.state.withLock { state in held.compactMap { state.leases.removeValue(forKey: $0) } }
        try? await self.records?.record(outcome, of: held, in: claimant.namespace)
        if leases.count > 1 {
            await withDiscardingTaskGroup { group in
                for lease in leases.dropLast() { group.addTask { _ = await lease.release() } }
            }
        }
        _ = await leases.last?.release()
        return []
    }

    func outcomes(of keys: [String], in namespace: String, within time: Duration) async throws -> [ClaimOutcome?] {
        try await self.records?.outcomes(of: keys, in: namespace, within: time) ?? []
    }
}
