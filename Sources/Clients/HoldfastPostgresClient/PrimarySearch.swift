// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// Connects to the server of a URL that accepts writes, and blocks its thread meanwhile.
///
/// libpq's `target_session_attrs` relies on what it is told at the login. PgBouncer repeats there what its server said
/// once, also after that has failed or changed its role. So each server is asked with a statement.
final class PrimarySearch: Sendable {
    /// The servers to try, from the URL, the environment and the service file.
    struct Plan {
        var servers: [(host: String, address: String, port: String)]
        /// 0 for no limit.
        let secondsPerHost: Int

        /// Turns the list so that it begins with the server of a connection, or some steps after it.
        fileprivate mutating func begin(at server: [String], plus steps: Int = 0) {
            let index = self.servers.firstIndex {
                [$0.host.isEmpty ? $0.address : $0.host, $0.port.isEmpty ? "5432" : $0.port]
                    == server.map { $0.isEmpty ? "5432" : $0 }
            }
            let count = (index ?? 0) + steps
            self.servers = Array(self.servers.dropFirst(count) + self.servers.prefix(count))
        }
    }

    private static let readOnly = PostgresFailure("the server is a standby, or read-only", state: "25006")

    /// The timeout of a statement.
    let timeout: Duration
    private let endpoint: PostgresURL.Endpoint
    /// The server of the last connection is tried first, so that a dead one before it costs one timeout.
    private let lastServer = Mutex<[String]>([])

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
        plan.begin(at: self.lastServer.withLock { $0 })
        return plan
    }

    func connection(by plan: Plan) throws(PostgresFailure) -> Libpq {
        let connection = try self.search(by: plan)
        self.lastServer.withLock { $0 = connection.server }
        return connection
    }

    private func search(by plan: Plan) throws(PostgresFailure) -> Libpq {
        if let kind = Libpq.parse(self.endpoint.url)?["target_session_attrs"],
            !["read-write", "primary"].contains(kind)
        {
            return try self.connect(to: kind, by: plan)
        }
        var (plan, failure) = (plan, Self.readOnly)
        var asked: Set<[String]> = []
        for _ in plan.servers {
            let connection = try self.connect(to: "any", by: plan)
            do { return try self.writable(connection, by: plan) } catch { failure = error }
            guard asked.insert(connection.server).inserted else { break }
            // libpq takes the first host that it reaches.
            plan.begin(at: connection.server, plus: 1)
        }
        guard failure.state == Self.readOnly.state else { throw failure }
        // Only libpq can go through the addresses of one name.
        return try self.writable(self.connect(to: "read-write", by: plan), by: plan)
    }

    private func connect(to kind: String, by plan: Plan, sslMode: String = "") throws(PostgresFailure) -> Libpq {
        func list(_ values: [String]) -> String { values.allSatisfy(\.isEmpty) ? "" : values.joined(separator: ",") }
        do {
            return try Libpq([
                "fallback_application_name": "holdfast", "connect_timeout": "\(plan.secondsPerHost)",
                "keepalives_idle": "30", "dbname": self.endpoint.url, "client_encoding": "UTF8",
                "target_session_attrs": kind, "sslmode": sslMode, "host": list(plan.servers.map(\.host)),
                "hostaddr": list(plan.servers.map(\.address)), "port": list(plan.servers.map(\.port)),
            ])
        } catch {
            guard self.endpoint.allowsServerWithoutTLS, error.lacksTLS, sslMode.isEmpty, plan.servers.count == 1 else {
                throw error
            }
            return try self.connect(to: kind, by: plan, sslMode: "disable")
        }
    }

    /// Returns a connection if its server answers in time that it accepts writes.
    private func writable(_ connection: Libpq, by plan: Plan) throws(PostgresFailure) -> Libpq {
        let limit = Duration.seconds(plan.secondsPerHost > 0 ? plan.secondsPerHost : 86_400)
        let deadline = ContinuousClock.now + limit
        try connection.send("SHOW transaction_read_only")
        while .now < deadline {
            _ = try connection.flush()
            var event = pollfd(fd: connection.socket, events: Int16(POLLIN), revents: 0)
            _ = unsafe poll(&event, 1, 20)
            try connection.receive()
            guard let rows = try connection.takeOutcome()?.get() else { continue }
            guard rows == ["off"] else { throw Self.readOnly }
            return connection
        }
        throw PostgresFailure("there is no answer after \(limit.brief)")
    }
}
