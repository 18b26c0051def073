// SPDX-License-Identifier: Apache-2.0

import HoldfastPostgresClient

/// The tables and functions of locks, and of the records of schedules.
enum LockSchema {
    static let script = PostgresScript(
        steps: [
            .init(marker: "lock_run_v1", files: [PackageResources.tables_sql]),
            .init(marker: "job_run_v1", files: [PackageResources.job_table_sql]),
            .init(marker: "lock_run_v2", files: [PackageResources.version2_sql]),
            .init(marker: "lock_complete_v3", files: [PackageResources.version3_sql]),
        ],
        functions: [
            PackageResources.rules_sql, PackageResources.parse_sql, PackageResources.plain_sql,
            PackageResources.fence_sql, PackageResources.reads_sql, PackageResources.commands_sql,
            PackageResources.run_sql, PackageResources.queries_sql, PackageResources.jobs_sql,
            PackageResources.completion_sql, PackageResources.fence_statement_sql, PackageResources.marker_sql,
        ],
        mainTable: "lock_requests",
        hasLoggedTables: true,
        ownDefects: PackageResources.fence_defects_sql
    )
}
