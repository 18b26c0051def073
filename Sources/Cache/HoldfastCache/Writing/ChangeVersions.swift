// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Makes the versions of the changes of one cache, which are microseconds since 1970 by the clock of the lock store.
///
/// A source may ignore each change whose version is not above the stored one. Versions must therefore grow over
/// restarts, and from one process to the next. Under a lock, they come from the rank of its lease. Without one, they
/// come from the last reading of the store's clock and the time since then.
final class ChangeVersions: Sendable {
    private struct State {
        var last: UInt64
        /// The last time of the store, and when it arrived.
        var reading: (time: UInt64, at: Int64)?
        /// When the clock of the store was last asked for, or a rank arrived.
        var checkedAt: Int64?
        /// Whether the ranks of the store are counters, between which no other version fits.
        var hasCounters = false
    }

    /// Numbers from here on are microseconds since 1970; this is the year 2005.
    private static let earliestTime: UInt64 = 1 << 50
    /// For how long a reading of the store's clock is used before the next one.
    private static let readingInterval: Duration = .seconds(30)
    /// The last time of this host that any cache of this process has used as a version.
    private static let lastHostTime = Mutex<UInt64>(0)

    /// Whether the program has chosen the first version, from which versions count up.
    private let isCounting: Bool
    private let locks: LocksWithBreaker?
    private let clock: CacheClock
    private let state: Mutex<State>

    init(first: UInt64, in service: CacheService) {
        self.isCounting = first > 1
        self.locks = service.locks
        self.clock = service.clock
        self.state = Mutex(State(last: first - 1))
    }

    /// Whether a version without a lock lies between the earlier and the later ranks of all processes.
    var fitsBetweenRanks: Bool {
        guard let locks = self.locks, locks.hasLastingTokens else { return true }
        let isOfThisHost = locks.locks.capabilities.scope != .network && !self.isCounting
        return self.state.withLock { !$0.hasCounters && ($0.reading != nil || isOfThisHost) }
    }

    /// Makes all further versions higher than one.
    func raise(above version: UInt64) { self.state.withLock { $0.last = max($0.last, version) } }

    /// Reads the clock of the store, unless that was tried lately; the last reading stays if the store fails.
    func readClock() async {
        guard !self.isCounting, let locks = self.locks, locks.hasClock, locks.outage == nil else { return }
        let now = self.clock.now
        guard self.state.withLock({ now >= $0.checkedAt?.after(Self.readingInterval) ?? .min }) else { return }
        if let time = try? await locks.time() { return self.note(rank: time) }
        if !Task.isCancelled { self.state.withLock { $0.checkedAt = now } }
    }

    /// A time that the clock of the store has passed, even if that of this host runs faster; 0 if none is known.
    var leastTimeOfStore: UInt64 {
        guard let reading = self.state.withLock({ $0.reading }) else { return 0 }
        let elapsed = UInt64(max(0, self.clock.now - reading.at) / 1000)
        return reading.time + elapsed - elapsed / 1000
    }

    /// Notes the rank of a lease that has just arrived.
    func note(rank: UInt64) {
        let now = self.clock.now
        self.state.withLock { state in
            state.hasCounters = rank < Self.earliestTime
            state.reading = state.hasCounters ? nil : (rank, now)
            state.checkedAt = now
        }
    }

    /// Returns the version of the only change under a lease, which is its rank.
    func version(ofRank rank: UInt64) -> UInt64 {
        self.raise(above: rank)
        return rank
    }

    /// Returns a version above all earlier ones of this cache in this process.
    ///
    /// - Parameter rank: A time of the store at which the lock of the change was held; `nil` without one.
    /// - Returns: The version.
    func next(from rank: UInt64? = nil) -> UInt64 {
        let now = self.clock.now
        return self.state.withLock { state in
            let estimate = state.reading.map { $0.time + UInt64(max(0, now - $0.at) / 1000) }
            let timedRank = state.hasCounters ? nil : rank
            state.last = max(state.last + 1, timedRank ?? estimate ?? (self.isCounting ? 0 : Self.nextHostTime()))
            return state.last
        }
    }

    /// The microseconds since 1970, above all earlier results.
    ///
    /// The clock of a test is not used, because it may stand still while a service is restarted.
    private static func nextHostTime() -> UInt64 {
        let time = UInt64(max(0, CacheClock(ContinuousClock()).unixTime.nanoseconds) / 1000)
        return self.lastHostTime.withLock { last in
            last = max(last + 1, time)
            return last
        }
    }
}
