// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCore
import HoldfastSupport
import HoldfastSystem
import HoldfastViews
import Synchronization

/// A part that is read once for all viewers, and for a fifth of the time at most.
final class ObservationFeed<Value: Sendable>: Sendable {
    private struct State {
        var result: Result<Value, any Error>?
        var readAt: Int64 = 0
        var duration: Int64 = 0
        var nextRead: Int64 = 0
        var isReading = false
    }

    private let interval: Duration
    private let read: @Sendable () async throws -> Value
    private let state = Mutex(State())

    init(every interval: Duration, read: @escaping @Sendable () async throws -> Value) {
        (self.interval, self.read) = (interval, read)
    }

    /// The time since the last read began.
    var age: Duration { .nanoseconds(BootTime.now - self.state.withLock { $0.readAt }) }

    /// The last read, with its age.
    var last: Observed<Value> {
        switch self.state.withLock({ $0.result }) {
        case nil: .pending
        case .failure(let error): Observed(error)
        case .success(let value): .seen(value, Coverage(.complete, age: self.age))
        }
    }

    /// The part, at most one interval old unless it is slow to read.
    func latest() async throws -> Value {
        let start = BootTime.now
        let known = self.state.withLock { state -> Result<Value, any Error>? in
            if let result = state.result, state.isReading || start < state.nextRead { return result }
            state.isReading = true
            return nil
        }
        if let known { return try known.get() }
        let result: Result<Value, any Error>
        do { result = .success(try await self.read()) } catch { result = .failure(error) }
        self.state.withLock { state in
            state.isReading = false
            // A viewer that has left says nothing about the part, and one slow read may have waited for an outage.
            guard !Task.isCancelled else { return }
            let duration = (try? result.get()) == nil ? 0 : BootTime.now - start
            let pause = max(self.interval.nanoseconds, 4 * min(duration, state.duration))
            state = State(result: result, readAt: start, duration: duration, nextRead: BootTime.now + pause)
        }
        return try result.get()
    }
}
#endif
