// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastPostgresClient

/// The statement has no `?`, `%` or `:`, which drivers take for parameters, and users' text is in hexadecimal. It runs
/// in the user's search path, so each function and type has its schema. `fence_statement.sql` explains its form.
extension PostgresLockStore: TransactionalStore {
    static let outsideMessage = "a fence is void outside a transaction"
    static let repeatMessage = LockError.completedBefore.message

    package var database: String { self.pool.description }

    package func fenceStatement(for grants: [Grant], recording record: CommitRecord?) throws(LockError) -> String {
        let resources = grants.map { Hex.text(of: Array($0.resource.name.utf8)) }
        let tokens = grants.map { "\($0.fencingToken.rawValue)" }
        let command = record.map { LockCommand.complete(grants[0].resource, with: $0) } ?? ""
        return """
            INSERT INTO \(self.schema).lock_no_rows SELECT WHERE \(self.schema).lock_fence_v4(\
            CAST('{\(UInt64.random(in: 0 ... .max))}' AS \(self.schema).lock_in_transaction[]), \
            CAST('{\(resources.joined(separator: ","))}' AS pg_catalog.text[]), \
            CAST('{\(tokens.joined(separator: ","))}' AS bigint[]), \
            CAST('\(Hex.text(of: Array(command.utf8)))' AS pg_catalog.text), \
            CAST('\(Hex.text(of: record?.content ?? []))' AS pg_catalog.text))
            """
    }

    package func misuse(shownBy error: any Error) -> LockError? {
        let text = "\(error) \(String(reflecting: error))"
        if text.contains(Self.outsideMessage) {
            return LockError(.invalidArgument, Self.outsideMessage, underlying: error)
        }
        if text.contains("lock_no_rows"), text.contains("does not exist") {
            let command = "holdfast sql --schema \(self.pool.settings.schema)"
            return LockError(
                .storeRefused,
                "the fence is not installed; run the output of `\(command)`",
                underlying: error
            )
        }
        return text.contains(Self.repeatMessage) ? LockError(.fenced, Self.repeatMessage, underlying: error) : nil
    }

    package func blockingTransaction(of resource: Resource) async throws -> String? {
        // A program that only looks can find no tables, or those of an earlier version.
        guard self.pool.lastInstallation(of: LockSchema.script)?.hasAllSteps == true else { return nil }
        do {
            let sessions = try await self.pool.call(
                PostgresStatement("lock_blockers_v3($1)", binding: [resource.name]),
                of: LockSchema.script,
                installs: false
            )
            return sessions.first { !$0.isEmpty }.map(LockReply.transaction)
        } catch {
            throw self.error(for: error)
        }
    }

    var schema: String { "\"\(self.pool.settings.schema)\"" }
}

extension CommitRecord {
    /// The last argument of `lock_complete_v3`.
    var content: [UInt8] {
        switch self {
        case .job(let job, _): Array(job.text.utf8)
        case .completion: []
        case .value(let value): value.payload
        }
    }
}
