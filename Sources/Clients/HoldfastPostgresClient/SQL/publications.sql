-- SPDX-License-Identifier: Apache-2.0
-- The publications that carry the tables of Holdfast, or would. A subscriber stops at a table or column that it lacks.
-- Those of a whole schema are found by their dependency, because their catalog is missing before PostgreSQL 15.
SELECT pubname::text FROM pg_catalog.pg_publication AS p WHERE puballtables OR EXISTS (
    SELECT FROM pg_catalog.pg_publication_tables AS t
    WHERE t.pubname = p.pubname AND schemaname = 'holdfast' AND tablename IN ('lock_resources', 'job_records')
) OR EXISTS (
    SELECT FROM pg_catalog.pg_depend AS own JOIN pg_catalog.pg_depend AS other USING (classid, objid)
        JOIN pg_catalog.pg_namespace AS n ON n.tableoid = other.refclassid AND n.oid = other.refobjid
    WHERE own.refclassid = p.tableoid AND own.refobjid = p.oid AND n.nspname = 'holdfast'
)
