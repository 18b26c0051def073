-- SPDX-License-Identifier: Apache-2.0
-- The collectors that senders lack, so that each change concerns the whole table, and those whose arguments are outdated,
-- which only makes them slower. PostgreSQL 13 cannot replace a trigger, and a later one would undo DISABLE.
SELECT sender.tgrelid AS relation, 'holdfast' || '_collect_' || event AS title, event, transition, arguments,
    collector.oid IS NOT NULL AS is_replaced
FROM (VALUES
    ('insert', 'NEW TABLE AS new_rows'), ('delete', 'OLD TABLE AS old_rows'), ('update', 'OLD TABLE AS old_rows NEW TABLE AS new_rows')
) AS events (event, transition)
JOIN pg_trigger AS sender ON sender.tgname = ('holdfast' || '_' || event)::name AND sender.tgnargs > 0
JOIN pg_proc AS sending ON sending.oid = sender.tgfoid AND sending.proname = 'cache_changed_v1'
LEFT JOIN pg_trigger AS collector ON collector.tgrelid = sender.tgrelid AND collector.tgname = ('holdfast' || '_collect_' || event)::name
LEFT JOIN LATERAL (
@KEY OF sender.tgrelid@
    LIMIT 1
) AS key (arguments) ON true
WHERE collector.oid IS NULL OR collector.tgenabled IN ('O', 'A') AND current_setting('server_version_num')::integer >= 140000
    AND encode(collector.tgargs, 'escape') <> array_to_string(arguments, E'\\000') || E'\\000'
