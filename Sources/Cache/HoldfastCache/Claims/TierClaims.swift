// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Claims in a ``ClaimStore``: one call claims, renews or releases a whole batch.
final class TierClaims: Claims {
    private struct State {
        /// The timer of the next renewal.
        var renewal: CacheTimers.ID?
        /// How often the operation has begun to wait.
        var waits = 0
    }

    /// Without signals, a waiter polls after an eighth of the time that it has waited, within these limits.
    private static let shortestPoll: Duration = .milliseconds(10)
    private static let longestPoll: Duration = .milliseconds(250)
    private static let longestCheck: Duration = .seconds(1)

    private let store: any ClaimStore
    private let context: ClaimContext
    private let claimant: Claimant
    private let state = Mutex(State())

    init(in store: any ClaimStore, context: ClaimContext) {
        self.store = store
        self.context = context
        self.claimant = Claimant(
            id: RequestID(high: context.service.random(), low: context.locator.owner.id.process.instance),
            owner: context.locator.owner,
            namespace: context.namespace,
            lease: context.tierClient.loadLease,
            hardTimeout: context.hardTimeout
        )
    }

    private var tier: GuardedTier { self.context.tierClient.tier }
    private var timers: CacheTimers { self.context.service.timers }

    var claimantOfReads: Claimant? { self.store is ClaimRecords ? nil : self.claimant }

    var claimantOfWrites: Claimant? { self.claimantOfReads }

    func holds(_ key: String) -> Bool { self.claimant.keys.contains(key) }

    /// Whether the last reply for a key has granted it.
    func isGranted(_ key: String) -> Bool {
        if case .granted? = self.claimant.reply(for: key) { true } else { false }
    }

    // MARK: - Claiming

    func claim(_ requests: [ClaimRequest]) async -> [LoadGuard.Claim] {
        defer { self.scheduleRenewal() }
        // The read may have claimed a key, and has then seen its entry under the claim.
        let early = requests.map { self.claimant.reply(for: $0.key) }
        var failure: (any Error)?
        do { try await self.send(zip(requests, early).compactMap { $1 == nil ? $0 : nil }) } catch { failure = error }
        return zip(requests, early).map { request, early in
            switch self.claimant.reply(for: request.key) {
            case .granted(let token, let version)?:
                .own(
                    LoadGuard.Grant(owner: self.context.locator.owner.id, token: token),
                    version: early == nil ? version : request.seen
                )
            case .held?: .elsewhere
            case nil: .unknown(failure ?? CancellationError())
            }
        }
    }

    private func send(_ requests: [ClaimRequest]) async throws {
        guard !requests.isEmpty else { return }
        let replies = try await self.tier.ask(.conditionalChange, by: self.context.claimBudget) { _ in
            self.claimant.willRequest(requests.map(\.key))
            return try await self.store.claim(requests, for: self.claimant)
        }
        for (request, reply) in zip(requests, replies) { self.claimant.note(reply, for: request.key) }
    }

    /// Sets the timer of the next renewal while there are claims, and cancels it after the last one.
    private func scheduleRenewal() {
        self.state.withLock { state in
            if self.claimant.keys.isEmpty {
                if let timer = state.renewal.take() { self.timers.cancel(timer) }
            } else if state.renewal == nil {
                // Renewals end with the operation, even if a late reply has brought it a further claim.
                state.renewal = self.timers.schedule(at: self.context.now.after(self.claimant.lease / 3)) {
                    [weak self] in
                    guard let self else { return }
                    self.context.service.tasks.add { await self.renew() }
                }
            }
        }
    }

    private func renew() async {
        for keys in self.claimant.keys.sorted().batches {
            try? await self.tier.probe { _ in try await self.store.renew(keys, for: self.claimant) }
        }
        self.state.withLock { $0.renewal = nil }
        self.scheduleRenewal()
    }

    // MARK: - Waiting

    /// Whether the last reply for a key has named another claimant.
    func isClaimedElsewhere(_ key: String) -> Bool {
        if case .held? = self.claimant.reply(for: key) { true } else { false }
    }

    /// Makes the next ``claim(_:)`` ask for keys that others have had.
    func forgetHolders(of keys: [String]) {
        for key in keys { self.claimant.note(nil, for: key) }
    }

    func wait(for keys: [String], or event: Wakeup) async {
        // One key for the reference of each holder, who ends its claims together.
        var watched: [String?: String] = [:]
        for key in keys.sorted(by: >) {
            if case .held(let holder)? = self.claimant.reply(for: key) { watched[holder] = key }
        }
        self.forgetHolders(of: keys)
        let subscription = self.store.subscribe(event)
        defer { subscription.cancel() }
        let start = self.context.now
        // A store that refuses claims and shows no holder must not be asked without a pause.
        let waits = self.state.withLock { state in
            defer { state.waits += 1 }
            return state.waits
        }
        var pause: Duration? = waits < 2 ? nil : Self.shortestPoll
        while true {
            if let pause {
                let reasons = await self.timers.wait(for: event, until: self.context.now.after(pause))
                guard reasons.isDisjoint(with: [.signal, .cancelled]) else { return }
            }
            let poll = self.pollInterval(since: start)
            guard let lease = try? await self.shortestLease(of: watched) else { return }
            pause = max(Self.shortestPoll, min(lease, poll))
        }
    }

    /// The interval of a waiter that expects a message: the holder may have no bus, or the tier may hang.
    private var checkInterval: Duration {
        min(max(self.tier.tier.timeout ?? Self.longestCheck, Self.longestPoll), Self.longestCheck)
    }

    private func pollInterval(since start: Int64) -> Duration {
        switch self.store.endOfClaim {
        case .signalOfStore: self.claimant.lease
        case .messageOfHolder where self.context.service.isListening: self.checkInterval
        case .messageOfHolder, .none: min(.nanoseconds(self.context.now - start) / 8, Self.longestPoll)
        }
    }

    /// Returns the time until the first of some claims expires; `nil` if one has ended.
    private func shortestLease(of watched: [String?: String]) async throws -> Duration? {
        var shortest = self.claimant.lease
        for batch in Array(watched).batches {
            let holders = try await self.tier.ask(.read, by: self.context.claimBudget) { _ in
                try await self.store.holders(of: batch.map(\.value), in: self.claimant.namespace, isWaiting: true)
            }
            for (expected, holder) in zip(batch.map(\.key), holders) {
                guard let holder, holder.reference == expected else { return nil }
                shortest = min(shortest, holder.remaining ?? shortest)
            }
        }
        return shortest
    }

    func stopWaiting() {}

    // MARK: - Ending

    func outcomes(of keys: [String], within time: Duration) async throws -> [ClaimOutcome?] {
        try await self.tier.ask(.read, by: self.context.claimBudget) { _ in
            try await self.store.outcomes(of: keys, in: self.claimant.namespace, within: time)
        }
    }

    func release(_ keys: [String], with outcome: ClaimOutcome) async {
        for key in keys { self.claimant.note(nil, for: key) }
        self.scheduleRenewal()
        @Sendable func end() async throws {
            let awaited = try await self.store.end(keys, for: self.claimant, with: outcome)
            for key in awaited + self.claimant.takeAwaitedKeys() { self.context.wakeOtherProcesses(waitingFor: key) }
            // Another operation of this process may wait.
            for key in keys { self.context.tierClient.watches.notify(key, version: 0, isChange: false) }
        }
        if self.tier.circuit == .closed, self.context.budget.silentSince == nil, (try? await end()) != nil { return }
        // After a short outage, nobody should have to wait for the end of the lease.
        let expiry = self.context.now.after(self.claimant.lease)
        self.context.service.tasks.add {
            try? await CacheLimits.pausesOfRecovery.retrying(
                while: { _ in self.context.now < expiry },
                sleep: self.context.service.clock.sleep,
                end
            )
        }
    }
}
