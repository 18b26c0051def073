// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastPostgresClient
import Synchronization

/// What one store object learns from the database beside its replies: signals, its server, and the highest fencing token.
final class Mailbox: Sendable {
    private struct State {
        var highestToken: UInt64 = 0
        /// The requests that wait, and when to assume that they have left without a word.
        var waiting: [RequestID: ContinuousClock.Instant] = [:]
        /// The grants that were not released, and when their leases end.
        var held: [RequestID: ContinuousClock.Instant] = [:]
        /// One for each call of `run()`.
        var listeners: [PostgresListener] = []
        var hasMore = false
        var hasFailed = false
        var isDisconnected = false
    }

    /// Longer than the engine's pauses between two checks of a request.
    private static let waitMemory: Duration = .seconds(60)

    /// The name of this client in the tables, and its channel.
    let name = "holdfast_" + Hex.text(of: UInt64.random(in: 0 ... .max))
    let handlers = SignalHandlers()
    private let state = Mutex(State())
    private let server = Mutex(KnownServer())

    /// The token that new ones must exceed, for a standby that takes over with a clock that is behind.
    var highestToken: UInt64 { self.state.withLock { $0.highestToken } }

    /// Whether the last reply said that signals or rows to sweep are left.
    var hasMore: Bool { self.state.withLock { $0.hasMore } }

    /// Whether a holder depends on this store to find another server.
    var hasHolders: Bool {
        self.state.withLock { state in
            let now = ContinuousClock.now
            if !state.held.values.contains(where: { $0 > now }) { state.held = [:] }
            return !state.held.isEmpty
        }
    }

    var hasWaiting: Bool {
        self.state.withLock { state in
            let now = ContinuousClock.now
            if !state.waiting.values.contains(where: { $0 > now }) { state.waiting = [:] }
            return !state.waiting.isEmpty
        }
    }

    func attach(_ listener: PostgresListener) { self.state.withLock { $0.listeners.append(listener) } }

    func detach(_ listener: PostgresListener) { self.state.withLock { $0.listeners.removeAll { $0 === listener } } }

    /// Records a grant.
    func note(token: FencingToken, for id: RequestID) {
        self.state.withLock { ($0.highestToken, $0.waiting[id]) = (max($0.highestToken, token.rawValue), nil) }
    }

    /// Records a lease that has begun or was renewed.
    func note(lease: Duration, of id: RequestID) {
        self.state.withLock { state in
            if state.held.count >= Limits.rememberedRequests { state.held = [:] }
            state.held[id] = .now + lease
        }
    }

    /// Records which server has sent a reply that no caller has seen yet.
    func note(server start: String?) {
        // Under the lock, no other reply of that server can overtake the signal.
        self.server.withLock { known in
            if known.isReplaced(by: start) { self.handlers.emit(.serverReplaced(server: 0)) }
        }
    }

    /// Records that a request waits, for which signals are urgent.
    func note(_ waiting: AcquireReply.Waiting, for id: RequestID) {
        let seen = waiting.blockers.compactMap(\.fencingToken).max() ?? .zero
        let listeners = self.state.withLock { state in
            if state.waiting.count >= Limits.rememberedRequests { state.waiting = [:] }
            defer { state.waiting[id] = .now + Self.waitMemory }
            state.highestToken = max(state.highestToken, seen.rawValue)
            return state.waiting.isEmpty ? state.listeners : []
        }
        for listener in listeners where !listener.isListening { listener.wake() }
    }

    func forget(_ id: RequestID) { self.state.withLock { $0.waiting[id] = nil } }

    /// Records that a request neither waits nor holds.
    func noteEnd(of id: RequestID) {
        self.state.withLock { state in
            state.waiting[id] = nil
            state.held[id] = nil
        }
    }

    /// Records a failed statement, whose reply may have had signals.
    func note(_ failure: PostgresFailure) {
        let wasDisconnected = self.state.withLock { state in
            state.hasFailed = true
            state.hasMore = false
            return exchange(&state.isDisconnected, with: state.isDisconnected || failure.endsSession)
        }
        if failure.endsSession, !wasDisconnected { self.handlers.emit(.doubted) }
    }

    /// Passes on the signals in the last row of a reply.
    func deliver(_ row: String) {
        let reply = LockReply(row)
        let (hadFailed, listeners) = self.state.withLock { state in
            defer {
                state.hasFailed = false
                state.isDisconnected = false
                state.hasMore = reply.verdict == "more"
            }
            return (state.hasFailed, reply.verdict == "more" && !state.hasMore ? state.listeners : [])
        }
        if hadFailed { self.handlers.emit(.interrupted) }
        for signal in reply.signals { self.handlers.emit(signal) }
        for listener in listeners { listener.wake() }
    }
}
