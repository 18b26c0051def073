// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSupport
import Synchronization

/// Claims that are locks of a lock service, with their outcomes in the tier.
///
/// A waiter queues for the lock of only one of its keys, because a holder releases the keys of a batch together.
final class LockClaims: Claims {
    /// The request that waits in the queue of a lock.
    private struct Queued {
        let key: String
        let work = GuardedWork()
        var result: Result<Lease, any Error>?
        /// That of the present wait.
        var event: Wakeup?
        /// Whether a message has ended the last wait, and so that of the other processes too.
        var wasTold = false
        /// Whether the request had its result when the last wait ended, and so before the read that follows each wait.
        var precedesRead = false
    }

    private struct IndexedClaim: Sendable {
        let index: Int
        let claim: LoadGuard.Claim
    }

    private struct State {
        var leases: [String: Lease] = [:]
        var queued: Queued?
    }

    /// The shortest interval at which a waiter checks the tier and the lock service, and that for several keys.
    private static let shortestCheck: Duration = .milliseconds(250)
    private static let batchCheck: Duration = .seconds(1)

    private let locks: GuardedLocks
    private let context: ClaimContext
    private let state = Mutex(State())

    init(in locks: GuardedLocks, context: ClaimContext) {
        self.locks = locks
        self.context = context
    }

    var claimantOfReads: Claimant? { nil }
    var claimantOfWrites: Claimant? { nil }

    func holds(_ key: String) -> Bool { self.state.withLock { $0.leases[key] != nil } }

    // MARK: - Claiming

    func claim(_ requests: [ClaimRequest]) async -> [LoadGuard.Claim] {
        if requests.count == 1 { return [await self.claim(one: requests[0])] }
        return await withTaskGroup(of: IndexedClaim.self) { group in
            for (index, request) in requests.enumerated() {
                group.addTask { IndexedClaim(index: index, claim: await self.claim(one: request)) }
            }
            return await group.reduce(into: requests.map { _ in .elsewhere }) { $0[$1.index] = $1.claim }
        }
    }

    private func claim(one request: ClaimRequest) async -> LoadGuard.Claim {
        let queued = self.state.withLock { $0.queued?.key == request.key ? $0.queued : nil }
        do {
            guard let lease = try await queued != nil ? self.takeQueued(request.key) : self.tryAcquire(request) else {
                return .elsewhere
            }
            self.state.withLock { $0.leases[request.key] = lease }
            // A read under the lock has seen what the last holder wrote.
            let version = queued?.precedesRead == true ? request.seen : nil
            return .own(.init(owner: lease.owner, token: lease.fencingToken), version: version)
        } catch {
            return .unknown(error)
        }
    }

    private func tryAcquire(_ request: ClaimRequest) async throws -> Lease? {
        try await self.locks.tryAcquire(
            self.resource(request.key),
            options: self.options,
            by: self.context.claimBudget
        )
    }

    /// Returns the lock that the queued request has got; `nil` while it waits and the lock service responds.
    private func takeQueued(_ key: String) async throws -> Lease? {
        if let result = self.state.withLock({ $0.queued?.result == nil ? nil : $0.queued.take()?.result }) {
            return try result.get()
        }
        do {
            _ = try await self.locks.status(of: self.resource(key), by: self.context.claimBudget)
        } catch  where !GuardedLocks.isOutage(error) {}
        return nil
    }

    private func resource(_ key: String) -> Resource { Resource(loadOf: key, in: self.context.namespace) }

    private var options: LockOptions {
        var options = self.context.tierClient.lockOptions
        options.isExpendable = true
        return options
    }

    // MARK: - Waiting

    func wait(for keys: [String], or event: Wakeup) async {
        if let key = keys.min(), key != self.state.withLock({ $0.queued?.key }) {
            await self.stopWaiting()
            self.enqueue(key)
        }
        defer {
            self.state.withLock { state in
                let hasResult = state.queued?.result != nil
                state.queued?.precedesRead = hasResult
            }
        }
        let hasResult = self.state.withLock { state in
            state.queued?.event = event
            return state.queued?.result != nil
        }
        guard !hasResult else { return }
        let pause = keys.count > 1 ? Self.batchCheck : max(self.locks.limit, Self.shortestCheck)
        let reasons = await self.context.service.timers.wait(for: event, until: self.context.now.after(pause))
        self.state.withLock { $0.queued?.wasTold = reasons.contains(.signal) }
    }

    private func enqueue(_ key: String) {
        let queued = Queued(key: key)
        self.state.withLock { $0.queued = queued }
        let job = CacheService.inContext { await queued.work.run { await self.acquire(queued) } }
        self.context.service.tasks.add(job)
    }

    private func acquire(_ request: Queued) async {
        let result: Result<Lease, any Error>
        do {
            result = .success(try await self.locks.wait(for: self.resource(request.key), options: self.options))
        } catch {
            result = .failure(error)
        }
        let wanted = self.state.withLock { state -> Queued? in
            guard state.queued?.work === request.work else { return nil }
            state.queued?.result = result
            return state.queued
        }
        if let wanted { wanted.event?.wake(.finished) } else { _ = try? await result.get().release() }
    }

    func stopWaiting() async {
        guard let queued = self.state.withLock({ $0.queued.take() }) else { return }
        guard case .success(let lease)? = queued.result else { return queued.work.cancel() }
        // The holder knew of no waiters, so the first one wakes the others.
        if !queued.wasTold { self.context.wakeOtherProcesses(waitingFor: queued.key) }
        _ = await lease.release()
    }

    // MARK: - Ending

    /// Where the outcomes are; `nil` while the tier does not respond.
    private var records: ClaimRecords? {
        let isUp = self.context.tierClient.tier.circuit == .closed && self.context.budget.silentSince == nil
        return isUp ? self.context.locator.records : nil
    }

    func outcomes(of keys: [String], within time: Duration) async throws -> [ClaimOutcome?] {
        try await self.records?.outcomes(of: keys, in: self.context.namespace, within: time) ?? []
    }

    func release(_ keys: [String], with outcome: ClaimOutcome) async {
        let leases = self.state.withLock { state in keys.compactMap { state.leases.removeValue(forKey: $0) } }
        if outcome.dismissesWaiters { try? await self.records?.record(outcome, of: keys, in: self.context.namespace) }
        if leases.count > 1 {
            await withDiscardingTaskGroup { group in
                for lease in leases.dropLast() { group.addTask { _ = await lease.release() } }
            }
        }
        _ = await leases.last?.release()
    }
}
