// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastPostgresClient

extension PostgresLockStore: JobStore {
    /// Creates the queue in which the commands of all schedules share one connection.
    static func jobBatcher(on pool: PostgresPool, for mailbox: Mailbox) -> WriteBatcher {
        let commands = BlockedRows.Commands(of: LockSchema.script, trial: "holdfast.job_run_v1($1)") {
            $0.hasPrefix("write\t") ? LockCommand.name(in: $0) : nil
        }
        return WriteBatcher(avoiding: BlockedRows(of: commands, in: pool, priority: .lock)) {
            batch,
            timeout throws(PostgresFailure) in
            let argument = timeout.applied(before: batch.lines.sqlLiteral)
            let writes = batch.lines.contains("write\t")
            do throws(PostgresFailure) {
                let call = PostgresStatement("job_run_v1(\(argument))").reportingServer { mailbox.note(server: $0) }
                return try await pool.call(call, of: LockSchema.script, installs: writes, turn: batch.turn)
            } catch {
                guard error.isNotInstalled, pool.settings.installs, !writes else { throw error }
                return Array(repeating: "", count: batch.count)
            }
        }
    }

    package func timeOfDay() async throws -> Duration? {
        do {
            let rows = try await self.pool.query("SELECT (date_part('epoch', clock_timestamp()) * 1000)::bigint")
            return rows.first.flatMap { Int64($0) }.map { .milliseconds($0) }
        } catch {
            throw self.error(for: error)
        }
    }

    package func jobs(named names: [Resource]) async throws -> [Resource: StoredJob] {
        try await self.readJobs(names.map { "read\t\($0.name)" })
    }

    package func jobs() async throws -> [Resource: StoredJob] { try await self.readJobs(["list"]) }

    package func write(_ job: StoredJob, under grant: GrantKey, keptFor retention: Duration) async throws -> Bool {
        let fields = ["write", grant.resource.name, grant.id.secret, String(retention.nanoseconds / 1000), job.text]
        return try await self.sendJobCommands([fields.joined(separator: "\t")])[0] == "held"
    }

    private func readJobs(_ commands: [String]) async throws -> [Resource: StoredJob] {
        var jobs: [Resource: StoredJob] = [:]
        for line in try await self.sendJobCommands(commands).flatMap({ $0.parts(between: "\n") }) {
            let parts = line.parts(between: "\t", most: 2)
            if parts.count == 2, let name = try? Resource(parts[0]) { jobs[name] = StoredJob(text: parts[1]) }
        }
        return jobs
    }

    private func sendJobCommands(_ commands: [String]) async throws -> [String] {
        do { return try await self.jobCommands.send(commands) } catch { throw self.jobError(for: error) }
    }

    /// A role that can use locks but not the records of schedules goes on without them.
    private func jobError(for failure: PostgresFailure) -> LockError {
        guard failure.isNotInstalled || failure.state == "42501" else { return self.error(for: failure) }
        return LockError(
            .unsupported,
            "\(self.pool) keeps no records of schedules for this role; let the owner of the tables run the output of "
                + "`holdfast sql --schema \(self.pool.settings.schema) --grant ROLE`",
            underlying: failure
        )
    }
}
