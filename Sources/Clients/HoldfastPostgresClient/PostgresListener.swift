// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Tells one reader when to look into a table: at a notification, or by polling while those do not arrive.
///
/// `LISTEN` can succeed and deliver nothing, behind a pooler or on a connection that is half open. So the listener relies
/// on it only while it hears something, and after a silence notifies itself through another connection.
package final class PostgresListener: Sendable {
    private struct State {
        var session: TimedSession?
        var nextAttempt: ContinuousClock.Instant?
        var pauses = RetrySchedule(base: .milliseconds(500), cap: .seconds(60))
        var heardAt: ContinuousClock.Instant?
        /// When a notification was sent that has not arrived.
        var probedAt: ContinuousClock.Instant?
        var failure: PostgresFailure?
        var isWoken = false
        var sleeper: AsyncStream<Void>.Continuation?
    }

    /// How often to poll while something depends on it, and otherwise.
    private static let urgentInterval: Duration = .milliseconds(25)
    private static let interval: Duration = .seconds(1)
    /// The silence after which the connection is tested.
    private static let silence: Duration = .seconds(5)

    private let pool: PostgresPool
    private let channel: String
    private let state = Mutex(State())

    package init(to channel: String, in pool: PostgresPool) { (self.pool, self.channel) = (pool, channel) }

    /// Whether notifications are known to arrive.
    package var isListening: Bool {
        self.state.withLock { $0.session != nil && $0.heardAt != nil && $0.probedAt == nil }
    }

    /// Why the last attempt to listen has failed.
    package var failure: PostgresFailure? { self.state.withLock { $0.failure } }

    /// Ends the present or the next ``wait(isUrgent:watchesServer:)``.
    package func wake() {
        self.state.withLock { state in
            state.isWoken = true
            return state.sleeper
        }?.finish()
    }

    /// Returns when it is time to look again, or the task is cancelled.
    ///
    /// Unless it is urgent, the first call does not connect, so that a short program needs no connection for this.
    ///
    /// - Parameters:
    ///   - isUrgent: Whether something depends on the next look.
    ///   - watchesServer: Returns whether to look each second although notifications arrive, because a dead server
    ///     sends none.
    package func wait(isUrgent: Bool, watchesServer: @escaping @Sendable () -> Bool = { false }) async {
        let isFirst = self.state.withLock { state in
            defer { state.nextAttempt = state.nextAttempt ?? .now }
            return state.nextAttempt == nil
        }
        if let connection = self.pool.connections.listening, isUrgent || !isFirst {
            await self.keepListening(on: connection)
        }
        let (stream, sleeper) = AsyncStream.makeStream(of: Void.self)
        defer { self.state.withLock { ($0.isWoken, $0.sleeper) = (false, nil) } }
        let isWoken = self.state.withLock { state in
            state.sleeper = sleeper
            return state.isWoken
        }
        guard !isWoken else { return }
        let limit = self.isListening ? Self.silence : isUrgent ? Self.urgentInterval : Self.interval
        let end = ContinuousClock.now + limit
        await withDiscardingTaskGroup { group in
            group.addTask {
                repeat {
                    try? await Task.sleep(for: min(limit, Self.interval))
                } while .now < end && !Task.isCancelled && !watchesServer()
                sleeper.finish()
            }
            for await _ in stream {}
            group.cancelAll()
        }
    }

    /// Gives up a connection that is deaf, connects if that is due, and tests a connection that is new or silent.
    private func keepListening(on connection: ListeningConnection) async {
        let now = ContinuousClock.now
        var state = self.state.withLock { $0 }
        if state.session?.isClosed == true || state.probedAt.map({ now > $0 + self.pool.settings.timeout }) == true {
            state.session?.close()
            return self.disconnect()
        }
        if state.session == nil {
            guard state.nextAttempt ?? now <= now else { return }
            do {
                guard let session = try await connection.add(self, to: self.channel) else { return }
                self.state.withLock { ($0.session, $0.heardAt, $0.failure) = (session, nil, nil) }
                state.heardAt = nil
            } catch {
                self.state.withLock { $0.failure = error }
                return self.disconnect()
            }
        }
        guard state.probedAt == nil, state.heardAt.map({ now >= $0 + Self.silence }) ?? true else { return }
        self.state.withLock { $0.probedAt = .now }
        // If this fails, so does the reader's next look, which reports it.
        _ = try? await self.pool.query("SELECT pg_catalog.pg_notify(\(self.channel.sqlLiteral), '')::text")
    }

    /// Notes a notification, or the end of the session.
    func hear() {
        self.state.withLock { state in
            (state.heardAt, state.probedAt) = (.now, nil)
            if state.session?.isClosed == false { state.pauses.reset() }
        }
        self.wake()
    }

    /// Polls from now on, and listens again after a pause.
    func disconnect() {
        defer { self.wake() }
        // The session is closed after the lock is released, because it can call `hear`.
        _ = self.state.withLock { state in
            var generator = SystemRandomNumberGenerator()
            (state.nextAttempt, state.probedAt) = (.now + state.pauses.next(using: &generator), nil)
            return state.session.take()
        }
    }
}
