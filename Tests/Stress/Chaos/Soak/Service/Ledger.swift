// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastHummingbird
import HoldfastKit
import Hummingbird
import ShopAPI

/// Payments, messages, jobs and a leader, which write in fenced transactions as in Docs/Locks/Fencing.md and Jobs.md.
///
/// No table has a unique key that would hide a repeat from the judge.
struct Ledger {
    /// The first statement of a transaction.
    private typealias Check = (Connection) async throws -> Void

    private static let levels = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]
    /// Whether a payment leaves its response to the middleware, which the judge has to notice.
    private static let isMutant = ProcessInfo.processInfo.environment["SOAK_MUTANT"] == "response"

    let holdfast: HoldfastService
    let database: Database
    /// Whether the locks are in the same database as the tables.
    let hasLocks: Bool

    func addRoutes(to router: Router<BasicRequestContext>) throws {
        var options = IdempotencyOptions()
        options.keptFor = .seconds(Shop.retention)
        let persist = try self.holdfast.persistDriver("payments")
        router.group("payments/:account")
            .add(
                middleware: IdempotencyKey(persist, locks: self.holdfast.locks, options: options) { _, context in
                    try context.parameters.require("account")
                }
            )
            .post(":key") { request, context in
                let account = try context.parameters.require("account", as: Int.self)
                do {
                    try await self.pay(context.parameters.require("key"), from: account, for: request)
                } catch let error as LockError where error.httpRetryAfter != nil {
                    // The lock of the account comes before the effect, which the middleware cannot know.
                    return try error.response(from: request, context: context)
                }
                // As for sending a receipt, so that kills fall between the commit and the response.
                if self.hasLocks { try await Task.sleep(for: .milliseconds(100)) }
                return Self.receipt(for: request)
            }
        router.post("messages/:key") { request, context in
            let key = try context.parameters.require("key")
            try await self.holdfast.locks.once("shop/messages/\(key)", keptFor: .seconds(Shop.retention)) { lease in
                try await self.transaction(checkedBy: self.completion(of: lease)) {
                    try await self.book(key, for: request, on: $0)
                }
            }
            return HTTPResponse.Status.ok
        }
    }

    func addJobs(ofRelease release: Int) throws {
        for (job, interval) in Shop.jobs(inRelease: release) {
            try self.holdfast.schedule(
                "\(job)",
                every: .interval(.seconds(interval)),
                options: ScheduleOptions(missed: .runLast, atMost: .seconds(8))
            ) {
                run in
                try await Task.sleep(for: .milliseconds(500))
                try await self.commit(run)
            }
        }
        try self.holdfast.lead("shop/indexer") { term in
            while true {
                try await self.transaction(checkedBy: self.fence(term.token, of: "shop/indexer")) { sql in
                    try await sql.query("INSERT INTO heartbeat (token) VALUES ($1)", term.token.int64Value)
                }
                try await Task.sleep(for: .milliseconds(500))
            }
        }
    }

    /// Adds the replica's own job, and one that leaves its transaction open when `lost_connection` has a new row.
    func addJobsOfBackOffice(replica: Int, databaseURL url: String) throws {
        let schedule = try Schedule.interval(.seconds(Shop.intervalOfBackOffice))
        try self.holdfast.schedule("\(Shop.job(ofReplica: replica))", every: schedule) { try await self.commit($0) }
        try self.holdfast.schedule("\(Shop.exportJob)", every: schedule) { run in
            if try await self.database.query("SELECT 1 FROM lost_connection WHERE NOT has_happened").isEmpty {
                return try await self.commit(run)
            }
            // Nothing closes this connection, as when a firewall has dropped it.
            let sql = Connection(url: url)
            try await sql.open()
            try await sql.query("BEGIN")
            try await self.completion(of: run.lease)(sql)
            try await sql.query("SET idle_in_transaction_session_timeout = 0")
            try await sql.query("SET application_name = '\(Shop.exportJob)'")
            _ = try await self.database.query("UPDATE lost_connection SET has_happened = true")
            throw DatabaseError(state: "08006", message: "the connection was reset")
        }
    }

    /// Writes the result of a run, or notes that it had one already.
    static func writeResult(of run: ScheduledRun, on sql: Connection) async throws {
        let job = run.lease.resource.name
        let time = Int(run.time.timeIntervalSince1970)
        let isDone = try await !sql.query("SELECT 1 FROM result WHERE job = $1 AND time = $2", job, time).isEmpty
        try await sql.query("INSERT INTO \(isDone ? "repeat" : "result") VALUES ($1, $2)", job, time)
    }

    private func commit(_ run: ScheduledRun) async throws {
        try await self.transaction(checkedBy: self.completion(of: run.lease)) {
            try await Self.writeResult(of: run, on: $0)
        }
    }

    /// Asks a provider, and books the payment; only the lock keeps updates of the account apart.
    private func pay(_ key: String, from account: Int, for request: Request) async throws {
        let limit = Duration.seconds(Shop.accountTimeout)
        try await self.holdfast.locks.withLock("shop/accounts/\(account)", waitingAtMost: limit) { lease in
            try await Task.sleep(for: .seconds(Shop.timeOfProvider))
            try await self.transaction(checkedBy: self.fence(lease.fencingToken, of: lease.resource), level: account) {
                sql in
                let paid = try await sql.query("SELECT paid + 1 FROM account WHERE id = $1", account)[0][0]
                try await sql.query("UPDATE account SET paid = $1 WHERE id = $2", paid, account)
                try await self.book(key, for: request, on: sql)
                guard self.hasLocks, !Self.isMutant else { return }
                _ = try await request.fenceAndComplete(with: Self.receipt(for: request)) { try await sql.query($0) }
            }
        }
    }

    private func book(_ key: String, for request: Request, on sql: Connection) async throws {
        try await sql.query("INSERT INTO booking (key, request) VALUES ($1, $2)", key, Self.id(of: request))
    }

    /// A receipt names the call that has booked the payment.
    private static func receipt(for request: Request) -> Response {
        Response(status: .created, body: ResponseBody(byteBuffer: ByteBuffer(string: Self.id(of: request))))
    }

    private static func id(of request: Request) -> String {
        request.headers.first { $0.name.canonicalName == "x-request-id" }?.value ?? "0"
    }

    /// Runs a fenced transaction, and repeats it after a serialization failure.
    private func transaction(
        checkedBy check: Check,
        level: Int = 0,
        _ work: (Connection) async throws -> Void
    ) async throws {
        try await self.database.withConnection { sql in
            while true {
                do {
                    try await sql.query("BEGIN ISOLATION LEVEL \(Self.levels[level % Self.levels.count])")
                    try await check(sql)
                    try await work(sql)
                    try Task.checkCancellation()
                    try await sql.query("COMMIT")
                    return
                } catch {
                    // It fails only if the connection is lost, which ends the transaction too.
                    _ = try? await sql.query("ROLLBACK")
                    guard (error as? DatabaseError)?.state == "40001" else { throw error }
                    try await Task.sleep(for: .milliseconds(5))
                }
            }
        }
    }

    private func completion(of lease: Lease) -> Check {
        guard self.hasLocks else { return self.fence(lease.fencingToken, of: lease.resource) }
        return { sql in try await lease.fenceAndComplete { try await sql.query($0) } }
    }

    private func fence(_ token: FencingToken, of resource: Resource) -> Check {
        let statement =
            self.hasLocks
            ? "SELECT holdfast.check($1, $2)"
            : """
            INSERT INTO fence (name, token) VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET token = excluded.token \
            WHERE excluded.token >= fence.token RETURNING token
            """
        return { sql in
            guard try await !sql.query(statement, resource.name, token.int64Value).isEmpty else {
                throw DatabaseError(state: "", message: "a later holder has written")
            }
        }
    }
}
