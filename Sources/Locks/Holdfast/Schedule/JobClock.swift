// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// The time of day for the schedules of a service.
///
/// While the clock of a host is near the store's, the earlier of the two counts, so that no run begins before its time. If
/// it is not, one of the two is wrong, and the record decides: the store's clock counts once that of any host has agreed
/// with it.
final class JobClock: Sendable {
    /// The time by both clocks, in seconds since 1970.
    struct Reading: Sendable {
        var host: Double
        /// `nil` if the store has no clock of its own.
        var store: Double?

        var agrees: Bool { self.store.map { abs($0 - self.host) <= Double(JobClock.tolerance) } ?? false }

        /// Returns the time that counts for a job.
        func now(for record: JobRecord) -> Double {
            guard let store = self.store else { return self.host }
            if self.agrees { return min(self.host, store) }
            return record.trustsStoreClock ? store : self.host
        }
    }

    /// By how many seconds two clocks may differ and both count as right.
    static let tolerance: Int64 = 600
    private static let refreshInterval: Duration = .seconds(30)

    private let last = Mutex<(time: Double, at: Engine.Instant)?>(nil)

    /// Reads the clock of the store, unless that was done lately.
    func refresh(in engine: Engine) async throws {
        if let last = self.last.withLock({ $0 }), last.at.duration(to: engine.now) < Self.refreshInterval { return }
        guard let time = try await engine.jobs?.timeOfDay() else { return }
        self.last.withLock { $0 = (time.inSeconds, engine.now) }
    }

    /// Returns the present time of the store.
    func storeTime(in engine: Engine) -> Double? {
        self.last.withLock { $0 }.map { $0.time + $0.at.duration(to: engine.now).inSeconds }
    }
}

extension Engine {
    /// The time of day in seconds since 1970, by the clock of a test if that has one.
    var timeOfDay: Double { ((self.clock as? any TestClock)?.sinceEpoch ?? WallClock.sinceEpoch).inSeconds }

    /// The time by the clocks of this host and the store.
    var jobTime: JobClock.Reading { JobClock.Reading(host: self.timeOfDay, store: self.jobClock.storeTime(in: self)) }
}
