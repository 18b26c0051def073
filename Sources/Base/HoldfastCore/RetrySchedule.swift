// SPDX-License-Identifier: Apache-2.0

/// The pauses between attempts, with decorrelated jitter and an upper limit.
///
/// Each pause is a random duration between the base and three times the previous pause, so that many clients that
/// failed at the same time do not retry at the same time (Marc Brooker, "Exponential Backoff and Jitter", AWS
/// Architecture Blog, 2015).
package struct RetrySchedule: Sendable, Hashable {
    /// The shortest pause.
    package let base: Duration
    /// The longest pause.
    package let cap: Duration
    private var last: Duration

    /// Creates a schedule.
    ///
    /// - Parameters:
    ///   - base: The shortest pause; above zero.
    ///   - cap: The longest pause; not shorter than the base.
    package init(base: Duration, cap: Duration) {
        precondition(base > .zero && cap >= base, "a retry schedule needs 0 < base <= cap")
        self.base = base
        self.cap = cap
        self.last = base
    }

    /// Returns the next pause.
    ///
    /// - Parameter generator: The random number generator.
    /// - Returns: A duration between the base and the cap.
    package mutating func next(using generator: inout some RandomNumberGenerator) -> Duration {
        let low = self.base.nanoseconds
        let high = max(
            low,
            min(self.cap.nanoseconds, self.last.nanoseconds.multipliedReportingOverflow(by: 3).partialValue)
        )
        self.last = .nanoseconds(Int64.random(in: low...high, using: &generator))
        return self.last
    }

    /// Returns twice a pause, or at first the base: without jitter, where the rate of attempts must have a bound.
    package func pause(doubling last: Duration?) -> Duration { last.map { min($0 * 2, self.cap) } ?? self.base }

    /// Starts again with the base.
    ///
    /// Call it after a success.
    package mutating func reset() { self.last = self.base }
}

extension RetrySchedule {
    /// Repeats a call after each transient error, with these pauses.
    ///
    /// - Parameters:
    ///   - attempts: The largest number of calls.
    ///   - immediate: How many of the first retries follow without a pause.
    ///   - isTransient: Whether to try again after an error.
    ///   - sleep: Waits for a pause.
    ///   - call: The call.
    /// - Returns: The result of the first call that succeeds.
    /// - Throws: The error of the last call, or that of `sleep`.
    package func retrying<Result>(
        attempts: Int = .max,
        immediate: Int = 0,
        while isTransient: (any Error) -> Bool = { _ in true },
        sleep: (Duration) async throws -> Void,
        _ call: () async throws -> Result
    ) async throws -> Result {
        var (pauses, left) = (self, attempts)
        var generator = SystemRandomNumberGenerator()
        while true {
            do {
                return try await call()
            } catch {
                left -= 1
                guard left > 0, isTransient(error) else { throw error }
                if attempts - left > immediate { try await sleep(pauses.next(using: &generator)) }
            }
        }
    }
}
