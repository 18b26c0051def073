// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
internal import Synchronization

/// An event that a client of a lock service observed or caused.
package struct HistoryEvent: Sendable, Hashable {
    /// The type of an event.
    package enum Kind: Sendable, Hashable, Codable {
        /// The client requested a lock.
        case requested(LockMode)
        /// The lock was granted.
        case granted(LockMode, FencingToken, validUntil: ContinuousClock.Instant)
        /// The lock was not granted because of a timeout, a cancellation or an error.
        case notGranted
        /// The client extended its deadline after a renewal.
        case renewed(validUntil: ContinuousClock.Instant)
        /// The lock mode was changed.
        ///
        /// An upgrade also creates a new token.
        case converted(LockMode, FencingToken)
        /// The client was notified that it lost the lock.
        case lost(LossReason)
        /// The client started to release the lock.
        case releasing
        /// The release ended.
        case released(ReleaseReply)
        /// A fenced resource accepted or rejected a write with this token.
        case wrote(FencingToken, accepted: Bool)
        /// The client was paused, as with SIGSTOP.
        case paused
        /// The client was resumed.
        case resumed
        /// The last fault has ended.
        ///
        /// From now on, all requests must be completed within the time limit.
        case healed
    }

    /// The position in the history.
    package let index: Int
    /// The time of the event.
    package let time: ContinuousClock.Instant
    /// The name of the client, which represents a process.
    package let client: String
    /// The number of the attempt to acquire and hold a lock; 0 for events that concern the whole client.
    package let attempt: Int
    /// The resource, or `nil` for events that concern the whole client.
    package let resource: Resource?
    /// The type of the event.
    package let kind: Kind
}

extension HistoryEvent: CustomStringConvertible {
    /// The event in one line.
    package var description: String {
        "#\(self.index) \(self.client) attempt \(self.attempt) \(self.resource?.name ?? "-"): \(self.kind)"
    }
}

/// Records the events of all clients of a test in one order and with one clock.
package final class History: Sendable {
    private struct State {
        var events: [HistoryEvent] = []
        var attempts = 0
    }

    private let clock: any LeaseClock
    private let state = Mutex(State())

    /// Creates an empty history.
    ///
    /// - Parameter clock: The clock of all events.
    package init(clock: any LeaseClock) { self.clock = clock }

    /// The events recorded so far, the oldest first.
    package var events: [HistoryEvent] { self.state.withLock { $0.events } }

    /// Starts an attempt to acquire and hold a lock, and records the request.
    ///
    /// Call it directly before the request.
    ///
    /// - Parameters:
    ///   - client: The name of the client.
    ///   - resource: The resource.
    ///   - mode: The requested lock mode.
    /// - Returns: The attempt, which records the following events.
    package func begin(_ client: String, _ resource: Resource, mode: LockMode = .exclusive) -> Attempt {
        let number = self.state.withLock { state in
            state.attempts += 1
            return state.attempts
        }
        let attempt = Attempt(history: self, client: client, number: number, resource: resource)
        attempt.record(.requested(mode))
        return attempt
    }

    /// Records an event that concerns the whole client.
    ///
    /// - Parameters:
    ///   - client: The name of the client.
    ///   - kind: The type of the event.
    package func record(_ client: String, _ kind: HistoryEvent.Kind) {
        self.append(client: client, attempt: 0, resource: nil, kind)
    }

    fileprivate func append(client: String, attempt: Int, resource: Resource?, _ kind: HistoryEvent.Kind) {
        self.state.withLock { state in
            state.events.append(
                HistoryEvent(
                    index: state.events.count,
                    time: self.clock.now,
                    client: client,
                    attempt: attempt,
                    resource: resource,
                    kind: kind
                )
            )
        }
    }

    /// An attempt to acquire and hold a lock.
    package struct Attempt: Sendable {
        fileprivate let history: History
        fileprivate let client: String
        fileprivate let number: Int
        fileprivate let resource: Resource

        /// Records an event of the attempt.
        package func record(_ kind: HistoryEvent.Kind) {
            self.history.append(client: self.client, attempt: self.number, resource: self.resource, kind)
        }
    }
}
