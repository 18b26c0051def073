-- SPDX-License-Identifier: Apache-2.0
-- The watched tables whose collectors are missing or outdated, or whose senders can be skipped or are disabled, as rows of defects.sql.
-- No program renews a collector that works, because the writers of the table would wait for that.
SELECT format(CASE WHEN is_replaced THEN 'the triggers of the change feed on %s (owner %s) are outdated, which slows its writers'
    ELSE 'the change feed cannot tell the rows of %s (owner %s) apart' END, c.oid::regclass, relowner::regrole), false,
    format('SELECT holdfast.cache_add_collectors_v2(%s::regclass)', c.oid),
    NOT is_replaced AND has_table_privilege(c.oid, 'TRIGGER') AND has_schema_privilege(relnamespace, 'USAGE')
FROM pg_class AS c JOIN (
    SELECT relation, bool_and(is_replaced) AS is_replaced FROM (
@OUTDATED_COLLECTORS@
    ) AS outdated GROUP BY relation
) AS watched ON relation = c.oid
WHERE relpersistence <> 't' AND EXISTS (SELECT FROM installed WHERE proname = 'cache_collect_v2')
UNION ALL
SELECT format('the triggers of the change feed on %s (owner %s) miss imports with session_replication_role = replica', c.oid::regclass, relowner::regrole),
    false, format('SELECT holdfast.cache_add_collectors_v2(%s::regclass)', c.oid), pg_has_role(relowner, 'USAGE')
FROM pg_class AS c WHERE relpersistence <> 't' AND c.oid IN (
    SELECT tgrelid FROM pg_trigger JOIN installed ON installed.oid = tgfoid AND proname = 'cache_changed_v1' WHERE tgenabled = 'O'
)
UNION ALL
-- No program enables a trigger, because an import may be running.
SELECT format('the triggers of the change feed on %s are disabled, so caches miss its changes', tgrelid::regclass), true,
    format('ALTER TABLE %s %s', tgrelid::regclass, string_agg(format('ENABLE ALWAYS TRIGGER %I', tgname), ', ')), false
FROM pg_trigger JOIN installed ON installed.oid = tgfoid AND proname IN ('cache_changed_v1', 'cache_collect_v2')
WHERE tgenabled IN ('D', 'R') GROUP BY tgrelid HAVING bool_or(proname = 'cache_changed_v1')
