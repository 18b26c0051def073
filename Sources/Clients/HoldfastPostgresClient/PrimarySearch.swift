// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastCore
import Synchronization

/// Connects to the server of a URL that accepts writes, and blocks its thread meanwhile.
///
/// libpq's `target_session_attrs` relies on what it is told at the login. PgBouncer repeats there what its server said
/// once, also after that has failed or changed its role. So each server is asked with a statement.
/// And libpq stops at a host that refuses the login, so the search begins again after that one.
///
/// An address can come to lead to another primary while the former one stays up. So the newest login decides where the
/// sessions belong, and retires those of another server. ``checkIfDue()`` makes a login when there was none for a while.
final class PrimarySearch: Sendable {
    /// The servers to try, from the URL, the environment and the service file.
    struct Plan {
        var servers: [(host: String, address: String, port: String)]
        /// 0 for no limit.
        let secondsPerHost: Int

        /// Returns the index of the server of a connection.
        fileprivate func index(of server: [String]) -> Int? {
            self.servers.firstIndex {
                [$0.host.isEmpty ? $0.address : $0.host, $0.port.isEmpty ? "5432" : $0.port]
                    == server.map { $0.isEmpty ? "5432" : $0 }
            }
        }

        /// Moves the first servers to the end.
        fileprivate mutating func pass(_ count: Int) {
            self.servers = Array(self.servers.dropFirst(count) + self.servers.prefix(count))
        }
    }

    /// A connection to a server that was accepted.
    struct Login {
        let connection: Libpq
        /// When the server was started, which tells it from its copies; `nil` if the URL accepts any server, or
        /// the role may not ask.
        let serverStart: String?
    }

    private struct Member {
        weak var session: LibpqSession?
        let serverStart: String
    }

    private struct State {
        /// The server of the last connection is tried first, so that a dead one before it costs one timeout.
        var lastServer: [String] = []
        var members: [Member] = []
        /// `nil` while a check is in progress, and if no login has told the server.
        var nextCheck: ContinuousClock.Instant?
    }

    /// Returns the start of a server that accepts writes, and no row otherwise.
    private static let question = """
        SELECT pg_catalog.concat(pg_catalog.date_part('epoch', pg_catalog.pg_postmaster_start_time())) \
        WHERE NOT pg_catalog.current_setting('transaction_read_only')::pg_catalog.bool
        """
    private static let insufficientPrivilege = "42501"
    private static let readOnly = PostgresFailure("the server is a standby, or read-only", state: "25006")

    /// The timeout of a statement.
    let timeout: Duration
    private let endpoint: PostgresURL.Endpoint
    private let state = Mutex(State())

    init(_ endpoint: PostgresURL.Endpoint, timeout: Duration) { (self.endpoint, self.timeout) = (endpoint, timeout) }

    func plan() -> Plan {
        let values = Libpq.resolve(self.endpoint.url)
        let lists = ["host", "hostaddr", "port"].map { (values[$0] ?? "").parts(between: ",") }
        let servers = (0..<max(lists[0].count, lists[1].count)).map { index in
            let parts = lists.map { $0[min(index, $0.count - 1)] }
            return (host: parts[0], address: parts[1], port: parts[2])
        }
        // libpq counts whole seconds, and so gives up as much as one too early; 2 s is the least that it allows.
        let usual = servers.count > 1 ? 2 : Int(self.timeout.millisecondsRoundedUp + 1999) / 1000
        let chosen = values["connect_timeout"].flatMap { Int32($0.filter { !$0.isWhitespace }) }.map(Int.init) ?? usual
        var plan = Plan(servers: servers, secondsPerHost: chosen > 0 ? max(2, chosen) : 0)
        plan.pass(plan.index(of: self.state.withLock { $0.lastServer }) ?? 0)
        return plan
    }

    /// Logs in, and retires the sessions of other servers.
    ///
    /// - Parameters:
    ///   - plan: The servers.
    ///   - session: The session that will use the connection, if any.
    /// - Returns: The connection.
    /// - Throws: The failures of all servers.
    func connection(by plan: Plan, for session: LibpqSession? = nil) throws(PostgresFailure) -> Libpq {
        let login = try self.search(by: plan)
        let server = login.connection.server
        let leftBehind = self.state.withLock { state -> [LibpqSession] in
            state.lastServer = server
            guard let start = login.serverStart else { return [] }
            state.nextCheck = .now + Limits.endpointCheckInterval
            let members = state.members + [Member(session: session, serverStart: start)]
            state.members = members.filter { $0.session != nil && $0.serverStart == start }
            return members.filter { $0.serverStart != start }.compactMap(\.session)
        }
        for session in leftBehind { session.retire() }
        return login.connection
    }

    /// Begins a login on another thread if the last one is old; its failure changes nothing.
    func checkIfDue() {
        let isDue = self.state.withLock { state in
            guard let next = state.nextCheck, next <= .now else { return false }
            state.nextCheck = nil
            return true
        }
        guard isDue else { return }
        DispatchQueue(label: "holdfast.postgres.check").async {
            (try? self.connection(by: self.plan()))?.finish()
            self.state.withLock { $0.nextCheck = .now + Limits.endpointCheckInterval }
        }
    }

    private func search(by plan: Plan) throws(PostgresFailure) -> Login {
        let chosen = Libpq.parse(self.endpoint.url)?["target_session_attrs"]
        let kind = chosen.flatMap { ["read-write", "primary"].contains($0) ? nil : $0 }
        var plan = plan
        var failures: [PostgresFailure] = []
        var untried = plan.servers.count
        var hasUnreachable = false
        while untried > 0 {
            // libpq takes the first host that it reaches.
            let server: [String]
            do throws(Libpq.LoginFailure) {
                let connection = try self.connect(to: kind ?? "any", by: plan)
                guard kind == nil else { return Login(connection: connection, serverStart: nil) }
                switch self.accept(connection, by: plan) {
                case .success(let login): return login
                case .failure(let failure): failures.append(failure)
                }
                server = connection.server
            } catch {
                failures.append(error.cause)
                server = error.server
            }
            let passed = (plan.index(of: server) ?? 0) + 1
            plan.pass(passed)
            untried -= passed
            hasUnreachable = hasUnreachable || passed > 1
        }
        let failure = Self.summary(of: failures, hasUnreachable: hasUnreachable)
        guard failures.contains(where: { $0.state == Self.readOnly.state }) else { throw failure }
        // Only libpq can go through the addresses of one name.
        guard let connection = try? self.connect(to: "read-write", by: plan),
            case .success(let login) = self.accept(connection, by: plan)
        else { throw failure }
        return login
    }

    /// Joins the failures of all hosts.
    ///
    /// A refusal stands only if no host is down or full, because that one may be the primary.
    private static func summary(of failures: [PostgresFailure], hasUnreachable: Bool) -> PostgresFailure {
        let messages = failures.map(\.description).reduce(into: [String]()) { if !$0.contains($1) { $0.append($1) } }
        let message = messages.joined(separator: "; ")
        let causes = failures.filter { $0.state != Self.readOnly.state }
        if causes.contains(where: \.isServerFull) { return PostgresFailure(message, state: PostgresFailure.serverFull) }
        guard !hasUnreachable, let refusal = causes.first, causes.allSatisfy(\.isRefusal) else {
            return PostgresFailure(message)
        }
        return PostgresFailure(message, state: refusal.state)
    }

    private func connect(to kind: String, by plan: Plan, sslMode: String = "") throws(Libpq.LoginFailure) -> Libpq {
        func list(_ values: [String]) -> String { values.allSatisfy(\.isEmpty) ? "" : values.joined(separator: ",") }
        do {
            return try Libpq([
                "fallback_application_name": "holdfast", "connect_timeout": "\(plan.secondsPerHost)",
                "keepalives_idle": "30", "dbname": self.endpoint.url, "client_encoding": "UTF8",
                "target_session_attrs": kind, "sslmode": sslMode, "host": list(plan.servers.map(\.host)),
                "hostaddr": list(plan.servers.map(\.address)), "port": list(plan.servers.map(\.port)),
            ])
        } catch {
            guard self.endpoint.allowsServerWithoutTLS, error.cause.lacksTLS, sslMode.isEmpty, plan.servers.count == 1
            else { throw error }
            return try self.connect(to: kind, by: plan, sslMode: "disable")
        }
    }

    /// Accepts the server of a connection if it answers in time that it accepts writes.
    private func accept(_ connection: Libpq, by plan: Plan) -> Result<Login, PostgresFailure> {
        let limit = Duration.seconds(plan.secondsPerHost > 0 ? plan.secondsPerHost : 86_400)
        return Result { () throws(PostgresFailure) in
            do throws(PostgresFailure) {
                let start = try connection.answer(to: Self.question, within: limit).first
                guard let start else { throw Self.readOnly }
                return Login(connection: connection, serverStart: start)
            } catch  where error.state == Self.insufficientPrivilege {
                let isReadOnly = try connection.answer(to: "SHOW transaction_read_only", within: limit) != ["off"]
                guard !isReadOnly else { throw Self.readOnly }
                return Login(connection: connection, serverStart: nil)
            }
        }
    }
}
