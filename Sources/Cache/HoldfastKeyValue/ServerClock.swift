// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastTiers
import Synchronization

/// The time on the clock of a server, as far as a client can know it, in microseconds since 1970.
struct ServerTime: Sendable {
    let earliest: UInt64
    let latest: UInt64
    /// Times to live up to this one cannot be measured.
    let resolution: Duration

    /// Returns a time by which a TTL that begins now has certainly passed; 0 for one that is too short to measure.
    func end(after timeToLive: Duration) -> UInt64 {
        timeToLive <= self.resolution ? 0 : self.latest + min(timeToLive, CacheLimits.markLife).microseconds
    }
}

/// Follows the clock of a server with the monotonic clock of this process, so that no client's wall clock decides
/// anything.
package final class ServerClock: Sendable {
    private struct Reading: Sendable {
        let time: Duration
        let sentAt: ContinuousClock.Instant
        let receivedAt: ContinuousClock.Instant
        var nextAt: ContinuousClock.Instant
    }

    /// How often the server is asked.
    private static let interval: Duration = .seconds(60)
    /// A reading that took longer is imprecise, and is repeated after ``shortInterval``.
    private static let slowReading: Duration = .milliseconds(100)
    private static let shortInterval: Duration = .seconds(1)

    /// The clock for the pauses between attempts.
    let pauses: any LeaseClock
    private let clock: any LeaseClock
    private let reading = Mutex<Reading?>(nil)

    /// Creates a clock that asks the server at its first use.
    ///
    /// - Parameters:
    ///   - clock: The clock of this process; replace it in tests.
    ///   - pauses: The clock for the pauses between attempts; replace it only by one that advances by itself.
    package init(following clock: any LeaseClock = ContinuousClock(), pauses: any LeaseClock = ContinuousClock()) {
        self.clock = clock
        self.pauses = pauses
    }

    /// Returns the time of a server.
    func now(on store: any KeyValueStore) async throws -> ServerTime {
        let reading = if let recent = self.recentReading() { recent } else { try await self.read(store) }
        let now = self.clock.now
        return ServerTime(
            earliest: (reading.time + reading.receivedAt.duration(to: now)).microseconds,
            latest: (reading.time + reading.sentAt.duration(to: now) + store.timeResolution).microseconds,
            resolution: store.timeResolution
        )
    }

    /// Returns the last reading; `nil` to the one caller that has to renew it.
    private func recentReading() -> Reading? {
        let now = self.clock.now
        return self.reading.withLock { reading in
            if let reading, now < reading.nextAt { return reading }
            reading?.nextAt = now.advanced(by: Self.shortInterval)
            return nil
        }
    }

    private func read(_ store: any KeyValueStore) async throws -> Reading {
        let sentAt = self.clock.now
        let time = try await store.time()
        let now = self.clock.now
        let pause = sentAt.duration(to: now) > Self.slowReading ? Self.shortInterval : Self.interval
        let reading = Reading(time: time, sentAt: sentAt, receivedAt: now, nextAt: now.advanced(by: pause))
        self.reading.withLock { $0 = reading }
        return reading
    }
}

extension Duration {
    /// Whole microseconds, 0 or more.
    var microseconds: UInt64 { UInt64(max(0, self.nanoseconds / 1000)) }
}
