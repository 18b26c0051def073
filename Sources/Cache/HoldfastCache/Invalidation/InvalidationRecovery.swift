// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Repeats the removals and invalidations of a cache that failed, until the tier has them.
///
/// Meanwhile this process does not use the entries of the tier that they concern. FusionCache calls this auto-recovery.
final class InvalidationRecovery: Sendable {
    private struct State {
        var pending = OutstandingInvalidations()
        /// Why the last attempt failed; `nil` while nothing is pending.
        var error: (any Error)?
        /// Whether something is pending of which no caller has got an error.
        var isOwed = false
        /// The number of attempts that have begun, and that of the last one that has ended.
        var attempts = (begun: 0, ended: 0)
    }

    private let namespace: String
    private let tier: GuardedTier
    private let bus: BusPort?
    private let timers: CacheTimers
    private let clock: CacheClock
    private let state = Mutex(State())
    /// Woken with `signal` by new work, and with `timer` at the end of a pause.
    private let wake = Wakeup()
    private let attemptEnded = Wakeup()

    init(_ namespace: String, tier: GuardedTier, service: CacheService) {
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

    /// Keeps removals that failed.
    ///
    /// The other processes drop the keys from memory now, because the tier may have changed in spite of the error.
    func add(keys: [String], after error: any Error) {
        let keys = keys.filter { $0.utf8.count <= CacheLimits.maximumKey }
        self.change(after: error) { pending in for key in keys { pending.unsent.add(key: key) } }
        for key in keys { self.bus?.publish(.changed(key: key, version: .max), in: self.namespace) }
        self.wake.wake(.signal)
    }

    /// Keeps an invalidation that failed, or that nobody waits for.
    func add(_ scope: InvalidationScope, after error: (any Error)? = nil) {
        guard (try? CacheLimits.check(scope, in: self.namespace)) != nil else { return }
        self.change(after: error) { $0.unsent.add(scope) }
        if error == nil { self.owe() }
        if error != nil { self.bus?.publish(.invalidated(scope, generation: .max), in: self.namespace) }
        self.wake.wake(.signal)
    }

    /// Records that no caller knows of what is pending, so that the end of the service has to wait for it.
    func owe() { self.state.withLock { $0.isOwed = $0.pending.count > 0 } }

    /// Records that keys were removed or replaced by a call that began after ``PendingInvalidations/last`` was read.
    func settle(keys: [String], upTo number: UInt64) { self.change { $0.unsent.settle(keys: keys, upTo: number) } }

    /// Records that entries were invalidated by a call that began after ``PendingInvalidations/last`` was read.
    func settle(_ scope: InvalidationScope, upTo number: UInt64) {
        self.change { $0.unsent.settle(scope, upTo: number) }
    }

    private func change(after error: (any Error)? = nil, _ body: (inout OutstandingInvalidations) -> Void) {
        self.state.withLock { state in
            body(&state.pending)
            state.error = state.pending.count == 0 ? nil : error ?? state.error
            if state.pending.count == 0 { state.isOwed = false }
        }
    }

    // MARK: - In a task of the service

    /// Sends what is pending, until the task is cancelled.
    func run() async {
        var pauses = CacheLimits.pausesOfRecovery
        var generator = SystemRandomNumberGenerator()
        while await !self.wake.wait().contains(.cancelled) {
            while self.pending.count > 0, !Task.isCancelled {
                if self.error == nil { pauses.reset() } else { await self.pause(for: pauses.next(using: &generator)) }
                await self.attempt()
            }
        }
    }

    private func pause(for duration: Duration) async {
        let alarm = self.timers.schedule(at: self.clock.now.after(duration)) { self.wake.wake(.timer) }
        while await self.wake.wait() == .signal {}
        self.timers.cancel(alarm)
    }

    private func attempt() async {
        let areConfirmed = await self.pending.areConfirmed()
        self.change { $0.conclude(areConfirmed: areConfirmed) }
        let pending = self.state.withLock { state in
            state.attempts.begun += 1
            return state.pending.unsent
        }
        defer {
            self.state.withLock { $0.attempts.ended = $0.attempts.begun }
            self.attemptEnded.wake(.signal)
        }
        for scope in pending.scopes.keys {
            guard await self.goesOn(after: { try await self.invalidate(scope, upTo: pending.last) }) else { return }
        }
        for keys in Array(pending.keys.keys).batches {
            guard await self.goesOn(after: { try await self.remove(keys, upTo: pending.last) }) else { return }
        }
    }

    /// Makes one call of an attempt, and returns whether further calls are worth trying.
    private func goesOn(after call: () async throws -> Void) async -> Bool {
        do {
            try await call()
            return true
        } catch {
            guard !Task.isCancelled else { return false }
            self.change(after: error) { _ in }
            return (error as? CacheError)?.isTierOutage != true
        }
    }

    private func invalidate(_ scope: InvalidationScope, upTo number: UInt64) async throws {
        var unconfirmed: [CacheError] = []
        for form in scope.unicodeForms {
            var generation = UInt64.max
            do {
                generation = try await self.tier.probe {
                    try await $0.invalidate(form, in: self.namespace, keepFor: CacheLimits.markLife)
                }
            } catch let error as CacheError where error.unconfirmed?.receipts.isEmpty == false {
                unconfirmed.append(error)
            }
            self.bus?.publish(.invalidated(form, generation: generation), in: self.namespace)
        }
        guard let error = unconfirmed.first else { return self.settle(scope, upTo: number) }
        self.change(after: error) { $0.hold(unconfirmed.compactMap(\.unconfirmed), scope: scope, upTo: number) }
    }

    private func remove(_ keys: [String], upTo number: UInt64) async throws {
        let versions: [UInt64]
        do {
            versions = try await self.tier.probe {
                try await $0.remove(keys, in: self.namespace, keepFor: CacheLimits.tombstoneTTL)
            }
        } catch let error as CacheError where error.isOutageOfOneServer && keys.count > 1 {
            // The keys on other servers must not be removed again and again.
            for key in keys { try? await self.remove([key], upTo: number) }
            throw error
        } catch let error as CacheError {
            guard let change = error.unconfirmed, !change.receipts.isEmpty else { throw error }
            for key in change.keys { self.bus?.publish(.changed(key: key, version: .max), in: self.namespace) }
            return self.change(after: error) { $0.hold([change], scope: nil, upTo: number) }
        }
        for (key, version) in zip(keys, versions) {
            self.bus?.publish(.changed(key: key, version: version), in: self.namespace)
        }
        self.settle(keys: keys, upTo: number)
    }

    /// Waits until nothing is pending, or until a time.
    ///
    /// - Parameters:
    ///   - time: The time.
    ///   - isLastAttempt: Whether to wait only for one more attempt, if callers know of all failures.
    func drained(by time: Int64, isLastAttempt: Bool) async {
        let alarm = self.timers.schedule(at: time) { self.attemptEnded.wake(.timer) }
        defer { self.timers.cancel(alarm) }
        let begun = self.state.withLock { $0.attempts.begun }
        self.wake.wake(.timer)
        while self.state.withLock({
            $0.pending.count > 0 && !(isLastAttempt && !$0.isOwed && $0.attempts.ended > begun)
        }) {
            guard await self.attemptEnded.wait() == .signal else { return }
        }
    }
}
