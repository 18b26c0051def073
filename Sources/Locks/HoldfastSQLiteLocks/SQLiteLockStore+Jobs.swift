// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem

extension SQLiteLockStore: JobStore {
    package func jobs(named names: [Resource]) async throws -> [Resource: StoredJob] {
        try await self.perform { transaction in try names.reduce(into: [:]) { $0[$1] = try transaction.job(named: $1) }
        }
    }

    package func write(_ job: StoredJob, under grant: GrantKey, keptFor retention: Duration) async throws -> Bool {
        try await self.perform(isDurable: true) { try $0.write(job, under: grant, keptFor: retention) }
    }

    package func jobs() async throws -> [Resource: StoredJob] { try await self.perform { try $0.jobs() } }
}

/// The table of schedules, which outlasts a reboot, and therefore expires by the time of day.
///
/// It is not part of the schema version: programs that do not know it ignore it. It is created when it is first needed.
extension LockTransaction {
    private static let jobTable = """
        CREATE TABLE jobs (resource TEXT PRIMARY KEY, record TEXT NOT NULL, expires INTEGER NOT NULL) STRICT, WITHOUT ROWID;
        CREATE INDEX job_ends ON jobs (expires);
        """

    private func hasJobTable() throws -> Bool {
        try self.integer("SELECT count(*) FROM sqlite_master WHERE name = 'jobs'") > 0
    }

    fileprivate func job(named name: Resource) throws -> StoredJob? {
        guard try self.hasJobTable() else { return nil }
        return try self.database.first(
            "SELECT record FROM jobs WHERE resource = ? AND expires > ?",
            binding: [name.name, WallClock.milliseconds]
        ) { $0.text(0) }.flatMap(StoredJob.init)
    }

    fileprivate func jobs() throws -> [Resource: StoredJob] {
        guard try self.hasJobTable() else { return [:] }
        var jobs: [Resource: StoredJob] = [:]
        let select = "SELECT resource, record FROM jobs WHERE expires > ?"
        try self.database.forEachRow(of: select, binding: [WallClock.milliseconds]) { row in
            if let name = try? Resource(row.text(0)) { jobs[name] = StoredJob(text: row.text(1)) }
            return true
        }
        return jobs
    }

    fileprivate func write(_ job: StoredJob, under grant: GrantKey, keptFor retention: Duration) throws -> Bool {
        let (name, now) = (grant.resource.name, WallClock.milliseconds)
        guard let holder = try self.grant(grant.id, of: name), holder.expires > self.now else { return false }
        guard job.replaces(try self.job(named: grant.resource)) else { return true }
        if try !self.hasJobTable() { try self.database.runOnce(Self.jobTable) }
        try self.database.run("DELETE FROM jobs WHERE expires <= ?", binding: [now])
        try self.database.run(
            "REPLACE INTO jobs VALUES (?, ?, ?)",
            binding: [name, job.text, now + retention.millisecondsRoundedUp]
        )
        return true
    }
}
