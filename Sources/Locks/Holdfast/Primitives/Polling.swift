// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Reads from a store repeatedly until a condition holds.
///
/// Used for changes that stores do not signal.
struct Polling: Sendable {
    /// The first pause.
    ///
    /// It is short, because the change is often about to happen.
    static let firstPause: Duration = .milliseconds(10)
    /// The longest pause.
    ///
    /// It limits the load to 4 polls a second for each waiting task, and is the longest delay of a result.
    static let longestPause: Duration = .milliseconds(250)

    private let engine: Engine
    private let deadline: Engine.Instant?

    /// Creates a poll with a wait limit.
    ///
    /// - Parameters:
    ///   - limit: The longest time to wait, or `nil` for no limit.
    ///   - engine: The engine whose clock and outage timeout are used.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` when the limit is negative.
    init(for limit: Duration?, in engine: Engine) throws(LockError) {
        if let limit, limit < .zero { throw LockError(.invalidArgument, "a wait limit cannot be negative") }
        self.engine = engine
        self.deadline = limit.map { engine.now.advanced(by: min($0, Limits.maximumWait)) }
    }

    /// The time that is left until the limit.
    var remaining: Duration? { self.deadline.map { max(.zero, self.engine.now.duration(to: $0)) } }

    /// Calls a function until it returns an answer, with growing pauses.
    ///
    /// If the store does not answer, the function is called again for the service's outage timeout.
    ///
    /// - Parameter look: Returns the answer, or `nil` to be called again.
    /// - Returns: The answer, or `nil` when the limit was reached.
    /// - Throws: The error of the function, or `CancellationError`.
    func wait<Answer>(_ look: () async throws -> Answer?) async throws -> Answer? {
        let pauses = RetrySchedule(base: Self.firstPause, cap: Self.longestPause)
        var pause = pauses.base
        var outageBegan: Engine.Instant?
        while true {
            try Task.checkCancellation()
            let now = self.engine.now
            do {
                if let answer = try await look() { return answer }
                outageBegan = nil
            } catch let error as LockError where error.isPassing {
                let began = outageBegan ?? now
                outageBegan = began
                if began.duration(to: now) >= self.engine.configuration.outageTimeout { throw error }
            }
            let next = self.engine.now.advanced(by: pause)
            if let deadline = self.deadline {
                if self.engine.now >= deadline { return nil }
                try await self.engine.clock.sleep(until: min(next, deadline).clockInstant, tolerance: nil)
            } else {
                try await self.engine.clock.sleep(until: next.clockInstant, tolerance: nil)
            }
            pause = pauses.pause(doubling: pause)
        }
    }
}
