// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// An invalidation that is scheduled for later, and can be cancelled.
///
/// It ends with its process, so only a local cache takes it, whose entries end then too.
/// Releasing this value does not cancel the invalidation.
///
/// If several are scheduled for the same key, tag or prefix, the first one that is due completes them all.
public final class ScheduledInvalidation: Sendable {
    private let pending: @Sendable () -> Bool
    private let withdraw: @Sendable () -> Bool

    init(isPending: @escaping @Sendable () -> Bool, cancel: @escaping @Sendable () -> Bool) {
        self.pending = isPending
        self.withdraw = cancel
    }

    /// Whether the invalidation is still to come.
    ///
    /// It is not once it was cancelled, has begun, or was done with an earlier one.
    public var isPending: Bool { self.pending() }

    /// Cancels this invalidation.
    ///
    /// Others of the same scope remain.
    ///
    /// - Returns: Whether it was pending.
    @discardableResult
    public func cancel() -> Bool { self.withdraw() }
}

/// Scheduled invalidations by scope.
///
/// When one is due, all others of its scope are done with it.
struct InvalidationAgenda<Scope: Hashable & Sendable>: Sendable {
    private var scopes: [UInt64: Scope] = [:]
    private var plans: [Scope: Set<UInt64>] = [:]
    private var last: UInt64 = 0

    /// Creates an empty schedule.
    init() {}

    /// Adds an invalidation.
    ///
    /// - Returns: Its number; `nil` when there are too many.
    mutating func add(_ scope: Scope) -> UInt64? {
        guard self.scopes.count < CacheLimits.maximumScheduled else { return nil }
        self.last += 1
        self.scopes[self.last] = scope
        if scope == scope { self.plans[scope, default: []].insert(self.last) }
        return self.last
    }

    /// Whether an invalidation is scheduled.
    func contains(_ plan: UInt64) -> Bool { self.scopes[plan] != nil }

    /// Removes an invalidation.
    ///
    /// - Returns: Whether it was scheduled.
    mutating func cancel(_ plan: UInt64) -> Bool {
        guard let scope = self.scopes.removeValue(forKey: plan) else { return false }
        self.plans[scope]?.remove(plan)
        if self.plans[scope]?.isEmpty == true { self.plans[scope] = nil }
        return true
    }

    /// Removes an invalidation that is due, and all others of its scope.
    ///
    /// - Returns: The numbers; `nil` when it is not scheduled any more.
    mutating func take(_ plan: UInt64) -> Set<UInt64>? {
        guard let scope = self.scopes.removeValue(forKey: plan) else { return nil }
        // A key that is not equal to itself is not found again.
        let all = self.plans.removeValue(forKey: scope) ?? [plan]
        for one in all { self.scopes[one] = nil }
        return all
    }
}

/// The scheduled invalidations of one cache.
final class InvalidationPlans<Key: Hashable & Sendable>: Sendable {
    /// The entries that an invalidation concerns.
    enum Scope: Hashable, Sendable {
        case key(Key)
        case tag(String)
        case prefix(String)
        case all
    }

    private struct State {
        var agenda = InvalidationAgenda<Scope>()
        var alarms: [UInt64: CacheTimers.ID] = [:]
    }

    private let state = Mutex(State())

    /// Schedules an invalidation.
    ///
    /// - Parameters:
    ///   - scope: The entries.
    ///   - delay: The time until then.
    ///   - service: Provides timers and tasks.
    ///   - action: Invalidates the entries.
    /// - Returns: The scheduled invalidation.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``.
    func plan(
        _ scope: Scope,
        after delay: Duration,
        in service: CacheService,
        action: @escaping @Sendable () async -> Void
    ) throws(CacheError) -> ScheduledInvalidation {
        guard delay >= .zero else {
            throw CacheError(.invalidArgument, "the delay of an invalidation must be zero or more")
        }
        guard let plan = self.state.withLock({ $0.agenda.add(scope) }) else {
            throw CacheError(
                .invalidArgument,
                "at most \(CacheLimits.maximumScheduled) invalidations of a cache can be scheduled at once"
            )
        }
        let alarm = service.timers.schedule(at: service.clock.now.after(delay)) { [weak self, weak service] in
            guard let self, let service, let others = self.take(plan) else { return }
            for other in others { service.timers.cancel(other) }
            service.tasks.add(action)
        }
        let isDone = self.state.withLock { state in
            guard state.agenda.contains(plan) else { return true }
            state.alarms[plan] = alarm
            return false
        }
        if isDone { service.timers.cancel(alarm) }
        return ScheduledInvalidation { [weak self] in
            self?.state.withLock { $0.agenda.contains(plan) } ?? false
        } cancel: { [weak self, weak service] in
            guard let self, let service, self.state.withLock({ $0.agenda.cancel(plan) }) else { return false }
            if let alarm = self.state.withLock({ $0.alarms.removeValue(forKey: plan) }) {
                service.timers.cancel(alarm)
            }
            return true
        }
    }

    /// Removes an invalidation that is due with all others of its scope, and returns the timers of the others.
    private func take(_ plan: UInt64) -> [CacheTimers.ID]? {
        self.state.withLock { state in
            guard let all = state.agenda.take(plan) else { return nil }
            return all.compactMap { state.alarms.removeValue(forKey: $0) }
        }
    }
}

// Scheduled invalidations of a cache of this process.
extension Cache {
    /// Removes a key from the cache after a delay.
    ///
    /// The earliest of several scheduled removals of a key replaces the others.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - delay: The delay, zero or more, on the cache's clock.
    /// - Returns: The scheduled invalidation.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` when the cache is not local, the delay is
    ///   below zero, or `CacheLimits.maximumScheduled` invalidations are scheduled. Nothing has changed then.
    @discardableResult
    public func remove(_ key: Key, after delay: Duration) throws(CacheError) -> ScheduledInvalidation {
        try self.plan(.key(key), after: delay) { $0.remove(key) }
    }

    /// Invalidates a tag after a delay.
    ///
    /// - Parameters:
    ///   - tag: The tag.
    ///   - delay: The delay; see ``remove(_:after:)``.
    /// - Returns: The scheduled invalidation.
    /// - Throws: As ``remove(_:after:)``.
    @discardableResult
    public func invalidate(tag: String, after delay: Duration) throws(CacheError) -> ScheduledInvalidation {
        try self.plan(.tag(tag), after: delay) { $0.invalidate(tag: tag) }
    }

    /// Removes all entries after a delay.
    ///
    /// - Parameter delay: The delay; see ``remove(_:after:)``.
    /// - Returns: The scheduled invalidation.
    /// - Throws: As ``remove(_:after:)``.
    @discardableResult
    public func invalidateAll(after delay: Duration) throws(CacheError) -> ScheduledInvalidation {
        try self.plan(.all, after: delay) { $0.invalidateAll() }
    }

    private func plan(
        _ scope: InvalidationPlans<Key>.Scope,
        after delay: Duration,
        action: @escaping @Sendable (Cache) -> Void
    ) throws(CacheError) -> ScheduledInvalidation {
        guard !self.core.isShared, !self.core.isBroadcast else {
            throw CacheError(
                .invalidArgument,
                "a delayed invalidation of \(self.name) would end with this process, and its entries would not; "
                    + "give them a timeToLive, or invalidate them in a scheduled job"
            )
        }
        return try self.plans.plan(scope, after: delay, in: self.core.service) { action(self) }
    }
}

extension Cache where Key: CacheKey {
    /// Removes all entries whose key starts with a prefix, after a delay.
    ///
    /// - Parameters:
    ///   - prefix: The prefix, compared by bytes.
    ///   - delay: The delay; see ``remove(_:after:)``.
    /// - Returns: The scheduled invalidation.
    /// - Throws: As ``remove(_:after:)``.
    @discardableResult
    public func invalidate(prefix: String, after delay: Duration) throws(CacheError) -> ScheduledInvalidation {
        try self.plan(.prefix(prefix), after: delay) { $0.invalidate(prefix: prefix) }
    }
}

// The same calls for a local cache with a loader.
extension AsyncCache {
    /// Removes a key from a local cache after a delay; a shared cache refuses that.
    ///
    /// The earliest of several scheduled removals of a key replaces the others.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - delay: The delay, zero or more, on the cache's clock.
    /// - Returns: The scheduled invalidation.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` when the cache is not local, the delay is
    ///   below zero, or `CacheLimits.maximumScheduled` invalidations are scheduled. Nothing has changed then.
    @discardableResult
    public func remove(_ key: Key, after delay: Duration) throws(CacheError) -> ScheduledInvalidation {
        try self.memory.remove(key, after: delay)
    }

    /// Invalidates a tag in the cache after a delay.
    ///
    /// - Parameters:
    ///   - tag: The tag.
    ///   - delay: The delay; see ``remove(_:after:)``.
    /// - Returns: The scheduled invalidation.
    /// - Throws: As ``remove(_:after:)``.
    @discardableResult
    public func invalidate(tag: String, after delay: Duration) throws(CacheError) -> ScheduledInvalidation {
        try self.memory.invalidate(tag: tag, after: delay)
    }

    /// Removes all entries of the cache whose key starts with a prefix, after a delay.
    ///
    /// - Parameters:
    ///   - prefix: The prefix, compared by bytes.
    ///   - delay: The delay; see ``remove(_:after:)``.
    /// - Returns: The scheduled invalidation.
    /// - Throws: As ``remove(_:after:)``.
    @discardableResult
    public func invalidate(prefix: String, after delay: Duration) throws(CacheError) -> ScheduledInvalidation
    where Key: CacheKey {
        try self.memory.invalidate(prefix: prefix, after: delay)
    }

    /// Removes all entries of the cache after a delay.
    ///
    /// - Parameter delay: The delay; see ``remove(_:after:)``.
    /// - Returns: The scheduled invalidation.
    /// - Throws: As ``remove(_:after:)``.
    @discardableResult
    public func invalidateAll(after delay: Duration) throws(CacheError) -> ScheduledInvalidation {
        try self.memory.invalidateAll(after: delay)
    }
}
