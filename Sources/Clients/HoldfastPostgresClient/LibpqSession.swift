// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastCore
import HoldfastSystem
import Synchronization

/// A session of libpq.
///
/// A thread of its own connects, waits for the socket, and ends the connection. Callers send on their own threads, which never blocks.
package final class LibpqSession: PostgresSession {
    private typealias Outcome = Result<[String], PostgresFailure>

    private struct State {
        /// `nil` before the login, and after the end.
        var connection: Libpq?
        /// Who waits for the login, or for a reply.
        var caller: CheckedContinuation<Outcome, Never>?
        var hasUnsent = false
        var end: PostgresFailure?
        var isRetired = false
        /// Set from the end of a session with a statement in progress, until the thread has dealt with that.
        var cancellation: CancelRequests.Pending?
        var onNotification: [String: @Sendable () -> Void] = [:]
    }

    private let state = Mutex(State())
    /// Who waits for the end of the backend; `nil` after it.
    private let onEnd = Mutex<[@Sendable () -> Void]?>([])
    /// A pipe that wakes the thread.
    private let wakeUp: (reading: Int32, writing: Int32)
    /// Whether the user has named this server for notifications, so that a pooler in front of it is no obstacle.
    private let isForListening: Bool
    /// The comment by which the backend is found.
    private let mark = BackendReaper.makeMark()
    /// The settings of each transaction.
    private let settings: [(name: String, value: String)]

    /// Connects to the first server of a URL that accepts writes.
    package convenience init(_ url: PostgresURL) async throws(PostgresFailure) {
        try await self.init(
            PrimarySearch(url.endpoint, timeout: url.settings.timeout),
            isForListening: false,
            reaper: nil
        )
    }

    /// Connects; the session does not keep the reaper of its pool alive.
    init(_ search: PrimarySearch, isForListening: Bool, reaper: BackendReaper?) async throws(PostgresFailure) {
        var ends: [Int32] = [-1, -1]
        guard unsafe pipe(&ends) == 0 else { throw PostgresFailure("this process has no free file descriptor") }
        for end in ends { _ = (fcntl(end, F_SETFD, FD_CLOEXEC), fcntl(end, F_SETFL, O_NONBLOCK)) }
        self.wakeUp = (ends[0], ends[1])
        self.isForListening = isForListening
        self.settings = [
            // It ends a statement of a client that has died.
            ("statement_timeout", "\(search.timeout.millisecondsRoundedUp + 100)"),
            // Only a warning tells that a commit has not waited for its standby.
            ("client_min_messages", "warning"),
        ]
        let outcome = await withCheckedContinuation { caller in
            self.state.withLock { $0.caller = caller }
            DispatchQueue(label: "holdfast.postgres").async { [weak reaper] in
                self.serve(search) { reaper?.reap($0, through: search) }
            }
        }
        _ = try outcome.get()
    }

    deinit { for end in [self.wakeUp.reading, self.wakeUp.writing] { _ = HoldfastSystem.close(end) } }

    package var isClosed: Bool { self.state.withLock { $0.end != nil || $0.isRetired } }

    /// Whether the session is open, and not the one that listens, which can stay half open for a long time.
    var runsStatements: Bool { self.state.withLock { $0.end == nil && $0.onNotification.isEmpty } }

    package func query(_ statement: String) async throws -> [String] {
        try await self.run(PostgresStatement(statement, usesPathOfRole: true))
    }

    package func run(_ statement: PostgresStatement) async throws -> [String] {
        let settings = self.settings + (statement.searchPath.map { [("search_path", $0)] } ?? [])
        guard !statement.parameters.isEmpty, Libpq.hasPipelines else {
            let preamble = settings.map { "SET LOCAL \($0.name) = \($0.value); " }.joined()
            return try await self.send(
                "\(self.mark) SET TRANSACTION ISOLATION LEVEL READ COMMITTED; \(preamble)\(statement.textWithConstants)"
            )
        }
        // A pipeline is one transaction, but no transaction block, outside of which SET TRANSACTION and SET LOCAL warn.
        let calls = settings.map { "pg_catalog.set_config('\($0.name)', '\($0.value)', true)" }
        let pipeline = [
            PostgresStatement("SET transaction_isolation = 'read committed'"),
            PostgresStatement("SELECT \(calls.joined(separator: ", "))"),
            PostgresStatement("\(self.mark) \(statement.text)", binding: statement.parameters),
        ]
        let bytes = pipeline.reduce(0) { $0 + $1.text.utf8.count + $1.parameters.reduce(0) { $0 + $1.utf8.count } }
        return try await self.exchange(bytes: bytes) { connection throws(PostgresFailure) in
            try connection.send(pipeline: pipeline)
        }
    }

    package func listen(to channel: String, onNotification: @escaping @Sendable () -> Void) async throws {
        // A pooler would leave the LISTEN on a connection of other clients.
        guard try await !self.isPooled() || self.isForListening else { throw PostgresFailure("a pooler is in between") }
        self.state.withLock { $0.onNotification[channel] = onNotification }
        _ = try await self.send("LISTEN \"\(channel)\"")
    }

    package func close() { self.end(PostgresFailure("the connection was closed")) }

    package func close(onEnd: @escaping @Sendable () -> Void) {
        self.close()
        if self.onEnd.withLock({ $0?.append(onEnd) }) == nil { onEnd() }
    }

    /// Returns whether the connection ends at a pooler or a proxy that speaks the protocol.
    package func isPooled() async throws -> Bool {
        let pids = try await self.send("\(self.mark) SELECT pg_catalog.pg_backend_pid()")
        return pids != ["\(self.state.withLock { $0.connection?.backend ?? 0 })"]
    }

    /// Sends statements as they are, and returns the first column of the last result that has one.
    package func send(_ statements: String) async throws(PostgresFailure) -> [String] {
        try await self.exchange(bytes: statements.utf8.count) { connection throws(PostgresFailure) in
            try connection.send(statements)
        }
    }

    /// Begins to send something, and waits for its outcome.
    private func exchange(bytes: Int, _ send: (Libpq) throws(PostgresFailure) -> Void) async throws(PostgresFailure)
        -> [String]
    {
        try await withCheckedContinuation { caller in
            do throws(PostgresFailure) {
                let hasUnsent = try self.state.withLock { state throws(PostgresFailure) in
                    guard let connection = state.connection else { throw state.end ?? PostgresFailure("no login") }
                    try send(connection)
                    (state.hasUnsent, state.caller) = (try !connection.flush(), caller)
                    return state.hasUnsent
                }
                NetworkMeter.postgres.sent(bytes: bytes)
                // With much to send, libpq also reads, and the thread would not learn of that.
                if hasUnsent || bytes > 4096 { self.wake() }
            } catch {
                self.end(error)
                caller.resume(returning: .failure(error))
            }
        }.get()
    }

    private func wake() { _ = unsafe write(self.wakeUp.writing, [UInt8(1)], 1) }

    /// Has the pool replace the session, and lets its call in progress finish.
    ///
    /// Behind a pooler, that call may already run on the new primary. A session that listens ends at once.
    func retire() {
        let isListening = self.state.withLock { state in
            state.isRetired = true
            return !state.onNotification.isEmpty
        }
        if isListening { self.end(PostgresFailure("another server has taken over at this address")) }
    }

    /// Ends the session, and fails its statement.
    private func end(_ failure: PostgresFailure) {
        // From now on, only the thread uses the connection.
        let last = self.state.withLock { state in
            let cancellation = state.connection?.isBusy == true ? CancelRequests.Pending() : state.cancellation
            defer { state = State(end: state.end ?? failure, cancellation: cancellation) }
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

    private func serve(_ search: PrimarySearch, reaping reap: (BackendReaper.Backend) -> Bool?) {
        defer { for notify in self.onEnd.withLock({ $0.take() }) ?? [] { notify() } }
        let plan = search.plan()
        // A name can have a second address.
        if plan.secondsPerHost > 0 { self.limitLogin(toSeconds: (plan.servers.count + 1) * plan.secondsPerHost) }
        let connection: Libpq
        do { connection = try search.connection(by: plan, for: self) } catch { return self.end(error) }
        let backend = BackendReaper.Backend(pid: connection.backend, mark: self.mark)
        let closing = ClosingConnection(connection)
        self.serve(connection)
        closing.end { reap(backend) }
        self.state.withLock { $0.cancellation = nil }
    }

    /// Waits for the socket until the session has ended.
    private func serve(_ connection: Libpq) {
        do throws(PostgresFailure) {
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
