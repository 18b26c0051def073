// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Whether a change feed works, and how far behind it is.
final class FeedHealth: Sendable {
    /// A step on the way of a change.
    enum Step: Hashable {
        /// Subscribing and reading.
        case source
        /// Invalidating in the tier of a cache.
        case tier(of: ObjectIdentifier)
    }

    private struct State {
        var error: (any Error)?
        var unfinished: [Step: ContinuousClock.Instant] = [:]
    }

    /// The delay from which the feed counts as failing: twice the time in which a dead reader is replaced.
    private static let longestDelay: Duration = .seconds(10)

    private let clock: any LeaseClock
    private let state = Mutex(State())

    init(clock: any LeaseClock) { self.clock = clock }

    /// For how long the oldest step has not succeeded.
    var delay: Duration {
        max(.zero, self.state.withLock { $0.unfinished.values.min() }?.duration(to: self.clock.now) ?? .zero)
    }

    /// Since when a step has not succeeded.
    func start(of step: Step) -> ContinuousClock.Instant? { self.state.withLock { $0.unfinished[step] } }

    /// Why changes are not noticed; `nil` if they are.
    var failure: (any Error)? {
        if let error = self.state.withLock({ $0.error }) { return error }
        guard self.delay > Self.longestDelay else { return nil }
        return CacheError(.tierUnavailable, "the change feed is more than \(Self.longestDelay.brief) behind")
    }

    func report(_ error: (any Error)?) { self.state.withLock { $0.error = error } }

    /// Records the beginning of a step, unless it repeats one that has not succeeded.
    ///
    /// A pause with which the step begins is no delay.
    func begin(_ step: Step, after pause: Duration = .zero) {
        self.state.withLock { $0.unfinished[step] = $0.unfinished[step] ?? self.clock.now + pause }
    }

    func finish(_ step: Step) { self.state.withLock { $0.unfinished[step] = nil } }
}
