// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

/// A read that callers share while it is in flight, and whose result they share for a while.
///
/// The first caller reads in its own task. If that is cancelled, its result says nothing, and the next caller takes over.
package final class SharedRead<Value: Sendable>: Sendable {
    /// A read that has ended.
    package struct Reading: Sendable {
        /// Its result.
        package let result: Result<Value, any Error>
        /// When it began.
        package let start: ContinuousClock.Instant
        /// How long it took.
        package let duration: Duration

        /// Its value, unless it has failed.
        package var value: Value? { try? self.result.get() }
    }

    /// Returns how long a reading is shared; it also gets the one before.
    package typealias Lifetime = @Sendable (Reading, Reading?) -> Duration

    private struct State {
        var last: Reading?
        var end: ContinuousClock.Instant?
        /// Those who wait for the read in flight; `nil` without one.
        var waiting: [Wakeup]?
    }

    private enum Step {
        case answer(Reading)
        case wait, read
    }

    private let clock: any LeaseClock
    private let lifetime: Lifetime
    private let state = Mutex(State())

    /// Creates a read without a result.
    package init(on clock: any LeaseClock = ContinuousClock(), lifetime: @escaping Lifetime) {
        self.clock = clock
        self.lifetime = lifetime
    }

    /// The last reading, however old it is.
    package var last: Reading? { self.state.withLock { $0.last } }

    /// Whether a result has expired, and no read is in flight.
    package var isExpired: Bool {
        self.state.withLock { $0.waiting == nil && $0.end.map { $0 <= self.clock.now } == true }
    }

    /// Returns the shared result, and reads if that has expired.
    ///
    /// - Parameters:
    ///   - accepts: Whether an expired reading will do while another caller reads.
    ///   - read: The read.
    /// - Returns: The value.
    /// - Throws: The error of the read, or `CancellationError`.
    package func value(meanwhile accepts: (Reading) -> Bool = { _ in false }, read: () async throws -> Value)
        async throws -> Value
    {
        while true {
            let event = Wakeup()
            let step = self.state.withLock { state -> Step in
                let isReading = state.waiting != nil
                if let last = state.last, let end = state.end, self.clock.now < end || isReading && accepts(last) {
                    return .answer(last)
                }
                if isReading { state.waiting?.append(event) } else { state.waiting = [] }
                return isReading ? .wait : .read
            }
            switch step {
            case .answer(let reading): return try reading.result.get()
            case .read: return try await self.run(read)
            case .wait: if await event.wait().contains(.cancelled) { throw CancellationError() }
            }
        }
    }

    private func run(_ read: () async throws -> Value) async throws -> Value {
        let start = self.clock.now
        let result: Result<Value, any Error>
        do { result = .success(try await read()) } catch { result = .failure(error) }
        let now = self.clock.now
        let reading = Task.isCancelled ? nil : Reading(result: result, start: start, duration: now - start)
        let waiting = self.state.withLock { state in
            state.end = now + (reading.map { self.lifetime($0, state.last) } ?? .zero)
            state.last = reading ?? state.last
            return exchange(&state.waiting, with: nil)
        }
        for event in waiting ?? [] { event.wake(.finished) }
        return try result.get()
    }
}
