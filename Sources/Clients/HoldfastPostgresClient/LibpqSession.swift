// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastCore
import HoldfastSystem
import Synchronization

/// A session of libpq.
///
/// A thread of its own connects, and then waits for the socket. Callers send on their own threads, which never blocks.
package final class LibpqSession: PostgresSession {
    private typealias Outcome = Result<[String], PostgresFailure>

    private struct State {
        /// `nil` before the login, and after the end.
        var connection: Libpq?
        /// Who waits for the login, or for a reply.
        var caller: CheckedContinuation<Outcome, Never>?
        var hasUnsent = false
        var end: PostgresFailure?
        var onNotification: [String: @Sendable () -> Void] = [:]
    }

    private let state = Mutex(State())
    /// A pipe that wakes the thread.
    private let wakeUp: (reading: Int32, writing: Int32)
    /// Whether the user has named this server for notifications, so that a pooler in front of it is no obstacle.
    private let isForListening: Bool
    /// What begins each transaction.
    private let preamble: String

    /// Connects to the first server of a URL that accepts writes.
    package convenience init(_ url: PostgresURL) async throws(PostgresFailure) {
        try await self.init(PrimarySearch(url.endpoint, timeout: url.settings.timeout), isForListening: false)
    }

    init(_ search: PrimarySearch, isForListening: Bool) async throws(PostgresFailure) {
        var ends: [Int32] = [-1, -1]
        guard unsafe pipe(&ends) == 0 else { throw PostgresFailure("this process has no free file descriptor") }
        for end in ends { _ = (fcntl(end, F_SETFD, FD_CLOEXEC), fcntl(end, F_SETFL, O_NONBLOCK)) }
        self.wakeUp = (ends[0], ends[1])
        self.isForListening = isForListening
        // A statement that this client has given up would keep its connection on the server while it waits for a table.
        self.preamble =
            "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; "
            + "SET LOCAL statement_timeout = \(search.timeout.millisecondsRoundedUp + 100); "
        let outcome = await withCheckedContinuation { caller in
            self.state.withLock { $0.caller = caller }
            DispatchQueue(label: "holdfast.postgres").async { self.serve(search) }
        }
        _ = try outcome.get()
    }

    deinit { for end in [self.wakeUp.reading, self.wakeUp.writing] { _ = HoldfastSystem.close(end) } }

    package var isClosed: Bool { self.state.withLock { $0.end != nil } }

    package func query(_ statement: String) async throws -> [String] {
        try await self.send(self.preamble + statement)
    }

    package func listen(to channel: String, onNotification: @escaping @Sendable () -> Void) async throws {
        // A pooler would leave the LISTEN on a connection of other clients.
        guard try await !self.isPooled() || self.isForListening else { throw PostgresFailure("a pooler is in between") }
        self.state.withLock { $0.onNotification[channel] = onNotification }
        _ = try await self.send("LISTEN \"\(channel)\"")
    }

    package func close() { self.end(PostgresFailure("the connection was closed")) }

    /// Returns whether the connection ends at a pooler or a proxy that speaks the protocol.
    package func isPooled() async throws -> Bool {
        try await self.send("SELECT pg_backend_pid()") != ["\(self.state.withLock { $0.connection?.backend ?? 0 })"]
    }

    /// Sends statements as they are, and returns the first column of the last result that has one.
    package func send(_ statements: String) async throws(PostgresFailure) -> [String] {
        try await withCheckedContinuation { caller in
            do throws(PostgresFailure) {
                let hasUnsent = try self.state.withLock { state throws(PostgresFailure) in
                    guard let connection = state.connection else { throw state.end ?? PostgresFailure("no login") }
                    try connection.send(statements)
                    (state.hasUnsent, state.caller) = (try !connection.flush(), caller)
                    return state.hasUnsent
                }
                NetworkMeter.postgres.sent(bytes: statements.utf8.count)
                // With much to send, libpq also reads, and the thread would not learn of that.
                if hasUnsent || statements.utf8.count > 4096 { self.wake() }
            } catch {
                self.end(error)
                caller.resume(returning: .failure(error))
            }
        }.get()
    }

    private func wake() { _ = unsafe write(self.wakeUp.writing, [UInt8(1)], 1) }

    private func end(_ failure: PostgresFailure) {
        // The thread has the last reference to the connection, so that its socket stays open while it is polled.
        let last = self.state.withLock { state in
            defer { state = State(end: state.end ?? failure) }
            return state
        }
        self.wake()
        last.caller?.resume(returning: .failure(failure))
        for notify in last.onNotification.values { notify() }
    }

    // MARK: - On the thread

    /// Ends a login that takes too long, because libpq has no limit for looking up a name.
    private func limitLogin(toSeconds limit: Int) {
        DispatchQueue.global().asyncAfter(deadline: .now() + .seconds(limit)) { [weak self] in
            guard self?.state.withLock({ $0.connection == nil }) == true else { return }
            self?.end(PostgresFailure("there is no connection after \(Duration.seconds(limit).brief)"))
        }
    }

    private func serve(_ search: PrimarySearch) {
        do throws(PostgresFailure) {
            let plan = search.plan()
            // A name can have a second address.
            if plan.secondsPerHost > 0 { self.limitLogin(toSeconds: (plan.servers.count + 1) * plan.secondsPerHost) }
            let connection = try search.connection(by: plan)
            defer { withExtendedLifetime(connection) {} }
            let socket = connection.socket
            let caller = self.state.withLock { state in
                if state.end == nil { state.connection = connection }
                return state.caller.take()
            }
            caller?.resume(returning: .success([]))
            while let hasUnsent = try self.advance() {
                // TLS can keep the rest of a reply in a buffer of its own, of which the socket shows nothing.
                let patience: Int32 = self.state.withLock { $0.caller == nil ? -1 : 20 }
                var events = [
                    pollfd(fd: socket, events: Int16(hasUnsent ? POLLIN | POLLOUT : POLLIN), revents: 0),
                    pollfd(fd: self.wakeUp.reading, events: Int16(POLLIN), revents: 0),
                ]
                _ = unsafe poll(&events, 2, patience)
                var byte: UInt8 = 0
                if events[1].revents != 0 { _ = unsafe read(self.wakeUp.reading, &byte, 1) }
            }
        } catch {
            self.end(error)
        }
    }

    /// Reads and writes what is possible now, and returns whether there is more to write; `nil` after the end.
    private func advance() throws(PostgresFailure) -> Bool? {
        var reply: (caller: CheckedContinuation<Outcome, Never>, outcome: Outcome)?
        var notifications: [@Sendable () -> Void] = []
        let hasUnsent = try self.state.withLock { state throws(PostgresFailure) -> Bool? in
            guard let connection = state.connection else { return nil }
            try connection.receive()
            if state.hasUnsent { state.hasUnsent = try !connection.flush() }
            if let caller = state.caller, let outcome = connection.takeOutcome() {
                (reply, state.caller) = ((caller, outcome), nil)
            }
            for channel in connection.takeNotifications() {
                if let notify = state.onNotification[channel] { notifications.append(notify) }
            }
            return state.hasUnsent
        }
        if let reply {
            NetworkMeter.postgres.received(bytes: (try? reply.outcome.get())?.reduce(0) { $0 + $1.utf8.count } ?? 0)
            reply.caller.resume(returning: reply.outcome)
        }
        for notify in notifications { notify() }
        return hasUnsent
    }
}
