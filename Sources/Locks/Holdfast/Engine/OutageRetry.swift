// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The pauses of a request between calls to a store that does not answer.
struct OutageRetry {
    private let engine: Engine
    private let end: Engine.Instant
    private var schedule = RetrySchedule(base: .milliseconds(20), cap: .milliseconds(500))

    /// Creates the pauses of an outage.
    ///
    /// - Parameters:
    ///   - start: When the first call without an answer was sent.
    ///   - deadline: The end of the caller's wait limit.
    ///   - engine: The engine, which has the outage timeout.
    init(since start: Engine.Instant, until deadline: Engine.Instant?, in engine: Engine) {
        let limit = start.advanced(by: engine.configuration.outageTimeout)
        self.engine = engine
        self.end = min(deadline ?? limit, limit)
    }

    /// Returns the next pause, or `nil` if the request has to give up.
    mutating func nextPause() -> Duration? {
        let pause = self.engine.identifiers.pause(&self.schedule)
        return self.engine.now.advanced(by: pause) < self.end ? pause : nil
    }
}
