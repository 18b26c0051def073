// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Repeats the removals and invalidations of a cache that failed, until the tier has them.
///
/// Meanwhile this process does not use the entries of the tier that they concern. FusionCache calls this auto-recovery.
package final class InvalidationRecovery: TierRoute {
    /// The optional parts of the cache that its changes concern.
    struct Parts {
        let retention: TagRetention?
        let holdOff: HoldOff?
        let names: HiddenNames?
        let foreignEntries: ForeignEntries?
        let dependents: TierDependents?
    }

    private struct State {
        var pending = OutstandingInvalidations()
        /// Why the last attempt failed; `nil` while nothing is pending.
        var error: (any Error)?
        /// Whether something is pending of which no caller has got an error.
        var mustFlush = false
        /// The number of attempts that have begun, and that of the last one that has ended.
        var attempts = (begun: 0, ended: 0)
    }

    package let namespace: String
    package let holdOff: HoldOff?
    package let names: HiddenNames?
    package let foreignEntries: ForeignEntries?
    package let dependents: TierDependents?
    private let tier: TierWithBreaker
    private let bus: BusPort?
    private let retention: TagRetention?
    private let timers: CacheTimers
    private let clock: CacheClock
    private let state = Mutex(State())
    /// Woken with `signal` by new work, and with `timer` at the end of a pause.
    private let wake = Wakeup()
    private let attemptEnded = Wakeup()

    init(_ namespace: String, tier: TierWithBreaker, parts: Parts, service: CacheService) {
        self.holdOff = parts.holdOff
        self.retention = parts.retention
        self.names = parts.names
        self.foreignEntries = parts.foreignEntries
        self.dependents = parts.dependents
        self.namespace = namespace
        self.tier = tier
        self.bus = service.bus
        self.timers = service.timers
        self.clock = service.clock
    }

    /// The removals and invalidations that have not reached the tier, or its replicas.
    var pending: OutstandingInvalidations { self.state.withLock { $0.pending } }

    /// Why something has not reached the tier; `nil` unless an attempt has failed.
    var error: (any Error)? { self.state.withLock { $0.error } }

    /// Keeps a change that failed, as the removal of its key or as an invalidation.
    func add(_ change: BusMessage.Change, after error: any Error) {
        self.change(after: error) { pending in
            if case .invalidated(let scope, _) = change { return pending.unsent.add(scope) }
            if let key = change.parts?.text { pending.unsent.add(key: key) }
        }
        self.wake.wake(.signal)
    }

    /// Begins an invalidation that nobody waits for.
    func begin(_ scope: InvalidationScope) {
        self.change { $0.unsent.add(scope) }
        self.requireFlush()
        self.wake.wake(.signal)
    }

    /// Records that no caller knows of what is pending, so that the end of the service has to wait for it.
    func requireFlush() { self.state.withLock { $0.mustFlush = $0.pending.count > 0 } }

    /// Records that the tier has a change from a call that began after ``PendingInvalidations/last`` was read.
    func acknowledge(_ change: BusMessage.Change, upTo number: UInt64) {
        self.change { $0.unsent.acknowledge(change, upTo: number) }
    }

    private func change(after error: (any Error)? = nil, _ body: (inout OutstandingInvalidations) -> Void) {
        self.state.withLock { state in
            body(&state.pending)
            state.error = state.pending.count == 0 ? nil : error ?? state.error
            if state.pending.count == 0 { state.mustFlush = false }
        }
    }

    // MARK: - In a task of the service

    /// Sends what is pending, until the task is cancelled.
    func run() async {
        while await !self.wake.wait().contains(.cancelled) {
            while self.pending.count > 0, !Task.isCancelled {
                if self.error != nil { try? await self.pause(for: CacheLimits.pausesOfRecovery.base) }
                try? await CacheLimits.pausesOfRecovery.retrying(sleep: self.pause) {
                    await self.attempt()
                    if let error = self.error { throw error }
                }
            }
        }
    }

    /// Waits between attempts; new work does not shorten that, but the end of the service does.
    private func pause(for duration: Duration) async throws {
        let end = self.clock.now.after(duration)
        while await self.timers.wait(for: self.wake, until: end) == .signal {}
        try Task.checkCancellation()
    }

    private func attempt() async {
        let areConfirmed = await self.pending.areConfirmed()
        self.change { $0.conclude(areConfirmed: areConfirmed) }
        var change = TierChange(on: self, recovery: self)
        change.onFailure = .ignore
        let pending = self.state.withLock { state in
            state.attempts.begun += 1
            return state.pending.unsent
        }
        defer {
            self.state.withLock { $0.attempts.ended = $0.attempts.begun }
            self.attemptEnded.wake(.signal)
        }
        let scopes = Array(pending.scopes.keys)
        // After a failure, the first one finds out whether the tier is back.
        let probes = self.error == nil ? 0 : 1
        for part in [scopes.prefix(probes), scopes.dropFirst(probes)] {
            let goesOn = await self.tier.tier.forEachBatch(of: Array(part)) { [change] in
                await self.repeating(scopes: $0, by: change)
            }
            guard goesOn else { return }
        }
        for keys in Array(pending.keys.keys).batches {
            guard await self.repeating(keys: keys, by: change) else { return }
        }
    }

    /// Repeats invalidations or removals, and returns whether further calls are worth trying.
    private func repeating(scopes: [InvalidationScope] = [], keys: [String] = [], by change: TierChange) async -> Bool {
        do {
            try await change.invalidate(scopes)
            for case .tag in scopes { self.retention?.noteInvalidation() }
            try await change.remove(keys.map { BoxedKey(named: $0) })
            return true
        } catch {
            guard !Task.isCancelled else { return false }
            let failure = error as? CacheError
            if failure?.isOutageOfOneServer == true, keys.count > 1 {
                // The keys on other servers must not be removed again and again.
                for key in keys { _ = await self.repeating(keys: [key], by: change) }
            }
            if failure?.code == .invalidArgument, scopes.count > 1 {
                // A scope that the tier refuses must not hold up the others.
                for scope in scopes { _ = await self.repeating(scopes: [scope], by: change) }
            }
            let held = failure?.unconfirmed.flatMap { $0.receipts.isEmpty ? nil : $0 }
            self.change(after: error) { if let held { $0.hold(held, scopes: scopes) } }
            for scope in scopes where held != nil { change.commit(.invalidated(scope, generation: .max), of: nil) }
            for key in held?.keys ?? [] { change.commit(.changed(key: key, version: .max), of: BoxedKey(named: key)) }
            return failure?.isTierOutage != true
        }
    }

    package func send<Answer: Sendable>(_ kind: TierCall, call: @escaping TierCall.Body<Answer>) async throws -> Answer
    {
        try await self.tier.probe(call)
    }

    package func enqueue(_ change: BusMessage.Change, in namespace: String) { self.bus?.publish(change, in: namespace) }

    /// Waits until nothing is pending, or until a time.
    ///
    /// - Parameters:
    ///   - time: The time.
    ///   - isLastAttempt: Whether to wait only for one more attempt, if callers know of all failures.
    func drained(by time: Int64, isLastAttempt: Bool) async {
        let begun = self.state.withLock { $0.attempts.begun }
        self.wake.wake(.timer)
        await self.timers.wait(for: self.attemptEnded, until: time) {
            self.state.withLock {
                $0.pending.count > 0 && !(isLastAttempt && !$0.mustFlush && $0.attempts.ended > begun)
            }
        }
    }
}
