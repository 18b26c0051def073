// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Decides which process loads the keys of one operation, by claims in one ``ClaimStore``.
///
/// The operation reads its keys, calls ``claim(_:)`` for those without a value, and loads its own. For the others it calls
/// ``wait(for:)``, and begins again with the read. Each claim ends with a ``ClaimOutcome``.
final class LoadGuard: Sendable {
    /// Who loads a key.
    enum Claim: Sendable {
        /// This process, for all; with the version for its write if the key is known to have no new entry.
        case own(Grant, version: UInt64?)
        /// Another process.
        case elsewhere
        /// Each process for itself, after the outcome of the load that it has waited for.
        case alone(after: ClaimOutcome)
        /// Unknown, because the store of the claims has failed.
        case unknown(any Error)

        var isElsewhere: Bool { if case .elsewhere = self { true } else { false } }
    }

    /// The claim of this process on a key.
    struct Grant: Sendable {
        let owner: OwnerID
        let token: FencingToken
    }

    private struct State {
        var store: (any ClaimStore)?
        /// When keys were first claimed.
        var start: Int64?
        /// How often the operation has begun to wait.
        var waits = 0
        /// Whether a message has ended the last wait, and so that of the other processes too.
        var wasTold = false
        /// The timer of the next renewal.
        var renewal: CacheTimers.ID?
        /// The claims that have ended and are not released yet.
        var ended: [String: ClaimOutcome] = [:]
        var isReleaseScheduled = false
    }

    /// Without signals, a waiter polls after an eighth of the time that it has waited, within these limits.
    private static let shortestPoll: Duration = .milliseconds(10)
    private static let longestPoll: Duration = .milliseconds(250)
    private static let longestCheck: Duration = .seconds(1)

    private let context: ClaimContext
    private let claimant: Claimant
    private let state = Mutex(State())

    /// Creates the guard of an operation; `nil` if each process loads for itself.
    init?(for cache: CacheCore, options: CacheOptions, budget: TimeoutBudget) {
        guard let tierClient = cache.tierClient, let locator = cache.service.claims,
            options.coordination == .distributed, tierClient.hasLoadGuard
        else { return nil }
        self.context = ClaimContext(
            service: cache.service,
            tierClient: tierClient,
            locator: locator,
            budget: budget,
            hardTimeout: options.hardTimeout,
            requiresClaim: options.lockOutage == .fail
        )
        self.claimant = Claimant(
            id: RequestID(high: cache.service.random(), low: locator.owner.id.process.instance),
            owner: locator.owner,
            namespace: tierClient.namespace,
            lease: tierClient.loadLease,
            hardTimeout: options.hardTimeout
        )
    }

    private var tier: TierWithBreaker { self.context.tierClient.tier }
    private var timers: CacheTimers { self.context.service.timers }
    private var now: Int64 { self.context.service.clock.now }
    private var isInTier: Bool { self.context.tierClient.loadLocks == nil }

    /// The store of the claims, which is fixed by its first use, because a tier can decide on it with its first read.
    private var store: any ClaimStore {
        self.state.withLock { state in
            let store = state.store ?? self.context.findStore()
            state.store = store
            return store
        }
    }

    /// Calls the store; a lock service has a breaker of its own, and may work while the tier is down.
    private func request<Answer: Sendable>(
        _ kind: TierCall,
        call: @escaping @Sendable (any ClaimStore) async throws -> Answer
    ) async throws -> Answer {
        let store = self.store
        guard self.isInTier else { return try await call(store) }
        return try await self.tier.request(kind, by: self.context.claimBudget) { _ in try await call(store) }
    }

    // MARK: - Claiming

    /// The purpose of the read before ``claim(_:)``, which lets the tier save a round trip.
    var readPurpose: TierReadPurpose {
        var purpose = TierReadPurpose.load(timeout: self.context.hardTimeout)
        let store = self.state.withLock { $0.store } ?? self.context.findStore()
        if store.isClaimedByReads { purpose.claimant = self.claimant }
        return purpose
    }

    /// Claims keys without waiting for other processes, and returns who loads each, in order.
    func claim(_ requests: [ClaimRequest]) async -> [Claim] {
        self.state.withLock { $0.start = $0.start ?? requests.first?.readAt }
        var answers: [Claim] = []
        for batch in requests.batches {
            let alone = await self.keysToLoadAlone(among: batch)
            var claims = await self.claim(batch: batch.filter { alone[$0.key] == nil })[...]
            answers += batch.map { request in
                alone[request.key].map { .alone(after: $0) } ?? claims.removeFirst()
            }
        }
        return answers
    }

    /// Returns the keys for which further waiting would only make the processes load one after the other.
    private func keysToLoadAlone(among requests: [ClaimRequest]) async -> [String: ClaimOutcome] {
        guard !self.context.requiresClaim, let start = self.state.withLock({ $0.waits > 0 ? $0.start : nil }) else {
            return [:]
        }
        var outcomes: [String: ClaimOutcome] = [:]
        // No value reaches a process that cannot read the tier.
        for request in requests where request.seen == nil { outcomes[request.key] = .unshareable }
        let keys = requests.map(\.key).filter { outcomes[$0] == nil && !self.claimant.mayHold($0) }
        guard !keys.isEmpty else { return outcomes }
        let waited = Duration.nanoseconds(self.now - start)
        let found = try? await self.request(.read) {
            try await $0.outcomes(of: keys, in: self.claimant.namespace, within: waited)
        }
        for (key, outcome) in zip(keys, found ?? []) { outcomes[key] = outcome }
        return outcomes
    }

    private func claim(batch requests: [ClaimRequest]) async -> [Claim] {
        defer { self.scheduleRenewal() }
        // The read may have claimed a key, and has then seen its entry under the claim.
        let repliesOfRead = requests.map { self.claimant.reply(for: $0.key) }
        await self.send(zip(requests, repliesOfRead).compactMap { $1 == nil ? $0 : nil })
        return zip(requests, repliesOfRead).map { request, replyOfRead in
            switch self.claimant.reply(for: request.key) ?? .unknown(CancellationError()) {
            case .granted(let token, let version):
                .own(
                    Grant(owner: self.context.locator.owner.id, token: token),
                    version: replyOfRead == nil ? version : request.seen
                )
            case .held: .elsewhere
            case .unknown(let error): .unknown(error)
            }
        }
    }

    private func send(_ requests: [ClaimRequest]) async {
        guard !requests.isEmpty else { return }
        let replies: [ClaimReply]
        do {
            replies = try await self.request(.conditionalChange) { store in
                self.claimant.willRequest(requests.map(\.key))
                return try await store.claim(requests, for: self.claimant)
            }
        } catch {
            replies = requests.map { _ in .unknown(error) }
        }
        for (request, reply) in zip(requests, replies) { self.claimant.note(reply, for: request.key) }
    }

    /// Sets the timer of the next renewal while there are claims, and cancels it after the last one.
    private func scheduleRenewal() {
        self.state.withLock { state in
            if self.claimant.keys.isEmpty {
                if let timer = state.renewal.take() { self.timers.cancel(timer) }
            } else if state.renewal == nil, self.isInTier {
                // Renewals end with the operation, even if a late reply has brought it a further claim.
                state.renewal = self.timers.schedule(at: self.now.after(self.claimant.lease / 3)) { [weak self] in
                    guard let self else { return }
                    self.context.service.tasks.add { await self.renew() }
                }
            }
        }
    }

    /// Renews all claims; no renewal waits for another, or one silent server would end the claims on the others.
    private func renew() async {
        self.state.withLock { $0.renewal = nil }
        self.scheduleRenewal()
        await withDiscardingTaskGroup { group in
            for keys in self.claimant.keys.sorted().batches {
                group.addTask {
                    try? await self.tier.probe { _ in try await self.store.renew(keys, for: self.claimant) }
                }
            }
        }
    }

    // MARK: - Waiting

    /// Waits until one of the keys may have a value or be free, or the task is cancelled.
    func wait(for keys: [String]) async {
        let watches = self.context.tierClient.watches
        let watch = KeyWatch()
        for key in keys { watches.add(watch, to: key) }
        defer { for key in keys { watches.end(watch, of: key) } }
        let subscription = self.store.subscribe(watch.slot)
        defer { subscription.cancel() }
        let awaited = self.claimant.takeHolders(of: keys)
        let waits = self.state.withLock { state in
            state.waits += 1
            return state.waits
        }
        // A tier that refuses claims and shows no holder must not be asked without a pause.
        var pause: Duration? = self.isInTier && waits > 2 ? Self.shortestPoll : nil
        // A queue of locks tells neither that the tier is down nor that the lock service is.
        let nextRead = self.isInTier ? Int64.max : self.now.after(self.checkInterval)
        while true {
            if let pause {
                let reasons = await self.timers.wait(for: watch.slot, until: min(self.now.after(pause), nextRead))
                self.state.withLock { $0.wasTold = reasons.contains(.signal) }
                guard reasons.isDisjoint(with: [.signal, .cancelled]), self.now < nextRead else { return }
            }
            let poll = self.pollInterval
            let lease = try? await self.request(.read) { try await $0.watch(awaited, for: self.claimant) }
            guard let lease else { return }
            pause = max(Self.shortestPoll, min(lease, poll))
        }
    }

    /// The interval of a waiter that expects a message: the holder may have no bus, or the tier may hang.
    private var checkInterval: Duration {
        min(max(self.tier.tier.timeout ?? Self.longestCheck, Self.longestPoll), Self.longestCheck)
    }

    private var pollInterval: Duration {
        switch self.store.endOfClaim {
        case .signalOfStore: return self.claimant.lease
        case .messageOfHolder where self.context.service.isListening: return self.checkInterval
        case .messageOfHolder, .none:
            let start = self.state.withLock { $0.start } ?? self.now
            return min(.nanoseconds(self.now - start) / 8, Self.longestPoll)
        }
    }

    /// Lets the waiters behind this one go on; call it after the last ``wait(for:)``.
    func stopWaiting() async {
        let keys = await self.store.stopWaiting()
        if !self.state.withLock({ $0.wasTold }) { self.wakeOtherProcesses(waitingFor: keys) }
    }

    /// Announces loads with a version that replaces nothing.
    private func wakeOtherProcesses(waitingFor keys: [String]) {
        for key in keys { self.context.tierClient.publish(.refreshed(key: key, version: 1)) }
    }

    // MARK: - Ending

    /// Writes loaded values, which ends their claims if those are beside the entries.
    func write(_ writes: [TierWrite]) async throws -> [Result<TierWriteReply, any Error>] {
        let replies = try await self.store.write(writes, in: self.claimant.namespace)
        for (write, reply) in zip(writes, replies) where reply.isAwaited { self.claimant.noteWaiter(for: write.key) }
        return replies.map(\.write)
    }

    /// Ends the claim on a key, if there is one; ``release()`` tells the other processes.
    ///
    /// - Returns: Whether a claim has ended with this call.
    @discardableResult
    func end(_ key: String, with outcome: ClaimOutcome) -> Bool {
        self.state.withLock { state in
            guard state.ended[key] == nil, self.claimant.mayHold(key) else { return false }
            state.ended[key] = outcome
            return true
        }
    }

    /// Ends and releases the claim on a key whose loader may still run.
    func abandon(_ key: String) {
        guard self.end(key, with: .abandoned),
            !self.state.withLock({ exchange(&$0.isReleaseScheduled, with: true) })
        else { return }
        self.context.service.tasks.add { await self.releaseEnded() }
    }

    /// Releases the claims that have ended, in a task of the service if this one is cancelled.
    func release() async {
        guard self.state.withLock({ !$0.ended.isEmpty }) else { return }
        if Task.isCancelled, self.context.service.tasks.add({ await self.releaseEnded() }) { return }
        await self.releaseEnded()
    }

    private func releaseEnded() async {
        let ended = self.state.withLock { state in
            state.isReleaseScheduled = false
            return exchange(&state.ended, with: [:])
        }
        for outcome in ClaimOutcome.allCases where ended.values.contains(outcome) {
            // A waiter for many keys watches the lowest one, which is therefore released last.
            for keys in ended.compactMap({ $1 == outcome ? $0 : nil }).sorted(by: >).batches {
                await self.release(keys, with: outcome)
            }
        }
    }

    private func release(_ keys: [String], with outcome: ClaimOutcome) async {
        for key in keys { self.claimant.note(nil, for: key) }
        self.scheduleRenewal()
        @Sendable func end() async throws {
            // Also after an error, which may be that of one server.
            defer {
                self.wakeOtherProcesses(waitingFor: self.claimant.takeAwaitedKeys())
                // Another batch of this process may wait.
                for key in keys { self.context.tierClient.watches.notify(key, version: 0, isChange: false) }
            }
            self.wakeOtherProcesses(waitingFor: try await self.store.end(keys, for: self.claimant, with: outcome))
        }
        if !self.isInTier || self.context.isTierUp, (try? await end()) != nil { return }
        // After a short outage, nobody should have to wait for the end of the lease.
        let expiry = self.now.after(self.claimant.lease)
        self.context.service.tasks.add {
            try? await CacheLimits.pausesOfRecovery.retrying(
                while: { _ in self.now < expiry },
                sleep: self.context.service.clock.sleep,
                end
            )
        }
    }
}

/// What the claims of one operation need.
struct ClaimContext: Sendable {
    let service: CacheService
    let tierClient: TierClient
    let locator: ClaimLocator
    /// The timeout budget of the operation.
    let budget: TimeoutBudget
    let hardTimeout: Duration
    /// Whether no loader may run without a claim.
    let requiresClaim: Bool

    /// The timeout budget of a call; where a claim is required, a silent tier does not shorten it.
    var claimBudget: TimeoutBudget { self.requiresClaim ? TimeoutBudget() : self.budget }

    var isTierUp: Bool { self.tierClient.tier.circuit == .closed && self.budget.silentSince == nil }

    /// Returns where the operation claims its keys.
    func findStore() -> any ClaimStore {
        self.tierClient.loadLocks.map { LockClaims(in: $0, context: self) } ?? self.locator.store
    }
}
