// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastPostgresClient

/// The fence for the SQL of 0.5 and earlier, while the log asks for its migration.
///
/// Locks work on each released version of the SQL until its owner migrates it, so no version deletes this file.
///
/// It is a `DO` block, of which `pg_stat_statements` keeps each one.
///
/// No function tells whether a transaction block is open. But PL/pgSQL never allows `COMMIT` in a block with an exception
/// handler, and gives one reason inside a transaction block and another outside. `EXECUTE` always counts as inside, so the
/// two messages are compared, in any language.
extension PostgresLockStore {
    /// Makes the server end a long statement of this transaction, and with it the fence, when its client has gone.
    ///
    /// The setting needs PostgreSQL 14, and Windows refuses it.
    private static let connectionCheck = """
        BEGIN PERFORM pg_catalog.set_config('client_connection_check_interval', '250ms', true)
        WHERE pg_catalog.current_setting('client_connection_check_interval', true) OPERATOR(pg_catalog.=) '0';
        EXCEPTION WHEN invalid_parameter_value THEN NULL; END;
        """

    func fenceBeforeMigration(for grants: [Grant], recording record: CommitRecord?) throws(LockError) -> String {
        var steps = grants.map(self.check)
        if let record { steps[0] = try self.completion(of: grants[0], with: record) }
        return """
            DO $holdfast$ DECLARE reason pg_catalog.text; BEGIN
            BEGIN COMMIT; EXCEPTION WHEN invalid_transaction_termination THEN reason = SQLERRM; END;
            BEGIN EXECUTE 'DO ''BEGIN COMMIT; END'''; EXCEPTION WHEN invalid_transaction_termination THEN
            IF reason OPERATOR(pg_catalog.<>) SQLERRM THEN
            RAISE SQLSTATE '25P01' USING MESSAGE = \(Self.text(Self.outsideMessage)); END IF; END;
            \(Self.connectionCheck)
            \(steps.joined(separator: "\n"))
            END $holdfast$
            """
    }

    private func check(_ grant: Grant) -> String { "PERFORM \(self.schema).check(\(Self.arguments(for: grant)));" }

    private func completion(of grant: Grant, with record: CommitRecord) throws(LockError) -> String {
        guard self.hasVersion3 else { return try self.completionBeforeMigration(of: grant, with: record) }
        let command = Self.text(LockCommand.complete(grant.resource, with: record))
        return
            "PERFORM \(self.schema).lock_complete_v3(\(Self.arguments(for: grant)), \(command), \(Self.bytes(record.content)));"
    }

    /// Does the work of `lock_complete_v3` with the tables of version 2.
    private func completionBeforeMigration(of grant: Grant, with record: CommitRecord) throws(LockError) -> String {
        let change: String
        switch record {
        case .job(let job, let retention):
            change = """
                INSERT INTO \(self.schema).job_records AS known VALUES (\(Self.text(grant.resource.name)), \(Self.text(job.text)),
                clock_timestamp() + \(retention.components.seconds) * interval '1 second')
                ON CONFLICT (name) DO UPDATE SET record = excluded.record, expires = excluded.expires
                WHERE left(known.record, 32) COLLATE "C" < left(excluded.record, 32);
                """
        case .completion(let request):
            let arguments = "\(Self.text(LockCommand.acquire(request))), text '\(self.mailbox.name)', bigint '0'"
            change = """
                PERFORM WHERE starts_with(coalesce(\(self.schema).lock_plain_v2(\(arguments)),
                \(self.schema).lock_apply_v2(\(arguments), 1)), 'granted');
                """
        case .value:
            let command = "holdfast sql --schema \(self.pool.settings.schema)"
            throw LockError(.unsupported, "\(self.pool) cannot store a response yet; run the output of `\(command)`")
        }
        return """
            \(self.check(grant))
            DECLARE path pg_catalog.text = pg_catalog.current_setting('search_path'); BEGIN
            PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
            \(change)
            IF NOT FOUND THEN RAISE SQLSTATE 'HF002' USING MESSAGE = \(Self.text(Self.repeatMessage)); END IF;
            PERFORM \(self.schema).lock_durable_v2(), set_config('search_path', path, true); END;
            """
    }

    private static func arguments(for grant: Grant) -> String {
        "\(Self.text(grant.resource.name)), CAST(\(grant.fencingToken.rawValue) AS bigint)"
    }

    private static func text(_ value: String) -> String {
        "pg_catalog.convert_from(\(Self.bytes(Array(value.utf8))), 'UTF8')"
    }

    private static func bytes(_ value: [UInt8]) -> String { "pg_catalog.decode('\(Hex.text(of: value))', 'hex')" }
}
