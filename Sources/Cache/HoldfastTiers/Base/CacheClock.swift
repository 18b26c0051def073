// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastSystem

/// The clock of a cache: nanoseconds since it was created.
///
/// It includes the time that the machine sleeps.
///
/// Small, because it is copied and read for each value that is stored.
package struct CacheClock: Sendable {
    private final class Injected: Sendable {
        let clock: any LeaseClock
        let origin: ContinuousClock.Instant

        init(_ clock: any LeaseClock) { (self.clock, self.origin) = (clock, clock.now) }
    }

    /// The clock that a test provides.
    private let injected: Injected?
    private let bootOrigin: Int64

    /// Creates a clock that starts at zero.
    ///
    /// - Parameter clock: The clock to read.
    package init(_ clock: any LeaseClock) {
        self.injected = clock is ContinuousClock ? nil : Injected(clock)
        self.bootOrigin = BootTime.now
    }

    /// The clock to sleep on.
    package var sleeper: any LeaseClock { self.injected?.clock ?? ContinuousClock() }

    /// The current time, 0 or more.
    package var now: Int64 {
        // Reads the clock of `ContinuousClock` without its division.
        guard let injected = self.injected else { return BootTime.now - self.bootOrigin }
        return injected.origin.duration(to: injected.clock.now).nanoseconds
    }

    /// The time since 1970, which processes need to agree on a time of day; with the clock of a test, since its start.
    ///
    /// No lifetime and no timeout depends on it.
    package var unixTime: Duration {
        self.injected == nil ? WallClock.sinceEpoch : .nanoseconds(self.now)
    }

    /// Waits for a duration.
    package func sleep(for duration: Duration) async throws { try await self.sleeper.sleep(for: duration) }

    /// Runs a tier or a bus, and runs it again after each error, until it returns or the task is cancelled.
    package func keepRunning(_ run: () async throws -> Void, onError: (any Error) -> Void) async {
        try? await RetrySchedule(base: .milliseconds(250), cap: .seconds(5)).retrying(sleep: self.sleep) {
            do { try await run() } catch  where !Task.isCancelled {
                onError(error)
                throw error
            }
        }
    }

    /// Converts a time to an instant of the clock to sleep on.
    package func instant(of time: Int64) -> ContinuousClock.Instant {
        if let injected = self.injected { return injected.origin.advanced(by: .nanoseconds(time)) }
        return ContinuousClock.now.advanced(by: .nanoseconds(time - self.now))
    }
}

extension Int64 {
    /// Adds a duration; the result is at most `Int64.max`.
    package func after(_ duration: Duration) -> Int64 { self.after(nanoseconds: duration.nanoseconds) }

    /// Adds nanoseconds; the result is at most `Int64.max`.
    package func after(nanoseconds: Int64) -> Int64 {
        let (sum, overflow) = self.addingReportingOverflow(nanoseconds)
        return overflow ? .max : sum
    }
}
