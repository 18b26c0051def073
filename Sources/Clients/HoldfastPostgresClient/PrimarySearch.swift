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
/// A former primary can accept writes beside its successor:
/// - A login that finds a new server also asks the other hosts, and is refused if two servers accept writes.
/// - The newest login decides where the sessions belong, and retires those of another server. But it does not lead back
///   to a server with an earlier timeline.
/// - An address can come to lead to the successor while the sessions stay open. So ``checkIfDue()`` makes a login when
///   there was none for a while.
final class PrimarySearch: Sendable {
    /// The servers to try, from the URL, the environment and the service file.
    struct Plan {
        var servers: [(host: String, address: String, port: String)]
        /// 0 for no limit.
        let secondsPerHost: Int
        /// Whether a server that answers that it has no TLS is used without it.
        fileprivate let allowsServerWithoutTLS: Bool

        /// How long to wait for the answer to a question.
        fileprivate var patience: Duration { .seconds(self.secondsPerHost > 0 ? self.secondsPerHost : 86_400) }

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

        /// Returns the plan for one of the servers.
        fileprivate func only(_ index: Int) -> Plan {
            var plan = self
            plan.servers = [self.servers[index]]
            // An empty value would leave libpq with the ports of all hosts.
            if plan.servers[0].port.isEmpty { plan.servers[0].port = "5432" }
            return plan
        }
    }

    /// A connection to a server that was accepted.
    private struct Login {
        let connection: Libpq
        /// `nil` if the URL accepts any server, or the role may not ask for its start.
        let run: PrimaryRun?
    }

    private struct Member { weak var session: LibpqSession? }

    private struct State {
        /// The server of the last connection is tried first, so that a dead one before it costs one timeout.
        var lastServer: [String] = []
        /// Where the sessions belong.
        var run: PrimaryRun?
        var members: [Member] = []
        /// `nil` while a check is in progress, after a refused login, and if no server could prove to be the successor.
        var nextCheck: ContinuousClock.Instant?

        /// Returns whether a login has reached a server from which the present one has taken over.
        ///
        /// A backup that is restored at the same address looks the same, so that counts once the sessions have ended.
        func isOfFormerPrimary(_ login: Login) -> Bool {
            guard let found = login.run, self.run?.succeeds(found) == true else { return false }
            return login.connection.server != self.lastServer
                || self.members.contains { $0.session?.runsStatements == true }
        }

        /// Makes the server of a login the present one, and returns the sessions that are on another.
        mutating func move(to login: Login, adding session: LibpqSession?) -> [LibpqSession] {
            self.lastServer = login.connection.server
            guard let found = login.run else { return [] }
            let leftBehind = found.start == self.run?.start ? [] : exchange(&self.members, with: [])
            self.run = found
            self.members = (self.members + [Member(session: session)]).filter { $0.session != nil }
            self.nextCheck = found.lineage == nil ? nil : .now + Limits.endpointCheckInterval
            return leftBehind.compactMap(\.session)
        }
    }

    /// Returns the start of a server that accepts writes, and no row otherwise.
    private static let question = """
        SELECT \(PrimaryRun.startExpression) \
        WHERE NOT pg_catalog.current_setting('transaction_read_only')::pg_catalog.bool
        """
    private static let readOnly = PostgresFailure("the server is a standby, or read-only", state: "25006")
    private static let formerPrimary = PostgresFailure(
        "a former primary accepts writes; stop it, or restart this program if it is the primary again"
    )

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
        var plan = Plan(
            servers: servers,
            secondsPerHost: chosen > 0 ? max(2, chosen) : 0,
            allowsServerWithoutTLS: self.endpoint.allowsServerWithoutTLS && servers.count == 1
        )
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
        let login: Login
        do { login = try self.search(by: plan) } catch {
            if error.isRefusal { self.state.withLock { $0.nextCheck = nil } }
            throw error
        }
        // Another login may have found the successor meanwhile.
        let leftBehind = self.state.withLock { $0.isOfFormerPrimary(login) ? nil : $0.move(to: login, adding: session) }
        guard let leftBehind else { throw Self.formerPrimary }
        for session in leftBehind { session.retire() }
        return login.connection
    }

    /// Begins a login at the present address on another thread, if the last one is old.
    func checkIfDue() {
        let isDue = self.state.withLock { state in
            guard let next = state.nextCheck, next <= .now else { return false }
            state.nextCheck = nil
            return true
        }
        guard isDue else { return }
        DispatchQueue(label: "holdfast.postgres.check").async { self.check() }
    }

    /// Moves the sessions if their address leads to the successor of their server.
    private func check() {
        let outcome = self.logIn(by: self.plan().only(0))
        // Servers count failed logins, and ban their address. The checks go on when a login of the pool has succeeded.
        if case .failure(let failure) = outcome, failure.isRefusal { return }
        let leftBehind = self.state.withLock { state -> [LibpqSession] in
            state.nextCheck = .now + Limits.endpointCheckInterval
            guard case .success(let login) = outcome, let present = state.run, login.run?.succeeds(present) == true
            else { return [] }
            return state.move(to: login, adding: nil)
        }
        for session in leftBehind { session.retire() }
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
            let outcome: Result<Login, PostgresFailure>
            do throws(Libpq.LoginFailure) {
                let connection = try self.connect(to: kind ?? "any", by: plan)
                guard kind == nil else { return Login(connection: connection, run: nil) }
                outcome = self.accept(connection, by: plan)
                server = connection.server
            } catch {
                outcome = .failure(error.cause)
                server = error.server
            }
            let passed = (plan.index(of: server) ?? 0) + 1
            plan.pass(passed)
            untried -= passed
            hasUnreachable = hasUnreachable || passed > 1
            switch outcome {
            case .success(let login): return try self.confirm(login, against: (0..<max(0, untried)).map(plan.only))
            case .failure(let failure): failures.append(failure)
            }
        }
        let failure = Self.summary(of: failures, hasUnreachable: hasUnreachable)
        guard failures.contains(where: { $0.state == Self.readOnly.state }) else { throw failure }
        // Only libpq can go through the addresses of one name.
        guard case .success(let login) = self.logIn(to: "read-write", by: plan) else { throw failure }
        return login
    }

    /// Returns the login to the one server that accepts writes; the other hosts are only asked if that server is new.
    ///
    /// A host that is down does not count, and neither does another way to the same server.
    private func confirm(_ first: Login, against others: [Plan]) throws(PostgresFailure) -> Login {
        guard first.run != nil, first.run?.start != self.state.withLock({ $0.run?.start }) else { return first }
        var chosen = first
        for plan in others {
            guard case .success(let rival) = self.logIn(by: plan), let start = rival.run?.start,
                start != chosen.run?.start
            else { continue }
            // A planned failover may have come between the two logins.
            if case .success = self.accept(chosen.connection, by: plan) {
                let hosts = [chosen, rival].map { $0.connection.server.joined(separator: ":") }
                throw PostgresFailure(
                    "two primaries accept writes, \(hosts[0]) and \(hosts[1]); stop the former one, or make it a standby",
                    state: PostgresFailure.misconfigured
                )
            }
            chosen = rival
        }
        return chosen
    }

    private func logIn(to kind: String = "any", by plan: Plan) -> Result<Login, PostgresFailure> {
        do { return self.accept(try self.connect(to: kind, by: plan), by: plan) } catch { return .failure(error.cause) }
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
            guard plan.allowsServerWithoutTLS, error.cause.lacksTLS, sslMode.isEmpty else { throw error }
            return try self.connect(to: kind, by: plan, sslMode: "disable")
        }
    }

    /// Accepts the server of a connection if it answers in time that it accepts writes, unless it is a former primary.
    private func accept(_ connection: Libpq, by plan: Plan) -> Result<Login, PostgresFailure> {
        Result { () throws(PostgresFailure) in
            let login = Login(connection: connection, run: try self.run(behind: connection, within: plan.patience))
            guard !self.state.withLock({ $0.isOfFormerPrimary(login) }) else { throw Self.formerPrimary }
            return login
        }
    }

    /// Returns the run of a server that accepts writes; `nil` if the role may not ask for its start.
    private func run(behind connection: Libpq, within limit: Duration) throws(PostgresFailure) -> PrimaryRun? {
        let start: String?
        do { start = try connection.answer(to: Self.question, within: limit).first } catch {
            guard error.deniesStartOfServer else { throw error }
            guard try connection.answer(to: "SHOW transaction_read_only", within: limit) == ["off"] else {
                throw Self.readOnly
            }
            return nil
        }
        guard let start else { throw Self.readOnly }
        if let known = self.state.withLock({ $0.run }), known.start == start { return known }
        do {
            let row = try connection.answer(to: PrimaryRun.Lineage.question, within: limit).first
            return PrimaryRun(start: start, lineage: row.flatMap(PrimaryRun.Lineage.init))
        } catch {
            // The role may lack the right, and a server with another storage has no such log.
            guard error.isRefusal || !error.endsSession else { throw error }
            return PrimaryRun(start: start, lineage: nil)
        }
    }
}
