// SPDX-License-Identifier: Apache-2.0

import CZooKeeper
import Dispatch
import HoldfastCore
import Synchronization

/// The connection to an ensemble, which opens a new session when the current one ends.
///
/// A session that has had no connection for its own length is over, whatever the servers think of it. Its handle
/// remembers the last transaction, and servers that were wiped or restored refuse such a client without telling why.
///
/// Handles are opened and closed on a separate queue, because both can block. A timer on another queue fails calls
/// after their deadlines, and drives the periodic work of the stores that use the session.
final class Session: Sendable {
    typealias Instant = ContinuousClock.Instant

    /// A connected session.
    struct Connection: Sendable {
        /// The number of the session, counted by this object.
        let epoch: Int
        let handle: Handle
        /// The session's ID, which is a credential, so that descriptions show only the epoch.
        let id: Int64
    }

    /// A caller that waits for the leader's confirmation that it keeps the session.
    private struct Confirmation {
        /// The time until which the session must be kept.
        let end: Instant
        let epoch: Int
        /// When the caller stops waiting.
        let deadline: Instant
        let resume: @Sendable (_ isKept: Bool) -> Void
    }

    /// An event for the stores that use the session.
    enum Event: Sendable {
        /// Calls can be sent. The epoch tells whether this is a new session.
        case connected(Connection)
        /// The connection is lost, and it is unknown whether the session continues.
        case doubted(epoch: Int)
        /// The session is over, and the servers delete its nodes.
        case ended(epoch: Int)
        /// The session has been without a connection for too long; an ``ended(epoch:)`` event follows.
        ///
        /// Servers that return with their data count its timeout anew, and keep its nodes for that long.
        case abandoned(epoch: Int)
        /// The servers have permanently refused the session; an ``ended(epoch:)`` event came first.
        case refused(LockError)
        /// The timer has fired.
        case tick(Instant)
    }

    enum Phase {
        case idle
        case connecting
        case connected(Connection)
        /// The connection is lost, but the session may continue.
        case suspended(Connection)
        /// The servers have refused the session, which lasts until ``Session/forgetRefusal()``.
        case failed(LockError)
        case closed

        /// Whether no event of a handle ends the phase.
        var isFinal: Bool {
            switch self {
            case .failed, .closed: true
            case .idle, .connecting, .connected, .suspended: false
            }
        }
    }

    private struct State {
        var phase = Phase.idle
        var epoch = 0
        var handle: Handle?
        /// That of the last session; before the first one, that of the shortest session that would be accepted.
        var timing: SessionTiming
        var wasConnected = false
        var silence: SilenceWatch
        /// When to give the handle up; `nil` while it has a connection.
        var endWithoutConnection: Instant?
        /// The bound for the leader's timeout of this session.
        var contact: LeaderContact
        /// When the last request was sent that only keeps the session alive.
        var lastHeartbeat: Instant?
        /// When the handle was last seen without a connection on which the servers may have accepted the session.
        var lastApart: Instant?
        var lastProblem: String?
        var hasCheckedForTLS = false
        /// Whether a server has answered a request, after which a refusal of the user is an outage.
        var wasAccepted = false
        var waiters: [(deadline: Instant, resume: @Sendable () -> Void)] = []
        var confirmations: [Confirmation] = []
        /// Whether a request for confirmation is pending.
        var isConfirming = false
        /// The receivers of events, which return whether to receive the next one.
        var listeners: [Int: @Sendable (Event) -> Bool] = [:]
        var nextListener = 0

        /// Returns whether the leader certainly keeps a session until a given time.
        func isKept(epoch: Int, until end: Instant) -> Bool {
            guard self.epoch == epoch, let bound = self.contact.bound else { return false }
            return bound.advanced(by: self.timing.timeout) >= end
        }
    }

    /// The interval of the timer.
    private static let tick: Duration = .milliseconds(50)
    /// The pause before the next attempt to open a session after host names could not be resolved.
    private static let reopenPause: DispatchTimeInterval = .seconds(1)
    /// The default limit for how long closing the session waits for pending calls.
    static let drainLimit: Duration = .seconds(2)
    /// The pause between two requests for confirmation.
    private static let confirmationPause: Duration = .milliseconds(10)

    let settings: SessionSettings
    let paths = PathBudget()
    private let state: Mutex<State>
    private let lifecycle = DispatchQueue(label: "holdfast.zookeeper.lifecycle")
    private let timer: Ticker

    init(_ settings: SessionSettings) {
        self.settings = settings
        let timing = SessionTiming(timeout: settings.shortestTimeout, settings: settings)
        let silence = SilenceWatch(patience: settings.patience)
        self.state = Mutex(State(timing: timing, silence: silence, contact: timing.contact))
        self.timer = Ticker(every: Self.tick)
        self.timer.start { [weak self] in self?.ticked() }
    }

    deinit {
        self.timer.stop()
        if let handle = self.state.withLock({ $0.handle }) { self.lifecycle.async { handle.close() } }
    }

    // MARK: - State

    /// The current connection, or `nil`.
    var connection: Connection? {
        self.state.withLock { state in
            if case .connected(let connection) = state.phase { connection } else { nil }
        }
    }

    /// The session timeout; see ``SessionTiming``.
    var timeout: Duration { self.state.withLock { $0.timing.timeout } }

    /// How long a holder can rely on a lock.
    var lease: Duration { self.state.withLock { $0.timing.lease } }

    /// Returns whether holders may rely on a session and its nodes until a given time.
    func isKept(epoch: Int, until end: Instant) -> Bool {
        self.state.withLock { $0.isKept(epoch: epoch, until: end) }
    }

    /// Waits until the leader certainly keeps a session until a given time; all waiting callers share one request.
    ///
    /// - Parameters:
    ///   - connection: The session.
    ///   - end: The time until which the session must be kept.
    ///   - deadline: When to stop waiting.
    /// - Returns: Whether the session is kept.
    @concurrent
    func confirm(_ connection: Connection, isKeptUntil end: Instant, by deadline: Instant) async -> Bool {
        await withCheckedContinuation { (continuation: CheckedContinuation<Bool, Never>) in
            let answer = self.state.withLock { state -> Bool? in
                if state.isKept(epoch: connection.epoch, until: end) {
                    return true
                }
                guard case .connected(let present) = state.phase, present.epoch == connection.epoch,
                    Instant.now < deadline
                else { return false }
                state.confirmations.append(
                    Confirmation(end: end, epoch: connection.epoch, deadline: deadline) {
                        continuation.resume(returning: $0)
                    }
                )
                return nil
            }
            if let answer { return continuation.resume(returning: answer) }
            self.askLeader()
        }
    }

    /// Sends a request to the leader for all callers that wait for a confirmation, unless one is pending.
    private func askLeader() {
        let asked = self.state.withLock { state -> (handle: Handle, call: ServerCall, deadline: Instant)? in
            guard !state.isConfirming, case .connected(let connection) = state.phase,
                let deadline = state.confirmations.map(\.deadline).max()
            else { return nil }
            state.isConfirming = true
            // A write costs each server a flush, so it is sent only if the last one is too old.
            let provenEnd = state.contact.lastWrite?.advanced(by: state.timing.timeout)
            let hasWrite = provenEnd.map { end in state.confirmations.allSatisfy { $0.end <= end } } ?? false
            return (connection.handle, hasWrite ? .sync(path: "/") : .check(path: "/"), deadline)
        }
        guard let asked else { return }
        asked.handle.send(asked.call, by: asked.deadline) { [weak self] _ in
            // The callers for which this reply was sufficient have been resumed. The others need the reply to a later
            // request.
            Pause.shared.call(after: Self.confirmationPause) {
                self?.state.withLock { $0.isConfirming = false }
                self?.askLeader()
            }
        }
    }

    /// Resumes the callers whose confirmation has arrived or can no longer arrive.
    private func settleConfirmations(at now: Instant) {
        let (kept, refused) = self.state.withLock { state -> ([Confirmation], [Confirmation]) in
            guard !state.confirmations.isEmpty else { return ([], []) }
            let present: Int? = if case .connected(let connection) = state.phase { connection.epoch } else { nil }
            var (kept, refused, waiting) = ([Confirmation](), [Confirmation](), [Confirmation]())
            for wait in state.confirmations {
                if state.isKept(epoch: wait.epoch, until: wait.end) {
                    kept.append(wait)
                } else if wait.epoch != present || wait.deadline <= now {
                    refused.append(wait)
                } else {
                    waiting.append(wait)
                }
            }
            state.confirmations = waiting
            return (kept, refused)
        }
        for wait in kept { wait.resume(true) }
        for wait in refused { wait.resume(false) }
    }

    /// Whether the session is closed or has failed permanently.
    var isOver: Bool { self.state.withLock { $0.phase.isFinal } }

    /// Lets the next call connect anew after the servers have refused the session.
    func forgetRefusal() {
        self.state.withLock { if case .failed = $0.phase { $0.phase = .idle } }
    }

    /// Registers a listener for events, which are sent on threads that must not be blocked.
    ///
    /// - Parameter listener: The function that receives each event, and returns whether to receive the next one.
    /// - Returns: A key for ``ignore(_:)``.
    @discardableResult
    func listen(_ listener: @escaping @Sendable (Event) -> Bool) -> Int {
        self.state.withLock { state in
            state.nextListener += 1
            state.listeners[state.nextListener] = listener
            return state.nextListener
        }
    }

    /// Removes a listener.
    func ignore(_ key: Int) { self.state.withLock { _ = $0.listeners.removeValue(forKey: key) } }

    /// What a call that needs the connection does next.
    private enum ConnectionStep {
        case connected(Connection)
        case fail(LockError)
        case wait(mustStart: Bool)
    }

    /// Returns the connection, and establishes one if there is none.
    ///
    /// - Parameter deadline: When to stop waiting.
    /// - Returns: The connection.
    /// - Throws: ``LockError`` if there is no connection; nothing was sent then.
    func connect(by deadline: Instant) async throws -> Connection {
        while true {
            let step = self.state.withLock { state -> ConnectionStep in
                switch state.phase {
                case .connected(let connection): return .connected(connection)
                case .failed(let error): return .fail(error)
                case .closed: return .fail(LockError(.notRunning, "the session with ZooKeeper was closed"))
                case .idle:
                    state.phase = .connecting
                    return .wait(mustStart: true)
                case .connecting, .suspended:
                    guard Instant.now < deadline else {
                        return .fail(self.unconnected(because: state.lastProblem))
                    }
                    return .wait(mustStart: false)
                }
            }
            switch step {
            case .connected(let connection): return connection
            case .fail(let error): throw error
            case .wait(let mustStart):
                if mustStart { self.lifecycle.async { [weak self] in self?.open() } }
                await self.phaseChange(by: deadline)
            }
        }
    }

    /// Returns the error for callers whose calls were not sent.
    private func unconnected(because problem: String?) -> LockError {
        let problem = problem ?? ClientLog.shared.failure(atAnyOf: self.settings.ports)
        let reason = problem.map { " (\($0))" } ?? ""
        return LockError(
            .storeUnavailable,
            "no connection to ZooKeeper at \(self.settings.address); nothing was sent\(reason)"
        )
    }

    /// Waits until the session is connected, has failed or is closed, or until the deadline.
    @concurrent
    private func phaseChange(by deadline: Instant) async {
        await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
            let isOver = self.state.withLock { state in
                switch state.phase {
                case .connected, .failed, .closed: return true
                case .idle, .connecting, .suspended:
                    state.waiters.append((deadline, { continuation.resume() }))
                    return false
                }
            }
            if isOver { continuation.resume() }
        }
    }

    // MARK: - Connecting

    private func open() {
        let epoch = self.state.withLock { state -> Int? in
            guard case .connecting = state.phase else { return nil }
            state.epoch += 1
            state.contact = state.timing.contact
            state.contact.began(at: .now)
            state.lastApart = nil
            state.endWithoutConnection = nil
            return state.epoch
        }
        guard let epoch else { return }
        let handle = Handle(usesCreatorACL: self.settings.usesCreatorACL) { [weak self] event in
            self?.handle(event, epoch: epoch)
        }
        let hosts = HostList.text(of: self.settings.servers)
        self.state.withLock { state in
            state.handle = handle
            state.endWithoutConnection = .now + self.settings.sessionTimeout
        }
        let problem = handle.open(
            hosts: hosts,
            timeout: Int32(clamping: self.settings.sessionTimeout.millisecondsRoundedUp),
            scheme: self.settings.scheme,
            credentials: self.settings.credentials?.text
        )
        guard let problem else { return }
        handle.close()
        self.state.withLock { state in
            state.handle = nil
            state.lastProblem = "its names cannot be resolved, or the system has no resources (error \(problem))"
        }
        self.lifecycle.asyncAfter(deadline: .now() + Self.reopenPause) { [weak self] in self?.open() }
    }

    private func handle(_ event: CallbackTable.SessionEvent, epoch: Int) {
        switch event {
        case .answered(let sentAt, let isCommitted):
            let now = Instant.now
            let mustTell = self.state.withLock { state in
                state.wasAccepted = true
                guard state.epoch == epoch else { return false }
                state.contact.answered(sentAt: sentAt, at: now)
                if isCommitted {
                    state.contact.committed(sentAt: sentAt)
                    state.silence.committed(after: sentAt.duration(to: now))
                }
                return !state.confirmations.isEmpty
            }
            if mustTell { self.settleConfirmations(at: now) }
        case .state(let code):
            switch code {
            case ZOO_CONNECTED_STATE: self.connected(epoch: epoch)
            case ZOO_CONNECTING_STATE, ZOO_ASSOCIATING_STATE, ZOO_NOTCONNECTED_STATE: self.suspended(epoch: epoch)
            case ZOO_EXPIRED_SESSION_STATE: self.ended(epoch: epoch)
            case ZOO_AUTH_FAILED_STATE:
                self.fail(
                    epoch: epoch,
                    with: ServerCode.authenticationFailed.error(to: "log in", at: self.settings.address)
                )
            default:
                // The library handles states that this code does not know.
                self.suspended(epoch: epoch)
            }
        }
    }

    private func connected(epoch: Int) {
        guard let handle = self.state.withLock({ $0.epoch == epoch ? $0.handle : nil }), let session = handle.session
        else { return }
        handle.closeSocketOnExec()
        let negotiated: Duration = .milliseconds(Int64(session.timeout))
        let isNew = self.state.withLock { if case .connecting = $0.phase { true } else { false } }
        let needed = isNew ? self.settings.shortestTimeout : self.timeout
        guard negotiated >= needed else {
            // The servers would end the session while holders still rely on their locks.
            let error = LockError(
                .storeRefused,
                "ZooKeeper at \(self.settings.address) ends sessions after \(negotiated.brief), before the "
                    + "\(needed.brief) that are needed; add ?session=\(session.timeout)ms to "
                    + "the store's URL, or raise the server's maxSessionTimeout"
            )
            return self.fail(epoch: epoch, with: error)
        }
        let isUp = handle.connectionState == ZOO_CONNECTED_STATE
        self.state.withLock { state in
            guard state.epoch == epoch else { return }
            if isNew { self.adopt(timeout: negotiated, in: &state) }
            state.endWithoutConnection = nil
            state.lastProblem = nil
            state.silence.connected()
            state.contact.moved()
            // The leader accepted the current connection after the handle was last seen without one.
            if isUp, let apart = state.lastApart { state.contact.began(at: apart) }
        }
        let connection = Connection(epoch: epoch, handle: handle, id: session.id)
        self.enter(.connected(connection), epoch: epoch, tell: .connected(connection))
    }

    /// Adopts the timeout of a new session; holders rely on it, so later connections of that session must not shorten it.
    private func adopt(timeout negotiated: Duration, in state: inout State) {
        let start = state.contact.since
        state.wasConnected = true
        state.timing = SessionTiming(timeout: min(negotiated, self.settings.sessionTimeout), settings: self.settings)
        state.contact = state.timing.contact
        if let start { state.contact.began(at: start) }
    }

    private func suspended(epoch: Int) {
        guard let connection = self.connection, connection.epoch == epoch else { return }
        self.state.withLock { $0.endWithoutConnection = .now + $0.timing.timeout }
        self.enter(.suspended(connection), epoch: epoch, tell: .doubted(epoch: epoch))
    }

    /// Gives up a handle that has had no connection for the length of its session.
    private func abandonIfDue(at now: Instant) {
        let due = self.state.withLock { state in
            state.endWithoutConnection.map { $0 <= now } == true ? state.epoch : nil
        }
        if let due { self.ended(epoch: due, isAbandoned: true) }
    }

    /// Replaces the handle by a new one, which remembers nothing.
    private func ended(epoch: Int, isAbandoned: Bool = false, isRefused: Bool = false) {
        let ended = self.state.withLock { state -> State? in
            guard state.epoch == epoch, state.handle != nil, !state.phase.isFinal else { return nil }
            if isAbandoned, state.endWithoutConnection == nil { return nil }
            // The old handle can still connect, and its events must not count.
            state.epoch += 1
            state.phase = .connecting
            state.endWithoutConnection = nil
            return state
        }
        guard let ended else { return }
        self.settleConfirmations(at: .now)
        if isAbandoned { self.tell(.abandoned(epoch: epoch), to: ended.listeners) }
        self.tell(.ended(epoch: epoch), to: ended.listeners)
        self.lifecycle.asyncAfter(deadline: isRefused ? .now() + Self.reopenPause : .now()) { [weak self] in
            ended.handle?.close()
            self?.open()
        }
    }

    private func fail(epoch: Int, with error: LockError) {
        guard !self.state.withLock({ $0.wasAccepted }) else {
            self.state.withLock { $0.lastProblem = error.message }
            return self.ended(epoch: epoch, isRefused: true)
        }
        let handle = self.state.withLock { $0.epoch == epoch ? $0.handle : nil }
        self.enter(.failed(error), epoch: epoch, tell: .ended(epoch: epoch))
        let listeners = self.state.withLock { state -> [Int: @Sendable (Event) -> Bool]? in
            guard case .failed = state.phase, state.epoch == epoch else { return nil }
            return state.listeners
        }
        if let listeners { self.tell(.refused(error), to: listeners) }
        if let handle { self.lifecycle.async { handle.close() } }
    }

    private func enter(_ phase: Phase, epoch: Int, tell event: Event) {
        let entered = self.state.withLock { state -> State? in
            guard state.epoch == epoch, !state.phase.isFinal else { return nil }
            state.phase = phase
            defer { state.waiters = [] }
            return state
        }
        guard let entered else { return }
        self.settleConfirmations(at: .now)
        self.tell(event, to: entered.listeners)
        for waiter in entered.waiters { waiter.resume() }
    }

    private func ticked() {
        let now = Instant.now
        let (handle, epoch, over, listeners) = self.state.withLock { state in
            let over = state.waiters.filter { $0.deadline <= now }
            state.waiters.removeAll { $0.deadline <= now }
            return (state.handle, state.epoch, over, state.listeners)
        }
        for waiter in over { waiter.resume() }
        self.settleConfirmations(at: now)
        self.sendHeartbeat(at: now)
        self.checkForTLS()
        // If the handle is busy, this check is skipped. The time is then earlier than necessary, which is safe.
        if let seen = handle?.stateUnlessBusy, seen != ZOO_CONNECTED_STATE, seen != ZOO_ASSOCIATING_STATE {
            self.state.withLock { if $0.epoch == epoch { $0.lastApart = now } }
        }
        self.abandonIfDue(at: now)
        if let handle {
            self.leaveSilentServer(of: handle)
            CallbackTable.shared.endLate(on: handle.number, at: now)
            CallbackTable.shared.poll(on: handle.number, at: now)
        }
        self.tell(.tick(now), to: listeners)
    }

    /// Finds out once whether the servers close the first connections because they expect TLS.
    private func checkForTLS() {
        let isDue = self.state.withLock { state in
            guard !state.wasConnected, !state.hasCheckedForTLS else { return false }
            state.hasCheckedForTLS = ClientLog.shared.wasClosed(atAnyOf: self.settings.ports)
            return state.hasCheckedForTLS
        }
        guard isDue else { return }
        ServerProbe.findTLSServer(among: self.settings.servers) { [weak self] server in
            let problem = "\(server) expects TLS, which needs a proxy such as stunnel; see Docs/Stores/ZooKeeper.md"
            self?.state.withLock { if !$0.wasConnected { $0.lastProblem = problem } }
        }
    }

    /// Moves the session to the next server if the present one has been silent for too long.
    private func leaveSilentServer(of handle: Handle) {
        let replies = CallbackTable.shared.replies(on: handle.number)
        let isPending = CallbackTable.shared.pending(on: handle.number) > 0
        let isSilent = self.state.withLock { state in
            let wait: SilenceWatch.Wait =
                switch state.phase {
                case .connected: isPending ? .reply : .nothing
                case .connecting: .reply
                case .suspended: .takeover
                case .idle, .failed, .closed: .nothing
                }
            return state.silence.pass(Self.tick, replies: replies, waitingFor: wait)
        }
        // The timer must not wait for the handle's lock.
        if isSilent { self.lifecycle.async { handle.leaveServer() } }
    }

    private func tell(_ event: Event, to listeners: [Int: @Sendable (Event) -> Bool]) {
        for (key, listener) in listeners where !listener(event) { self.ignore(key) }
    }

    /// Sends a request to the leader if there was none for a while, so that holders can rely on their locks for longer.
    private func sendHeartbeat(at now: Instant) {
        let connection = self.state.withLock { state -> Connection? in
            guard case .connected(let connection) = state.phase else { return nil }
            let last = max(state.contact.latest ?? now - .seconds(3600), state.lastHeartbeat ?? now - .seconds(3600))
            // The timer is not exact, so the request is sent up to half a tick early.
            guard last.duration(to: now) >= state.contact.pause - Self.tick / 2 else { return nil }
            state.lastHeartbeat = now
            return connection
        }
        let deadline = now.advanced(by: self.settings.sessionTimeout)
        connection?.handle.send(.sync(path: "/"), by: deadline) { _ in }
    }

    /// Closes the session, after waiting for pending calls up to a limit.
    ///
    /// Calls that are still pending after that fail with ``ServerCode/closing``.
    @concurrent
    func close(draining limit: Duration = Session.drainLimit) async {
        let handle = self.state.withLock { state in
            state.phase = .closed
            defer { state.handle = nil }
            return state.handle
        }
        let waiters = self.state.withLock { state in
            defer { state.waiters = [] }
            return state.waiters
        }
        for waiter in waiters { waiter.resume() }
        self.settleConfirmations(at: .now)
        guard let handle else { return }
        let limit = Instant.now.advanced(by: limit)
        while CallbackTable.shared.pending(on: handle.number) > 0, Instant.now < limit {
            try? await ContinuousClock().sleep(for: .milliseconds(2))
            if Task.isCancelled { break }
        }
        await withCheckedContinuation { continuation in
            self.lifecycle.async {
                handle.close()
                continuation.resume()
            }
        }
    }
}

extension Session.Connection: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
    /// The number of the session, without its ID.
    var description: String { "session \(self.epoch)" }

    /// The same as ``description``.
    var debugDescription: String { self.description }

    /// A mirror that contains only the epoch, so that `dump` does not print the session's ID.
    var customMirror: Mirror { Mirror(self, children: ["epoch": self.epoch]) }
}
