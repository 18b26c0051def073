// SPDX-License-Identifier: Apache-2.0

import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport

/// A primary behind an endpoint, and its standby; the database has the products too.
struct PostgresWorld: World {
    private let kind: WorldChange
    private let primary: PostgresServer
    private let standby: PostgresServer
    private let endpoint: FaultProxy
    private let dump: String

    init(_ kind: WorldChange, in directory: String) async throws {
        self.kind = kind
        self.primary = try await PostgresServer()
        self.standby = try await PostgresServer(following: self.primary)
        self.endpoint = try FaultProxy(to: self.primary.port, isFramed: false)
        self.dump = "\(directory)/dump"
    }

    var url: String { self.primary.url(through: [self.endpoint.port], timeout: "2s") }
    var database: String? { self.url }

    func backUp() async throws { try await self.run("pg_dump", with: "--create --file \(self.dump) shop") }

    func change() async throws {
        switch self.kind {
        case .restored:
            try await self.run("psql", with: "-c 'DROP DATABASE shop WITH (FORCE)'")
            try await self.run("psql", with: "--file \(self.dump)")
        case .schemaDropped:
            // A statement of the service can be chosen as the survivor of a deadlock.
            try await require("the schema is dropped") {
                try await self.primary.execute("DROP SCHEMA holdfast CASCADE").isEmpty
            }
        default:
            let position = try await self.primary.execute("SELECT pg_current_wal_lsn()").joined()
            try await require("the standby has caught up") {
                try await self.standby.execute("SELECT pg_last_wal_replay_lsn() >= '\(position)'") == ["t"]
            }
            try await self.standby.promote()
            self.endpoint.leadNewConnections(to: self.standby.port)
            if self.kind == .demoted { try await self.primary.set("default_transaction_read_only", to: "on") }
        }
    }

    private func run(_ program: String, with arguments: String) async throws {
        let login = "-h 127.0.0.1 -p \(self.primary.port) -U postgres"
        try await ChildProcess.shell("\(try PostgresServer.programs())/\(program) \(login) \(arguments)")
    }
}
