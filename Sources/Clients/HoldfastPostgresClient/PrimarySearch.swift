// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// Connects to the server of a URL that accepts writes, and blocks its thread meanwhile.
///
/// libpq's `target_session_attrs` relies on what it is told at the login. PgBouncer repeats there what its server said
/// once, also after that has failed or changed its role. So each server is asked with a statement.
struct PrimarySearch {
    private static let readOnly = PostgresFailure("the server is a standby, or read-only", state: "25006")

    let url: String
    let secondsPerHost: Int64

    func connection() throws(PostgresFailure) -> Libpq {
        if let kind = Libpq.parse(self.url)?["target_session_attrs"], !["read-write", "primary"].contains(kind) {
            return try self.connect(to: kind)
        }
        var lists: [String: [String]] = [:]
        var (attempts, failure) = (0, Self.readOnly)
        repeat {
            let connection = try self.connect(to: "any", lists: lists)
            do { return try self.writable(connection) } catch { failure = error }
            // libpq takes the first host that it reaches, so each one comes first once.
            for name in ["host", "hostaddr", "port"] {
                let list = (connection.options[name] ?? "").parts(between: ",")
                lists[name] = Array(list.dropFirst() + list.prefix(1))
            }
            attempts += 1
        } while lists.values.contains { $0.count > attempts }
        guard failure.state == Self.readOnly.state else { throw failure }
        // Only libpq can go through the addresses of one name.
        return try self.writable(self.connect(to: "read-write"))
    }

    private func connect(to kind: String, lists: [String: [String]] = [:]) throws(PostgresFailure) -> Libpq {
        func list(_ name: String) -> String { lists[name]?.joined(separator: ",") ?? "" }
        return try Libpq([
            "fallback_application_name": "holdfast", "connect_timeout": "\(self.secondsPerHost)",
            "keepalives_idle": "30", "dbname": self.url, "client_encoding": "UTF8", "target_session_attrs": kind,
            "host": list("host"), "hostaddr": list("hostaddr"), "port": list("port"),
        ])
    }

    /// Returns a connection if its server answers in time that it accepts writes.
    private func writable(_ connection: Libpq) throws(PostgresFailure) -> Libpq {
        let limit = Duration.seconds(self.secondsPerHost)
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
