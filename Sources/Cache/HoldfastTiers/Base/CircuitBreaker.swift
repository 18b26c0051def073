// SPDX-License-Identifier: Apache-2.0

/// A circuit breaker: stops calls of a service that is down, so that not every call waits for a timeout.
///
/// While closed, it allows all calls and counts consecutive failures. After ``threshold`` failures, or after one slow
/// failure without a success meanwhile, it opens and rejects calls for a pause. Then one call tries whether the service
/// works again. The breaker closes after a success, and opens for twice the pause after a failure. Source: Nygard,
/// "Release It!", 2007.
package struct CircuitBreaker: Sendable, Hashable {
    /// The state of the breaker.
    package enum Phase: Sendable, Hashable {
        /// All calls are allowed.
        case closed
        /// All calls are rejected until a time.
        case open(until: Int64)
        /// One call is trying the service.
        ///
        /// The time is that of its last progress.
        case halfOpen(since: Int64)
    }

    /// The answer to a call.
    package enum Admission: Sendable {
        /// Make the call.
        case passes
        /// Make the call, to find out whether the service works again.
        case tries
        /// Do not make the call.
        case refused
    }

    /// The number of consecutive failures that opens the breaker.
    package static let threshold = 3
    /// The duration of a slow failure, in nanoseconds.
    package static let silence: Int64 = 50_000_000
    /// The first and the longest pause, in nanoseconds.
    package static let firstPause: Int64 = 1_000_000_000
    package static let longestPause: Int64 = 30_000_000_000
    /// The time without progress, in nanoseconds, after which another call may try.
    package static let longestTrial: Int64 = 10_000_000_000

    /// The state.
    package private(set) var phase = Phase.closed
    private var failures = 0
    private var pause = Self.firstPause
    private let longestPause: Int64
    /// The time of the last success.
    private var lastSuccess = Int64.min
    /// Whether the next call has to find out if the service works.
    private var mustProbe = false

    /// Creates a closed breaker.
    ///
    /// - Parameter longestPause: The longest pause, in nanoseconds.
    package init(longestPause: Int64 = Self.longestPause) { self.longestPause = longestPause }

    /// Whether a call would be rejected.
    package func refuses(at now: Int64) -> Bool {
        var copy = self
        return !copy.admits(at: now)
    }

    /// Decides about a call.
    ///
    /// The caller must report its result, unless it is rejected.
    package mutating func admission(at now: Int64) -> Admission {
        switch self.phase {
        case .closed where !self.mustProbe: return .passes
        case .open(let until) where now < until: return .refused
        case .halfOpen(let since) where now - since < Self.longestTrial: return .refused
        case .closed, .open, .halfOpen:
            self.mustProbe = false
            self.phase = .halfOpen(since: now)
            return .tries
        }
    }

    /// Whether a call is allowed.
    ///
    /// The caller must report its result, if so.
    package mutating func admits(at now: Int64) -> Bool { self.admission(at: now) != .refused }

    /// Records progress of the call that is trying the service.
    package mutating func progressed(at now: Int64) {
        if case .halfOpen = self.phase { self.phase = .halfOpen(since: now) }
    }

    /// Records a success.
    ///
    /// - Parameter now: The current time; needed where failures are reported with a duration.
    package mutating func succeeded(at now: Int64 = .min) {
        self = CircuitBreaker(longestPause: self.longestPause)
        self.lastSuccess = now
    }

    /// Makes the next call find out whether the service works, unless one has succeeded since a time.
    ///
    /// Used when another service is down that often fails together with this one.
    package mutating func probeNext(since start: Int64) {
        if self.phase == .closed, self.lastSuccess <= start { self.mustProbe = true }
    }

    /// Records the error of a call: an outage, the caller's cancellation, or else a response of the service.
    ///
    /// - Returns: Whether the error opened the breaker.
    @discardableResult
    package mutating func record(_ error: any Error, isOutage: Bool, at now: Int64, since start: Int64) -> Bool {
        if isOutage { return self.failed(at: now, after: now - start) }
        if error is CancellationError { self.withdrew(at: now) } else { self.succeeded(at: now) }
        return false
    }

    /// Records that a call was cancelled.
    ///
    /// If it was trying the service, the next call may.
    package mutating func withdrew(at now: Int64) {
        if case .halfOpen = self.phase { self.phase = .open(until: now) }
    }

    /// Records that a call failed because the service is down.
    ///
    /// - Parameters:
    ///   - now: The current time.
    ///   - duration: The duration of the call, in nanoseconds.
    /// - Returns: Whether the failure opened the breaker.
    package mutating func failed(at now: Int64, after duration: Int64 = 0) -> Bool {
        switch self.phase {
        case .closed:
            self.failures += 1
            // A success during the call shows that the service works.
            let isSilent = duration >= Self.silence && self.lastSuccess <= now - duration
            guard isSilent || self.failures >= Self.threshold else { return false }
        case .halfOpen: self.pause = min(self.pause * 2, self.longestPause)
        // The call began before the breaker opened.
        case .open: return false
        }
        self.phase = .open(until: now + self.pause)
        return true
    }
}

/// The state of a circuit breaker.
public enum CircuitState: String, Sendable, Hashable, CaseIterable {
    /// All calls are allowed.
    case closed
    /// All calls are rejected for a while, after several failures.
    case open
    /// One call is trying whether the service works again.
    case halfOpen
}

extension CircuitBreaker {
    /// The state for reports.
    package var state: CircuitState {
        switch self.phase {
        case .closed: .closed
        case .open: .open
        case .halfOpen: .halfOpen
        }
    }
}
