// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Foundation
import Holdfast
import HoldfastPostgresClient
import HoldfastTestSupport
import HoldfastTesting

/// A schedule and messages whose effects commit together with their records.
///
/// The database is the judge: a failover loses an effect and its record together. No unique key hides a repeat.
struct CommitWork: Sendable {
    static let kinds = ["job", "message"]
    static let tables = "CREATE TABLE begun (name text); CREATE TABLE result (name text)"
    /// Describes all work that has not exactly one result; the last run may have been cut short.
    static let wrongResults = """
        WITH expected AS (
            SELECT name FROM result UNION SELECT name FROM begun WHERE name < (SELECT max(name) FROM begun)
            UNION SELECT left(name, -5) FROM holdfast.lock_resources WHERE name LIKE '%/commit/%/done' AND holders > 0
        )
        SELECT format('%s has %s results', expected.name, count(result.name))
        FROM expected LEFT JOIN result ON result.name = expected.name GROUP BY expected.name HAVING count(result.name) <> 1
        UNION ALL SELECT 'no run has committed' WHERE NOT EXISTS (SELECT FROM result JOIN begun USING (name))
        """

    let worker: Worker
    let locks: LockService
    let name: Resource
    let transactions: FencedTransactions

    /// Handles a message of the last eight seconds, and returns whether that has succeeded.
    func consume() async -> Bool {
        let message =
            "\(self.name.name)/\(Int(self.worker.order.shared.now / .milliseconds(200)) - self.worker.random(40))"
        do {
            try await self.locks.once(Resource(message), keptFor: .seconds(300)) { lease in
                try await self.commit(message, ofKind: "message", under: lease)
            }
            return true
        } catch {
            if error is LockError { self.worker.examine(error, of: self.name) }
            // The statement fails until the tables are migrated.
            try? await Task.sleep(for: .milliseconds(500))
            return false
        }
    }

    /// Runs the schedule until the task is cancelled.
    func runSchedule() async {
        let options = ScheduleOptions(retries: 1000, retryDelay: .milliseconds(10))
        do {
            try await self.locks.runScheduled(self.name, every: .interval(.seconds(1)), options: options) { run in
                let job = JobWork.job(of: self.name, at: run.time)
                try await self.transactions.transaction { sql in
                    try await run.lease.fence { _ = try await sql.send($0) }
                    _ = try await sql.send("INSERT INTO begun VALUES (\(job.sqlLiteral)); COMMIT")
                }
                try await self.commit(job, ofKind: "job", under: run.lease)
            }
        } catch {
            if !Task.isCancelled { self.worker.journal.record(.failed("the schedule has ended: \(error)")) }
        }
    }

    private func commit(_ work: String, ofKind kind: String, under lease: Lease) async throws {
        try await self.transactions.transaction { sql in
            try await lease.fenceAndComplete { _ = try await sql.send($0) }
            _ = try await sql.send("INSERT INTO result VALUES (\(work.sqlLiteral))")
            if self.worker.random(3) == 0 { try await self.failSometimes(in: kind) }
            _ = try await sql.send("COMMIT")
        }
        self.worker.journal.record(.finished(job: work))
        try await self.failSometimes(in: kind)
    }

    /// Waits to be killed if the driver asks for that, and sometimes throws, as after a lost reply.
    private func failSometimes(in kind: String) async throws {
        let order = self.worker.order
        if rename(order.commitFile(of: kind), order.commitFile(of: order.name)) == 0 {
            try await Task.sleep(for: .seconds(1))
        }
        if self.worker.random(8) == 0 { throw Failure("the connection is lost") }
    }
}
