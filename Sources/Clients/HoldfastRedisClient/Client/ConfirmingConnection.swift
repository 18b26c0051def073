// SPDX-License-Identifier: Apache-2.0

import DequeModule
import HoldfastCore
import NIOCore
import Synchronization

/// A connection for commands that replicas must confirm (`WAIT`).
///
/// `WAIT` blocks the following commands for up to ``RedisConfiguration/replicaTimeout``, so renewals and releases use
/// another connection. A late reply closes the connection. Therefore the connection sends only as many commands as it
/// can finish in time even if no replica confirms any. The others wait in a queue, where each can time out alone.
final class ConfirmingConnection: Sendable {
    private struct QueuedRequest: Sendable {
        let number: Int
        let deadline: NIODeadline
        let continuation: CheckedContinuation<Bool, Never>
    }

    private struct State {
        var inFlight = 0
        var queue: Deque<QueuedRequest> = []
        var lastNumber = 0
        var isClosed = false
    }

    let connection: CommandConnection
    private let configuration: RedisConfiguration
    /// By how much a server can exceed the timeout of `WAIT`, because it checks timeouts ten times a second (`hz`).
    private static let timerDelay: TimeAmount = .milliseconds(110)

    /// The longest duration of one command.
    private let longest: TimeAmount
    /// The remaining time below which a command is no longer sent.
    private let reserve: TimeAmount
    private let state = Mutex(State())

    /// Creates a connection without connecting yet; `nil` if no replicas have to confirm commands.
    ///
    /// - Parameters:
    ///   - connector: The address and options of the server.
    ///   - failsFast: See ``CommandConnection``.
    init?(_ connector: Connector, failsFast: Bool = false) {
        let configuration = connector.configuration
        guard configuration.replicas > 0 else { return nil }
        self.configuration = configuration
        self.connection = CommandConnection(connector, failsFast: failsFast)
        self.longest = .nanoseconds(configuration.replicaTimeout.nanoseconds / 10 * 11) + Self.timerDelay
        self.reserve = min(self.longest, .nanoseconds(configuration.timeout.nanoseconds / 2))
    }

    /// The error of a command that timed out in the queue.
    var queueTimeout: LockError {
        // Without a connection, the replicas are not the reason for the wait.
        guard self.connection.isReady else { return self.connection.unsent }
        return LockError(
            .storeUnavailable,
            """
            the request timed out behind others that wait for the replicas of \(self.configuration); check the \
            replicas, or lower replicas=
            """
        )
    }

    /// Sends commands followed directly by `WAIT`, and waits for all replies.
    ///
    /// - Parameters:
    ///   - commands: The commands, at least one.
    ///   - deadline: The time limit.
    /// - Returns: A reply for each command, and then the number of replicas that have their writes.
    @concurrent
    func send(all commands: [CommandRequest], by deadline: NIODeadline) async -> [CommandConnection.Outcome] {
        guard await self.waitToSend(by: deadline) else {
            return Array(repeating: .failure(self.queueTimeout), count: commands.count + 1)
        }
        defer { self.end() }
        let milliseconds = self.configuration.replicaTimeout.millisecondsRoundedUp
        let wait = ["WAIT", String(self.configuration.replicas), String(milliseconds)]
        return await self.connection.send(all: commands + [.strings(wait)], by: deadline)
    }

    /// Closes the connection if it leads to another server than the master.
    func startAnew(unlessAt master: RedisAddress) { self.connection.startAnew(unlessAt: master) }

    /// Closes the connection permanently; pending commands fail.
    func close() {
        let queue = self.state.withLock { state in
            state.isClosed = true
            state.inFlight += state.queue.count
            defer { state.queue = [] }
            return state.queue
        }
        for request in queue { request.continuation.resume(returning: true) }
        self.connection.close()
    }

    /// Waits until a command may be sent.
    ///
    /// - Returns: Whether enough time is left to send it.
    private func waitToSend(by deadline: NIODeadline) async -> Bool {
        await withCheckedContinuation { continuation in
            let now = NIODeadline.now()
            var number = 0
            let answer = self.state.withLock { state -> Bool? in
                if !state.isClosed, now >= deadline - self.reserve { return false }
                // A closed connection reports its own error.
                let isNext = state.queue.isEmpty && self.maySend(behind: state.inFlight, at: now, by: deadline)
                if state.isClosed || isNext {
                    state.inFlight += 1
                    return true
                }
                state.lastNumber += 1
                number = state.lastNumber
                state.queue.append(QueuedRequest(number: number, deadline: deadline, continuation: continuation))
                return nil
            }
            if let answer { return continuation.resume(returning: answer) }
            self.connection.loop.scheduleTask(deadline: deadline - self.reserve) { [number] in self.expire(number) }
        }
    }

    private func maySend(behind others: Int, at now: NIODeadline, by deadline: NIODeadline) -> Bool {
        others == 0 || now + self.longest * (others + 1) <= deadline
    }

    private func expire(_ number: Int) {
        let request = self.state.withLock { state -> QueuedRequest? in
            guard let index = state.queue.firstIndex(where: { $0.number == number }) else { return nil }
            return state.queue.remove(at: index)
        }
        request?.continuation.resume(returning: false)
    }

    /// Records that a command was answered, and lets the next ones start.
    private func end() {
        let now = NIODeadline.now()
        let next = self.state.withLock { state in
            state.inFlight -= 1
            var next: [QueuedRequest] = []
            while let first = state.queue.first, self.maySend(behind: state.inFlight, at: now, by: first.deadline) {
                state.queue.removeFirst()
                state.inFlight += 1
                next.append(first)
            }
            return next
        }
        for request in next { request.continuation.resume(returning: true) }
    }
}
