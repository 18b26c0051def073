// SPDX-License-Identifier: Apache-2.0

package import NIOCore
import Synchronization

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#elseif canImport(Darwin)
import Darwin
#endif

/// Lets a caller send its command and poll for the reply on its own thread.
///
/// A command through the event loop wakes a thread three times in this process: the loop for the command, the loop for
/// the reply, and the caller. That takes longer than a server on the same machine needs for a reply. While a connection
/// is idle, the loop therefore lends its socket (``SocketLoan``). The next caller does the work of the loop, on the same
/// connection and with the same queues, so commands keep their order. It never sleeps: if the reply is late, or anything
/// else is unusual, the loop takes the socket back and continues. ``PollingPolicy`` says when it lends it again.
///
/// The socket has one user at a time. A caller touches it and the pending commands only while it holds ``state``, and
/// the loop ends the loan before it touches either.
package final class ReplyPoller: Sendable {
    /// The right to poll, which one thread has at a time.
    package final class Permit: Sendable {
        /// The permit of all connections, which leaves the other processors to the program and the server.
        package static let shared = Permit()

        private let isTaken = Atomic(false)

        /// Creates a free permit.
        package init() {}

        fileprivate func take() -> Bool { !self.isTaken.exchange(true, ordering: .relaxed) }
        fileprivate func release() { self.isTaken.store(false, ordering: .relaxed) }
    }

    /// The usual limit: enough for a server whose processor has to wake up on a busy virtual machine.
    package static let defaultLimit: TimeAmount = .microseconds(500)
    /// The most writes of one caller: its own commands, and those that others submit meanwhile.
    private static let maximumWrites = 3

    private struct State: ~Copyable {
        var loan: SocketLoan?
        var phase = Phase.idle
        var policy = PollingPolicy()
        var exchanges = 0
    }

    /// The use of a loan.
    private enum Phase {
        case idle
        /// A caller polls, and sends the commands of others too.
        case polling
        /// Polling has failed or does not pay, and the event loop takes the socket back for the next command.
        case abandoned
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
    /// Whether other callers have submitted commands since the last write.
    private let hasCommands = Atomic(false)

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
            if isLocal { state.loan = SocketLoan(from: channel) }
            if state.loan == nil { state.policy.failed() }
            state.phase = .idle
            self.isLent.store(state.loan != nil, ordering: .relaxed)
        }
    }

    /// Ends the loan, and lets the event loop continue with the commands that are under way.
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
    /// - Returns: Whether that is done or under way. If not, the caller must have the event loop send the commands.
    func exchange(on connection: CommandConnection) -> Bool {
        guard self.isLent.load(ordering: .relaxed) else { return false }
        var isJoined = false
        let socket = self.state.withLock { state -> DuplicateSocket? in
            guard let socket = state.loan?.socket, state.phase != .abandoned else { return nil }
            self.hasCommands.store(true, ordering: .relaxed)
            isJoined = state.phase == .polling
            guard !isJoined, socket.isQuiet, self.permit.take() else { return nil }
            state.phase = .polling
            return socket
        }
        guard let socket else { return isJoined }
        let last = self.poll(socket, of: connection)
        self.permit.release()
        guard case .deliver(let delivery) = last else {
            self.state.withLock { if $0.loan?.socket === socket { $0.phase = .abandoned } }
            return false
        }
        delivery.resumeCallers()
        return true
    }

    /// Writes commands and reads replies until all are answered or the time is over.
    ///
    /// - Returns: The last step.
    private func poll(_ socket: DuplicateSocket, of connection: CommandConnection) -> Step {
        var writtenAt = NIODeadline.now()
        var writes = 0
        while true {
            var step = Step.poll
            if self.hasCommands.load(ordering: .relaxed) {
                writes += 1
                guard writes <= Self.maximumWrites else { return .abandon }
                step = self.write(to: socket, of: connection)
                writtenAt = .now()
            } else if .now() >= writtenAt + self.limit {
                // Even if the reply is there: a thread that lost its processor for so long had better sleep.
                return .abandon
            } else if socket.isQuiet {
                // The kernel may have woken the server on this processor.
                sched_yield()
            } else {
                step = self.read(from: socket, of: connection, after: .now() - writtenAt)
            }
            guard case .poll = step else { return step }
        }
    }

    private func write(to socket: DuplicateSocket, of connection: CommandConnection) -> Step {
        var batch: CommandConnection.Batch?
        let step = self.state.withLock { state -> Step in
            guard state.loan?.socket === socket else { return .abandon }
            self.hasCommands.store(false, ordering: .relaxed)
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
            // A caller that has joined relies on this one, so its commands are sent first.
            guard !self.hasCommands.load(ordering: .relaxed) else { return .poll }
            switch state.loan?.receive(expecting: connection.awaited) {
            case .incomplete: return .poll
            case .unusual, nil: return .abandon
            case .complete(let replies):
                guard let delivery = connection.match(replies) else { return .abandon }
                state.phase = state.policy.answered(isQuick: 3 * wait < self.limit) ? .idle : .abandoned
                state.exchanges += 1
                return .deliver(delivery)
            }
        }
    }
}
