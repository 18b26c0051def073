// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
package import NIOCore
import Synchronization

/// Lets a caller send its command and poll for the reply on its own thread.
///
/// A command through the event loop wakes a thread three times in this process: the loop for the command, the loop for
/// the reply, and the caller. That takes longer than a server on the same machine needs for a reply. While a connection
/// is idle, the loop therefore lends its socket (``SocketLoan``). The next caller does the work of the loop, on the same
/// connection and with the same queues, so commands keep their order. It never sleeps: if the reply is late, or anything
/// else is unusual, the loop takes the socket back and continues. ``PollingPolicy`` says when it lends it again.
///
/// The socket has one user at a time. A caller writes commands and matches replies only while it holds ``state``, and
/// the loop ends the loan before it does either.
package final class ReplyPoller: Sendable {
    /// The right to poll, which one thread has at a time.
    package final class Permit: Sendable {
        /// The permit of all connections, which leaves the other processors to the program and the server.
        package static let shared = Permit()

        private let isTaken = Atomic(false)

        /// Creates a free permit.
        package init() {}

        fileprivate func take() -> Bool { !self.isTaken.exchange(true, ordering: .acquiring) }
        fileprivate func release() { self.isTaken.store(false, ordering: .releasing) }
    }

    /// The usual limit: enough for a server whose processor has to wake up on a busy virtual machine.
    package static let defaultLimit: TimeAmount = .microseconds(500)
    /// The most writes of one caller: its own commands, and those that others submit meanwhile.
    private static let maximumWrites = 3

    private struct State: ~Copyable {
        var loan: SocketLoan?
        /// Whether polling has failed or does not pay, so that the event loop takes the socket back for the next command.
        var isAbandoned = false
        var policy = PollingPolicy()
        var exchanges = 0
    }

    /// What other callers know about the one that polls; they need no lock for it, which may be held for a system call.
    private enum Activity: UInt8, AtomicRepresentable {
        case none
        case polling
        /// A caller polls, and has to send the commands in the inbox.
        case mustWrite
    }

    /// The next step of a caller.
    private enum Step {
        case poll
        case deliver(CommandConnection.Delivery)
        /// Leave all commands to the event loop.
        case abandon
    }

    private let limit: TimeAmount
    private let permit: Permit
    private let state = Mutex(State())
    /// Whether there is a loan, so that a busy connection does not need the lock.
    private let isLent = Atomic(false)
    private let activity = Atomic(Activity.none)

    /// Creates a poller for one connection without TLS.
    ///
    /// - Parameters:
    ///   - limit: How long a caller polls after a write. A reply within a third of it counts as quick.
    ///   - permit: The right to poll.
    package init(limit: TimeAmount = ReplyPoller.defaultLimit, permit: Permit = .shared) {
        self.limit = limit
        self.permit = permit
    }

    /// Creates a poller if the settings and the machine allow one; see ``RedisConfiguration/pollsForReplies``.
    package convenience init?(for configuration: RedisConfiguration, processors: Int = System.coreCount) {
        guard configuration.pollsForReplies, configuration.tls == nil, !configuration.offersExecutor, processors > 1
        else { return nil }
        self.init()
    }

    /// How often a caller has received its replies by polling.
    package var exchanges: Int { self.state.withLock { $0.exchanges } }

    /// Whether the event loop has lent the socket, and so does not read from it.
    var hasLoan: Bool { self.isLent.load(ordering: .relaxed) }

    // MARK: - On the event loop

    /// Records that all commands are answered.
    ///
    /// - Returns: Whether to call ``lend(from:)``.
    func becameIdle() -> Bool { self.state.withLock { $0.policy.becameIdle() } }

    /// Lends the socket of a connection if it is still idle, and its server is on this machine.
    ///
    /// Across a network, polling would occupy a processor for much longer than it saves.
    func lend(from connection: CommandConnection) {
        self.state.withLock { state in
            guard state.loan == nil, let channel = connection.idleChannel else { return }
            // The ends of a Unix socket have no IP addresses, so they are equal too.
            let isLocal = channel.remoteAddress?.ipAddress == channel.localAddress?.ipAddress
            if isLocal { state.loan = SocketLoan.borrow(from: channel) }
            if state.loan == nil { state.policy.failed() }
            state.isAbandoned = false
            self.isLent.store(state.loan != nil, ordering: .relaxed)
        }
    }

    /// Ends the loan, and lets the event loop continue with the commands that are in flight.
    func takeBack() {
        guard self.isLent.load(ordering: .relaxed) else { return }
        self.end()?.giveBack()
    }

    /// Ends the loan of a connection that is closed, or must be closed; can be called on any thread.
    ///
    /// - Returns: Whether there was a loan.
    @discardableResult
    func cancel() -> Bool { self.end() != nil }

    private func end() -> SocketLoan? {
        self.state.withLock { state in
            if state.loan != nil { state.policy.failed() }
            self.isLent.store(false, ordering: .relaxed)
            return state.loan.take()
        }
    }

    // MARK: - On the thread of a caller

    /// Sends the commands in the inbox of a connection, and passes the replies to their callers.
    ///
    /// - Returns: Whether that is done or in progress. If not, the caller must have the event loop send the commands.
    func exchange(on connection: CommandConnection) -> Bool {
        guard self.isLent.load(ordering: .relaxed) else { return false }
        if self.changeActivity(from: .polling, to: .mustWrite) { return true }
        let socket = self.state.withLock { state -> DuplicateSocket? in
            guard let socket = state.loan?.socket, !state.isAbandoned, socket.isQuiet, self.permit.take() else {
                return nil
            }
            return socket
        }
        guard let socket else { return false }
        self.activity.store(.mustWrite, ordering: .sequentiallyConsistent)
        if self.poll(socket, of: connection) { return true }
        self.state.withLock { if $0.loan?.socket === socket { $0.isAbandoned = true } }
        self.activity.store(.none, ordering: .sequentiallyConsistent)
        self.permit.release()
        return false
    }

    private func changeActivity(from old: Activity, to new: Activity) -> Bool {
        self.activity.compareExchange(expected: old, desired: new, ordering: .sequentiallyConsistent).exchanged
    }

    /// Writes commands and reads replies until all are answered or the time is over.
    ///
    /// - Returns: Whether all are answered.
    private func poll(_ socket: DuplicateSocket, of connection: CommandConnection) -> Bool {
        var writtenAt = NIODeadline.now()
        var writes = 0
        while true {
            var step = Step.poll
            if self.activity.load(ordering: .sequentiallyConsistent) == .mustWrite {
                writes += 1
                guard writes <= Self.maximumWrites else { return false }
                step = self.write(to: socket, of: connection)
                writtenAt = .now()
            } else if .now() >= writtenAt + self.limit {
                // Even if the reply is there: a thread that lost its processor for so long had better sleep.
                return false
            } else if socket.isQuiet {
                // The kernel may have woken the server on this processor.
                sched_yield()
            } else {
                step = self.read(from: socket, of: connection, after: .now() - writtenAt)
            }
            switch step {
            case .poll: break
            case .abandon: return false
            case .deliver(let delivery):
                let isDone = self.changeActivity(from: .polling, to: .none)
                // Before the callers are resumed, so that one of them can poll next.
                if isDone { self.permit.release() }
                delivery.resumeCallers()
                if isDone { return true }
            }
        }
    }

    private func write(to socket: DuplicateSocket, of connection: CommandConnection) -> Step {
        var batch: CommandConnection.Batch?
        let step = self.state.withLock { state -> Step in
            guard state.loan?.socket === socket else { return .abandon }
            self.activity.store(.polling, ordering: .sequentiallyConsistent)
            batch = connection.takeBatch(isConnected: true)
            guard let bytes = batch?.bytes else { return .poll }
            return state.loan?.send(bytes) == true ? .poll : .abandon
        }
        if let batch { connection.conclude(batch) }
        return step
    }

    private func read(from socket: DuplicateSocket, of connection: CommandConnection, after wait: TimeAmount) -> Step {
        self.state.withLock { state in
            guard state.loan?.socket === socket else { return .abandon }
            switch state.loan?.receive(expecting: connection.awaited) {
            case .incomplete: return .poll
            case .unusual, nil: return .abandon
            case .complete(let replies):
                guard let delivery = connection.match(replies) else { return .abandon }
                state.isAbandoned = !state.policy.answered(isQuick: 3 * wait < self.limit)
                state.exchanges += 1
                return .deliver(delivery)
            }
        }
    }
}
