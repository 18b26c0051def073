// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastPostgresClient

/// The statement has no `?`, `%` or `:`, which drivers take for parameters, and users' text is in hexadecimal.
///
/// No function tells whether a transaction block is open. But PL/pgSQL never allows `COMMIT` in a block with an exception
/// handler, and gives one reason inside a transaction block and another outside. `EXECUTE` always counts as inside, so the
/// two messages are compared, in any language.
extension PostgresLockStore: TransactionalStore {
    private static let outsideMessage = "a fence is void outside a transaction"
    private static let repeatMessage = "this or an earlier transaction has completed this work"

    package func fenceStatement(for grant: Grant, recording record: CommitRecord?) -> String {
        """
        DO $holdfast$ DECLARE reason text; BEGIN
        BEGIN COMMIT; EXCEPTION WHEN invalid_transaction_termination THEN reason = SQLERRM; END;
        BEGIN EXECUTE 'DO ''BEGIN COMMIT; END'''; EXCEPTION WHEN invalid_transaction_termination THEN
        IF reason <> SQLERRM THEN RAISE SQLSTATE '25P01' USING MESSAGE = \(Self.text(Self.outsideMessage)); END IF; END;
        PERFORM \(self.schema).check(\(Self.text(grant.resource.name)), CAST(\(grant.fencingToken.rawValue) AS bigint));
        \(record.map { self.write($0, of: grant.resource) } ?? "")
        END $holdfast$
        """
    }

    package func misuse(shownBy error: any Error) -> LockError? {
        let text = "\(error) \(String(reflecting: error))"
        if text.contains(Self.outsideMessage) {
            return LockError(.invalidArgument, Self.outsideMessage, underlying: error)
        }
        return text.contains(Self.repeatMessage) ? LockError(.fenced, Self.repeatMessage, underlying: error) : nil
    }

    private var schema: String { "\"\(self.pool.settings.schema)\"" }

    private func write(_ record: CommitRecord, of name: Resource) -> String {
        let change: String
        switch record {
        case .job(let job, let retention):
            change = """
                INSERT INTO \(self.schema).job_records AS known VALUES (\(Self.text(name.name)), \(Self.text(job.text)),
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
        }
        return
            "\(change)\nIF NOT FOUND THEN RAISE SQLSTATE 'HF002' USING MESSAGE = \(Self.text(Self.repeatMessage)); END IF;"
    }

    private static func text(_ value: String) -> String {
        "convert_from(decode('\(Hex.text(of: Array(value.utf8)))', 'hex'), 'UTF8')"
    }
}
