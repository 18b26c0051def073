// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Opens and lends the connections of a pool, as ``PoolState`` decides.
final class PoolConnections: Sendable {
    typealias Connect = @Sendable () async throws -> any PostgresSession
    private typealias Caller = CheckedContinuation<Result<TimedSession?, PostgresFailure>, Never>

    private struct Reference { weak var connections: PoolConnections? }

    private static let idleLimit: Duration = .seconds(30)
    private static let byURL = Mutex<[PostgresURL: Reference]>([:])

    /// The connection for notifications; `nil` if the pool has none.
    let listening: ListeningConnection?
    /// Whether that connection leads where the others do, so that it can replace one.
    private let listensOnSameServer: Bool
    private let source: TimedSession.Source
    /// What finds the server; `nil` with another driver.
    private let search: PrimarySearch?
    private let state: Mutex<PoolState<TimedSession, Caller>>

    init(
        settings: PostgresSettings,
        connect: @escaping Connect,
        connectForListening: Connect? = nil,
        search: PrimarySearch? = nil
    ) {
        // Statements need two connections.
        let listens = settings.listens && settings.poolSize > 2
        let slots = TimedSemaphore(permits: settings.poolSize)
        func source(_ connect: @escaping Connect) -> TimedSession.Source {
            TimedSession.Source(connect: connect, slots: slots, timeout: settings.timeout)
        }
        self.listening = listens ? ListeningConnection(from: source(connectForListening ?? connect)) : nil
        self.listensOnSameServer = connectForListening == nil
        self.source = source(connect)
        self.search = search
        self.state = Mutex(PoolState(size: settings.poolSize - (listens ? 1 : 0)))
    }

    /// Returns the connections that all pools of this process with one URL share.
    static func shared(for url: PostgresURL) -> PoolConnections {
        let reaper = BackendReaper()
        func connect(by search: PrimarySearch, isForListening: Bool) -> Connect {
            { try await LibpqSession(search, isForListening: isForListening, reaper: reaper) }
        }
        return Self.byURL.withLock { known in
            if let connections = known[url]?.connections { return connections }
            let search = PrimarySearch(url.endpoint, timeout: url.settings.timeout)
            let searchForListening = url.listener.map { PrimarySearch($0, timeout: url.settings.timeout) }
            let connections = PoolConnections(
                settings: url.settings,
                connect: connect(by: search, isForListening: false),
                connectForListening: searchForListening.map { connect(by: $0, isForListening: true) },
                search: search
            )
            known = known.filter { $0.value.connections != nil }
            known[url] = Reference(connections: connections)
            return connections
        }
    }

    /// Makes one call within the timeout, on a connection of ``session(for:afterRefusal:)`` or on the next free one.
    func call<Reply>(
        on taken: TimedSession? = nil,
        priority: PostgresPriority,
        _ call: (any PostgresSession) async throws -> Reply
    ) async throws(PostgresFailure) -> Reply {
        let session = if let taken { taken } else { try await self.session(for: priority) }
        do {
            let reply = try await session.call(within: self.source.timeout, call)
            self.release(session, priority: priority)
            self.search?.checkIfDue()
            return reply
        } catch {
            if error.endsSession {
                session.close()
                for caller in self.change({ $0.lose(priority: priority) }) { caller.resume(returning: .failure(error)) }
            } else {
                self.release(session, priority: priority)
            }
            throw error
        }
    }

    /// Waits for a connection, which the caller must use for a call or release.
    func session(for priority: PostgresPriority, afterRefusal: Bool = false) async throws(PostgresFailure)
        -> TimedSession
    {
        let turn = await withCheckedContinuation { (caller: Caller) in
            self.change { $0.enqueue(caller, priority: priority) }
        }
        if let session = try turn.get() {
            session.close(after: nil)
            if !session.isClosed { return session }
            session.close()
        }
        do { return try await TimedSession(from: self.source) } catch {
            // Polling can replace notifications; nothing can replace the second connection for statements.
            if error.isServerFull, self.listensOnSameServer, self.state.withLock({ $0.count <= 2 }),
                let session = self.listening?.surrender()
            {
                return session
            }
            var hasOthers = false
            let failing = self.change { state in
                defer { hasOthers = state.count > 0 }
                return state.refuse(priority: priority, at: .now)
            }
            for caller in failing { caller.resume(returning: .failure(error)) }
            guard hasOthers, !afterRefusal || error.isServerFull else { throw error }
            return try await self.session(for: priority, afterRefusal: true)
        }
    }

    func release(_ session: TimedSession, priority: PostgresPriority) {
        session.close(after: Self.idleLimit)
        self.change { $0.release(session, priority: priority, at: .now) }
    }

    /// Changes the state, and resumes the callers whose turn it is then.
    private func change<Value: Sendable>(_ change: (inout PoolState<TimedSession, Caller>) -> Value) -> Value {
        var turns: [PoolState<TimedSession, Caller>.Turn] = []
        let value = self.state.withLock { state in
            defer { turns = state.admit { !$0.isClosed } }
            return change(&state)
        }
        for turn in turns { turn.caller.resume(returning: .success(turn.session)) }
        return value
    }
}
