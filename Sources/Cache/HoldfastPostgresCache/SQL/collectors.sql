-- SPDX-License-Identifier: Apache-2.0
-- The watched tables that lack a collector, as rows of defects.sql.
SELECT format('the change feed cannot tell the rows of %s (owner %s) apart', c.oid::regclass, relowner::regrole), false,
    format('SELECT holdfast.cache_add_collectors_v2(%s::regclass)', c.oid),
    has_table_privilege(c.oid, 'TRIGGER') AND has_schema_privilege(relnamespace, 'USAGE')
FROM pg_class AS c WHERE relpersistence <> 't' AND EXISTS (SELECT FROM installed WHERE proname = 'cache_collect_v2') AND c.oid IN (
    SELECT tgrelid FROM pg_trigger AS sender JOIN installed ON installed.oid = tgfoid AND proname = 'cache_changed_v1'
        JOIN unnest('{insert,delete,update}'::text[]) AS event ON tgname = 'holdfast' || '_' || event
    WHERE tgnargs > 0
        AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = sender.tgrelid AND tgname = 'holdfast' || '_collect_' || event)
)
