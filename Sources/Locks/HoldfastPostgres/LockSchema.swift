// SPDX-License-Identifier: Apache-2.0

import HoldfastPostgresClient

/// The tables and functions of locks, and of the records of schedules.
enum LockSchema {
    /// The marker of the records of schedules, which an installation of version 1 can lack.
    static let jobs = "job_run_v1"
    /// The marker of the records of `once`.
    static let version3 = "lock_complete_v3"
    /// The marker of plain holds, and of the keys by which a fence is found.
    static let version2 = "lock_run_v2"

    static let script = PostgresScript(
        steps: [
            .init(marker: "lock_run_v1", files: [PackageResources.tables_sql]),
            .init(marker: Self.jobs, files: [PackageResources.job_table_sql]),
            .init(marker: Self.version2, files: [PackageResources.version2_sql]),
            .init(marker: Self.version3, files: [PackageResources.version3_sql]),
        ],
        functions: [
            PackageResources.rules_sql, PackageResources.parse_sql, PackageResources.plain_sql,
            PackageResources.fence_sql, PackageResources.reads_sql, PackageResources.commands_sql,
            PackageResources.run_sql, PackageResources.queries_sql, PackageResources.jobs_sql,
            PackageResources.completion_sql, PackageResources.fence_statement_sql, PackageResources.compatibility_sql,
        ],
        mainTable: "lock_requests",
        hasLoggedTables: true,
        ownDefects: PackageResources.fence_defects_sql
    )

    /// Returns the number in the names of the functions to call.
    static func version(of installation: PostgresInstallation) -> Int { installation.has(Self.version2) ? 2 : 1 }
}
