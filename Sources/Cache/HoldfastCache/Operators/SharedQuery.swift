// SPDX-License-Identifier: Apache-2.0

import Holdfast
import Synchronization

/// Lets callers share a query that is in flight, and its result for a while.
///
/// The first caller runs the query in its own task. If that is cancelled, the next one takes over.
final class SharedQuery<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    private enum State {
        case running(waiting: [Wakeup])
        case ended(Result<Value, any Error>, until: Int64)
    }

    /// How long an error is shared.
    private static var errorTTL: Duration { .seconds(1) }

    private let ttl: Duration
    private let clock: CacheClock
    private let states = Mutex<[Key: State]>([:])

    init(for ttl: Duration, clock: CacheClock) { (self.ttl, self.clock) = (ttl, clock) }

    /// Returns the result of the query for a key, and runs it unless another caller does or just did.
    func value(for key: Key, query: () async throws -> Value) async throws -> Value {
        while true {
            let (event, now) = (Wakeup(), self.clock.now)
            let state = self.states.withLock { states in
                states = states.filter { if case .ended(_, let until) = $0.value { now < until } else { true } }
                let state = states[key]
                if state == nil { states[key] = .running(waiting: []) }
                if case .running(let waiting)? = state { states[key] = .running(waiting: waiting + [event]) }
                return state
            }
            switch state {
            case nil: return try await self.run(query, for: key)
            case .ended(let result, _)?: return try result.get()
            case .running?: if await event.wait().contains(.cancelled) { throw CancellationError() }
            }
        }
    }

    private func run(_ query: () async throws -> Value, for key: Key) async throws -> Value {
        let result: Result<Value, any Error>
        var ttl = self.ttl
        do { result = .success(try await query()) } catch { (result, ttl) = (.failure(error), Self.errorTTL) }
        let ended: State? = Task.isCancelled ? nil : .ended(result, until: self.clock.now.after(ttl))
        let before = self.states.withLock { states in
            defer { states[key] = ended }
            return states[key]
        }
        if case .running(let waiting)? = before { for event in waiting { event.wake(.finished) } }
        return try result.get()
    }
}
