// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Decides which process loads the keys of one operation.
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
        /// Each process for itself: after the outcome of the load that it has waited for, or without claims.
        case alone(after: ClaimOutcome?)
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
        var claims: (any Claims)?
        /// When keys were first claimed, and whether one has waited since.
        var start: Int64?
        var hasWaited = false
        /// The claims that have ended and are not released yet.
        var ended: [String: ClaimOutcome] = [:]
        var isReleaseScheduled = false
    }

    private let context: ClaimContext
    private let state = Mutex(State())

    /// Creates the guard of an operation; `nil` if each process loads for itself.
    static func make(for cache: any ErasedCache, options: CacheOptions, budget: TimeoutBudget) -> LoadGuard? {
        guard let tierClient = cache.tierClient, options.coordination == .distributed,
            let locator = cache.service.claims(forLease: tierClient.loadLease)
        else { return nil }
        let context = ClaimContext(
            service: cache.service,
            tierClient: tierClient,
            locator: locator,
            budget: budget,
            hardTimeout: options.hardTimeout,
            requiresClaim: options.lockOutage == .fail
        )
        return LoadGuard(context)
    }

    private init(_ context: ClaimContext) { self.context = context }

    /// The claims, whose location is fixed by their first use.
    private var claims: (any Claims)? {
        if let claims = self.state.withLock({ $0.claims }) { return claims }
        let claims: (any Claims)? =
            switch self.context.locator.location {
            case .lockService(let locks)?: LockClaims(in: locks, context: self.context)
            case .entries(let store)?: TierClaims(in: store, context: self.context)
            case .entriesAndLocks(let store, let locks)?: PairedClaims(in: store, and: locks, context: self.context)
            case .records(let store)?: TierClaims(in: store, context: self.context)
            case nil: nil
            }
        self.state.withLock { $0.claims = claims }
        return claims
    }

    /// The purpose of the read before ``claim(_:)``, which lets the tier save a round trip.
    var readPurpose: TierReadPurpose {
        var purpose = TierReadPurpose.load(timeout: self.context.hardTimeout)
        switch self.context.locator.location {
        case .entries?, .entriesAndLocks?: purpose.claimant = self.claims?.claimantOfReads
        case .lockService?, .records?, nil: break
        }
        return purpose
    }

    // MARK: - Claiming and waiting

    /// Claims keys without waiting for other processes, and returns who loads each, in order.
    func claim(_ requests: [ClaimRequest]) async -> [Claim] {
        guard let claims = self.claims else { return requests.map { _ in .alone(after: nil) } }
        self.state.withLock { $0.start = $0.start ?? requests.first?.readAt }
        var answers: [Claim] = []
        for batch in requests.batches {
            let dismissed = await self.dismissals(of: batch, in: claims)
            let open = batch.filter { dismissed[$0.key] == nil }
            var replies = await claims.claim(open)[...]
            answers += batch.map { request in
                dismissed[request.key].map { .alone(after: $0) } ?? replies.removeFirst()
            }
        }
        return answers
    }

    /// Whether the operation has the claim on a key in the tier, which keeps others waiting even without the lock.
    func hasPairedClaim(on key: String) -> Bool { (self.claims as? PairedClaims)?.hasClaim(on: key) ?? false }

    /// Returns the keys for which further waiting would only make the processes load one after the other.
    private func dismissals(of requests: [ClaimRequest], in claims: any Claims) async -> [String: ClaimOutcome] {
        guard !self.context.requiresClaim, let start = self.state.withLock({ $0.hasWaited ? $0.start : nil }) else {
            return [:]
        }
        var outcomes: [String: ClaimOutcome] = [:]
        // No value reaches a process that cannot read the tier.
        for request in requests where request.seen == nil { outcomes[request.key] = .unshareable }
        let keys = requests.map(\.key).filter { outcomes[$0] == nil && !claims.holds($0) }
        guard !keys.isEmpty else { return outcomes }
        let found = try? await claims.outcomes(of: keys, within: .nanoseconds(self.context.now - start))
        for (key, outcome) in zip(keys, found ?? []) { outcomes[key] = outcome }
        return outcomes
    }

    /// Waits until one of the keys may have a value or be free, or the task is cancelled.
    func wait(for keys: [String]) async {
        self.state.withLock { $0.hasWaited = true }
        let watches = self.context.tierClient.watches
        let watch = KeyWatch()
        for key in keys { watches.add(watch, to: key) }
        defer { for key in keys { watches.end(watch, of: key) } }
        await self.claims?.wait(for: keys, or: watch.slot)
    }

    /// Lets the waiters behind this one go on; call it after the last ``wait(for:)``.
    func stopWaiting() async { await self.claims?.stopWaiting() }

    // MARK: - Ending

    /// Writes loaded values, which ends their claims if those are beside the entries.
    func write(_ writes: [TierWrite], to tier: any CacheTier) async throws -> [TierWriteReply] {
        guard let claimant = self.claims?.claimantOfWrites, let entries = self.context.locator.entries else {
            return try await self.write(writes, overOtherTokensIn: tier)
        }
        let replies = try await entries.writeEndingClaims(writes, in: self.context.namespace)
        for (write, reply) in zip(writes, replies) where reply.isAwaited { claimant.noteWaiter(for: write.key) }
        return replies.map(\.write)
    }

    /// Writes values, and again without a token where the very entry that the load has read has a higher one.
    ///
    /// That token is from another kind of claim: ZooKeeper's are small counters, and most others are times. It would keep
    /// each load from replacing the entry.
    private func write(_ writes: [TierWrite], overOtherTokensIn tier: any CacheTier) async throws -> [TierWriteReply] {
        var replies = try await tier.write(writes, in: self.context.namespace)
        let outranked = zip(writes.indices, replies).compactMap { index, reply -> Int? in
            guard case .refused(let version) = reply, version > 0, writes[index].token > 0 else { return nil }
            return writes[index].condition == .version(version) ? index : nil
        }
        guard !outranked.isEmpty else { return replies }
        var repeats = outranked.map { writes[$0] }
        for index in repeats.indices { repeats[index].token = 0 }
        for (index, reply) in zip(outranked, try await tier.write(repeats, in: self.context.namespace)) {
            replies[index] = reply
        }
        return replies
    }

    /// Ends the claim on a key, if there is one; ``release()`` tells the other processes.
    ///
    /// - Returns: Whether a claim has ended with this call.
    @discardableResult
    func end(_ key: String, with outcome: ClaimOutcome) -> Bool {
        self.state.withLock { state in
            guard state.ended[key] == nil, state.claims?.holds(key) == true else { return false }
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
                await self.claims?.release(keys, with: outcome)
            }
        }
    }
}

/// The claims of one operation in one location; only a wait has more than ``CacheLimits/maximumBatch`` keys.
protocol Claims: Sendable {
    /// For whom a read of the tier claims the keys that it does not find.
    var claimantOfReads: Claimant? { get }
    /// Whose claims end with the write of their values.
    var claimantOfWrites: Claimant? { get }
    /// Whether the operation may have the claim on a key.
    func holds(_ key: String) -> Bool
    func claim(_ requests: [ClaimRequest]) async -> [LoadGuard.Claim]
    /// Waits until a claim of another process may have ended, or an event has the reason `signal`.
    func wait(for keys: [String], or event: Wakeup) async
    func stopWaiting() async
    /// See ``ClaimStore/outcomes(of:in:within:)``.
    func outcomes(of keys: [String], within time: Duration) async throws -> [ClaimOutcome?]
    func release(_ keys: [String], with outcome: ClaimOutcome) async
}

/// What the claims of one operation need.
struct ClaimContext: Sendable {
    let service: CacheService
    let tierClient: TierClient
    let locator: ClaimLocator
    /// That of the operation.
    var budget: TimeoutBudget
    let hardTimeout: Duration
    /// Whether no loader may run without a claim.
    let requiresClaim: Bool

    var namespace: String { self.tierClient.namespace }
    var now: Int64 { self.service.clock.now }

    /// The timeout budget of a call; where a claim is required, a silent tier does not shorten it.
    var claimBudget: TimeoutBudget { self.requiresClaim ? TimeoutBudget() : self.budget }

    /// Sends the news of a load with a version that replaces nothing.
    func wakeOtherProcesses(waitingFor key: String) { self.tierClient.publish(.refreshed(key: key, version: 1)) }
}
