// SPDX-License-Identifier: Apache-2.0

#if Vapor
import Fluent
import NIOCore
import PostgresNIO
import Synchronization

/// A connection that some work has taken from Fluent's pool, on which each query ends.
///
/// PostgresNIO never completes a query that is sent on a closed connection. So this type sends none there, and fails
/// all open calls when the connection has closed. It closes the connection itself if cancelled work or a rollback does
/// not end in time. The server then rolls back, and the pool opens another connection.
///
/// The work itself is no call, and is always awaited: a lock around it has to last as long as it runs.
final class BorrowedConnection: Sendable {
    /// What a call does.
    enum Purpose {
        /// A query of the work.
        case work
        /// A commit, after which a cancellation does not mean that nothing has happened.
        case commit
        /// A rollback, which is also sent for cancelled work.
        case rollback
    }

    private struct State {
        var lastCall = 0
        /// How to fail each open call.
        var calls: [Int: @Sendable (any Error) -> Void] = [:]
        var cancelledAt: NIODeadline?
        var isCommitting = false
        /// The error of all calls, once this type has closed the connection.
        var failure: (any Error)?
    }

    /// How often the connection is checked; a callback of `closeFuture` would stay for as long as the pool keeps it.
    private static let checkInterval = TimeAmount.milliseconds(250)
    /// How long a rollback may take, and the commit of cancelled work.
    private static let gracePeriod = TimeAmount.seconds(2)

    private let connection: PostgresConnection
    private let cancellation: QueryCancellation?
    private let state = Mutex(State())

    private var eventLoop: any EventLoop { self.connection.eventLoop }

    private init(_ connection: PostgresConnection, cancellation: QueryCancellation?) {
        self.connection = connection
        self.cancellation = cancellation
    }

    /// Runs work with a connection, and ends when the work does.
    static func lend<Value: Sendable>(
        _ connection: PostgresConnection,
        cancellation: QueryCancellation?,
        to work: @escaping @Sendable (BorrowedConnection) -> EventLoopFuture<Value>
    ) -> EventLoopFuture<Value> {
        let borrowed = BorrowedConnection(connection, cancellation: cancellation)
        let checks = connection.eventLoop.scheduleRepeatedTask(
            initialDelay: Self.checkInterval,
            delay: Self.checkInterval
        ) { _ in borrowed.check() }
        let result = connection.eventLoop.flatSubmit { work(borrowed) }
        return result.map { _ in }.recover { _ in }.flatMap {
            checks.cancel()
            // TLS takes time to close, and the pool must not hand the connection out meanwhile.
            let isClosing = borrowed.state.withLock { $0.failure != nil }
            return isClosing ? connection.closeFuture.flatMap { result } : result
        }
    }

    /// Makes a call on the event loop of the connection, unless that has closed or the work is cancelled.
    func call<Value: Sendable>(_ purpose: Purpose, _ send: @escaping @Sendable () -> EventLoopFuture<Value>)
        -> EventLoopFuture<Value>
    {
        guard self.eventLoop.inEventLoop else { return self.eventLoop.flatSubmit { self.call(purpose, send) } }
        if let refusal = self.refusal(of: purpose) { return self.eventLoop.makeFailedFuture(refusal) }
        let promise = self.eventLoop.makePromise(of: Value.self)
        let number = self.state.withLock { state in
            state.lastCall += 1
            state.calls[state.lastCall] = { promise.fail($0) }
            state.isCommitting = purpose == .commit
            return state.lastCall
        }
        let limit =
            purpose == .rollback
            ? self.eventLoop.scheduleTask(in: Self.gracePeriod) { self.close(because: ConnectionClosed()) } : nil
        send().whenComplete { result in
            self.state.withLock { $0.calls[number] = nil }
            promise.completeWith(result)
        }
        return promise.futureResult.always { _ in limit?.cancel() }
    }

    /// Returns why no call may be made now; the answer holds only until the event loop does something else.
    func refusal(of purpose: Purpose) -> (any Error)? {
        if let failure = self.state.withLock({ $0.failure }) { return failure }
        if purpose != .rollback, let error = self.cancellation?.error { return error }
        return self.connection.isClosed ? ConnectionClosed() : nil
    }

    private func check() {
        if self.connection.isClosed { return self.close(because: ConnectionClosed()) }
        guard let cancellation, cancellation.closesConnection, let error = cancellation.error else { return }
        let now = self.eventLoop.now
        let (cancelledAt, isCommitting) = self.state.withLock { state in
            let cancelledAt = state.cancelledAt ?? now
            state.cancelledAt = cancelledAt
            return (cancelledAt, state.isCommitting)
        }
        // Other work has until the next check, because it has to end before the lease of its lock does.
        guard now - cancelledAt > (isCommitting ? Self.gracePeriod : .zero) else { return }
        self.close(because: isCommitting ? ConnectionClosed() : error)
    }

    /// Fails the open calls, the newest first so that the work can throw its own error, and closes the connection.
    private func close(because error: any Error) {
        let (failure, calls) = self.state.withLock { state in
            let failure = state.failure ?? error
            state.failure = failure
            return (failure, exchange(&state.calls, with: [:]))
        }
        for (_, fail) in calls.sorted(by: { $0.key > $1.key }) { fail(failure) }
        _ = self.connection.close() as EventLoopFuture<Void>
    }
}

/// The error of work whose connection has closed; a commit that was on its way may have taken effect.
struct ConnectionClosed: Error, DatabaseError, CustomStringConvertible {
    var isSyntaxError: Bool { false }
    var isConstraintFailure: Bool { false }
    var isConnectionClosed: Bool { true }
    var description: String { "the connection to the database has closed" }
}
#endif
