// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Counts how the calls of one kind, or for one lock, have ended.
///
/// A pure value. Times are nanoseconds.
struct OutcomeCounter: Sendable {
    private struct Counts: Sendable {
        var succeeded = 0
        var failed = 0
    }

    /// What has happened since the last success.
    private struct Streak: Sendable {
        let start: Int64
        var failed = 0
        var waitedInVain: Int64 = 0
    }

    private struct Failure: Sendable {
        let error: String
        var isTransient = false
        let time: Int64
    }

    private static let window = RecentCalls.window.nanoseconds
    /// After this time without a failure, a streak is forgotten.
    private static let retention: Int64 = 600_000_000_000

    /// The counts of the present window and of the one before it.
    private var present = Counts()
    private var previous = Counts()
    private var endOfWindow: Int64 = 0
    private var streak: Streak?
    /// The errors since the counter was last calm, and when the first of them came.
    private var repeated = 0
    private var firstFailure: Int64 = 0
    private var error: String?
    private var isTransient = false
    /// When the last callers have left whose calls were open at one moment, as those are that a shutdown cancels.
    private var lastDepartures: ArraySlice<Int64> = []
    /// The last failure that is not among those.
    private var lastOtherFailure: Failure?
    /// When a call last failed or was left.
    private(set) var lastFailure: Int64 = 0

    private var failed: Int { self.present.failed + self.previous.failed }
    private var isCalm: Bool { self.streak == nil && self.failed == 0 }

    mutating func succeed(at now: Int64) {
        self.advance(to: now)
        self.present.succeeded += 1
        self.streak = nil
    }

    mutating func fail(with error: String, isTransient: Bool = false, at now: Int64) {
        self.extendStreak(at: now)
        self.countFailure(error, isTransient: isTransient)
        self.repeated += 1
        self.lastOtherFailure = Failure(error: error, isTransient: isTransient, time: now)
    }

    /// Notes that a caller has left a call, and returns whether that counts as a failure.
    ///
    /// It does if the call was late, or if callers have waited in vain for a window. Waits at the same time count once.
    mutating func leave(callBegunAt start: Int64, isLate: Bool, at now: Int64) -> Bool {
        let waited = now - (self.streak == nil ? start : max(start, self.lastFailure))
        self.extendStreak(at: now)
        self.streak?.waitedInVain += max(0, waited)
        guard isLate || self.streak?.waitedInVain ?? 0 >= Self.window else { return false }
        self.countFailure(CallOutcome.errorOfDeparture, isTransient: false)
        while let time = self.lastDepartures.first, time < start {
            self.lastDepartures.removeFirst()
            guard time > self.lastOtherFailure?.time ?? .min else { continue }
            self.lastOtherFailure = Failure(error: CallOutcome.errorOfDeparture, time: time)
        }
        self.lastDepartures.append(now)
        return true
    }

    /// Takes back the failures of the last callers who have left together.
    mutating func forgetLastDepartures() {
        for time in exchange(&self.lastDepartures, with: []) {
            if time >= self.endOfWindow - Self.window {
                self.present.failed -= 1
            } else if time >= self.endOfWindow - 2 * Self.window {
                self.previous.failed -= 1
            }
            if time >= self.streak?.start ?? .max { self.streak?.failed -= 1 }
        }
        if self.streak?.failed ?? 0 <= 0 { self.streak = nil }
        guard let last = self.lastOtherFailure else { return }
        self.error = last.error
        self.isTransient = last.isTransient
        self.lastFailure = last.time
    }

    /// Returns the facts; none if the last call has succeeded, and no call has failed lately.
    func recent(at now: Int64) -> RecentCalls {
        var counter = self
        counter.advance(to: now)
        var calls = RecentCalls()
        guard !counter.isCalm else { return calls }
        calls.succeeded = UInt32(clamping: counter.present.succeeded + counter.previous.succeeded)
        calls.failed = UInt32(clamping: counter.failed)
        calls.repeated = UInt32(clamping: self.repeated)
        calls.error = self.error ?? CallOutcome.errorOfDeparture
        var failures = RecentCalls.Failures()
        failures.age = UInt32(secondsIn: now - self.lastFailure)
        failures.duration = UInt32(secondsIn: self.lastFailure - self.firstFailure)
        failures.sinceSuccess = UInt32(clamping: self.streak?.failed ?? 0)
        failures.isTransient = self.isTransient
        calls.failures = failures
        return calls
    }

    private mutating func extendStreak(at now: Int64) {
        self.advance(to: now)
        if self.isCalm {
            self.repeated = 0
            self.firstFailure = now
            self.error = nil
        }
        self.streak = self.streak ?? Streak(start: now)
        self.lastFailure = now
        self.isTransient = false
    }

    private mutating func countFailure(_ error: String, isTransient: Bool) {
        self.present.failed += 1
        self.streak?.failed += 1
        self.error = error
        self.isTransient = isTransient
    }

    private mutating func advance(to now: Int64) {
        guard now >= self.endOfWindow else { return }
        self.previous = now < self.endOfWindow + Self.window ? self.present : Counts()
        self.present = Counts()
        self.endOfWindow = (now / Self.window + 1) * Self.window
        if now - self.lastFailure > Self.retention { self.streak = nil }
    }
}

extension UInt32 {
    /// Creates the whole seconds of some nanoseconds.
    init(secondsIn nanoseconds: Int64) { self.init(clamping: nanoseconds / 1_000_000_000) }
}
