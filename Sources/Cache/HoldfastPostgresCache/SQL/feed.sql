-- SPDX-License-Identifier: Apache-2.0
-- The tables that can share rows with a table, by partitioning or inheritance. Unlike pg_partition_tree, it locks none.
CREATE OR REPLACE FUNCTION holdfast.cache_relatives_v1(target regclass) RETURNS SETOF oid LANGUAGE sql STABLE ROWS 1
SET search_path = pg_catalog, pg_temp SET jit = off AS $$
WITH RECURSIVE below (part) AS (
    SELECT coalesce(pg_partition_root(target), target)::oid UNION SELECT inhrelid FROM below JOIN pg_catalog.pg_inherits ON inhparent = part
), above (part) AS (
    TABLE below UNION SELECT inhparent FROM above JOIN pg_catalog.pg_inherits ON inhrelid = part
)
TABLE above
$$;

-- The senders that a table and its relatives lack, or have in another form; see trigger.sql.
CREATE OR REPLACE FUNCTION holdfast.cache_missing_triggers_v2(target regclass)
RETURNS TABLE (relation regclass, title text, operation text, changed_rows text, is_replaced boolean) LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp SET jit = off AS $$
SELECT part::regclass, 'holdfast' || '_' || event, event, CASE WHEN has_rows THEN 'with_rows' END, tgnargs IS NOT NULL
FROM holdfast.cache_relatives_v1(target) AS part JOIN pg_class AS c ON c.oid = part
CROSS JOIN unnest('{insert,delete,update,truncate}'::text[]) AS event CROSS JOIN LATERAL (
    -- A statement fails if it has to collect the rows of a foreign table.
    SELECT CASE WHEN event = 'truncate' THEN false WHEN NOT relhassubclass THEN relkind <> 'f' ELSE NOT EXISTS (
        SELECT FROM holdfast.cache_relatives_v1(part::regclass) AS other JOIN pg_foreign_table ON ftrelid = other
    ) END
) AS form (has_rows) LEFT JOIN pg_trigger ON tgrelid = part AND tgname = 'holdfast' || '_' || event
    AND tgfoid = 'holdfast.cache_changed_v1()'::regprocedure
WHERE tgnargs IS DISTINCT FROM has_rows::integer AND NOT (relkind = 'f' AND event = 'truncate') ORDER BY part
$$;

-- The advisory lock of those who add triggers to a table or its relatives. The upper half is "Feed" in ASCII.
CREATE OR REPLACE FUNCTION holdfast.cache_watch_lock_v2(target regclass) RETURNS bigint LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
SELECT (1181050212::bigint << 32) + min(part::bigint) FROM holdfast.cache_relatives_v1(target) AS part
$$;

-- Adds the collectors that the senders of one table lack. Without them, each change concerns the whole table.
CREATE OR REPLACE FUNCTION holdfast.cache_add_collectors_v2(target regclass) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    t record;
BEGIN
    FOR t IN
        SELECT 'holdfast' || '_collect_' || event AS title, event, transition FROM (VALUES
            ('insert', 'NEW TABLE AS new_rows'), ('delete', 'OLD TABLE AS old_rows'),
            ('update', 'OLD TABLE AS old_rows NEW TABLE AS new_rows')
        ) AS events (event, transition) JOIN pg_trigger ON tgrelid = target AND tgname = 'holdfast' || '_' || event
        WHERE tgnargs > 0 AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = target AND tgname = 'holdfast' || '_collect_' || event)
    LOOP
        EXECUTE format('CREATE TRIGGER %I AFTER %s ON %s REFERENCING %s EXECUTE FUNCTION holdfast.cache_collect_v2()',
            t.title, t.event, target, t.transition);
    END LOOP;
EXCEPTION WHEN duplicate_object THEN
    -- Another session has added them meanwhile.
END $$;

-- Makes the change feed report a table with all its present relatives, and returns whether triggers were missing.
-- The owner of the table calls this, as often as it likes.
CREATE OR REPLACE FUNCTION holdfast.watch_table(target regclass, OUT has_added boolean) LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    t record;
BEGIN
    has_added := false;
    IF (SELECT relkind NOT IN ('r', 'p') FROM pg_class WHERE oid = target) THEN
        RAISE wrong_object_type USING MESSAGE = format('%s is not a table; watch the tables that it is made from', target);
    END IF;
    IF EXISTS (SELECT FROM holdfast.cache_missing_triggers_v2(target)) THEN
        PERFORM pg_advisory_xact_lock(holdfast.cache_watch_lock_v2(target));
    END IF;
    FOR t IN SELECT * FROM holdfast.cache_missing_triggers_v2(target) LOOP
        IF t.is_replaced THEN
            EXECUTE format('DROP TRIGGER %I ON %s', t.title, t.relation);
            EXECUTE format('DROP TRIGGER IF EXISTS %I ON %s', 'holdfast' || '_collect_' || t.operation, t.relation);
        END IF;
        EXECUTE format('CREATE TRIGGER %I AFTER %s ON %s EXECUTE FUNCTION holdfast.cache_changed_v1(%s)',
            t.title, t.operation, t.relation, t.changed_rows);
        has_added := true;
    END LOOP;
    PERFORM holdfast.cache_add_collectors_v2(part::regclass) FROM holdfast.cache_relatives_v1(target) AS part ORDER BY part;
    -- Any row may have changed while triggers were missing.
    IF has_added AND has_table_privilege('holdfast.cache_messages', 'INSERT') THEN
        INSERT INTO holdfast.cache_messages (topic, payload) SELECT 'changes', convert_to(relname, getdatabaseencoding())
        FROM holdfast.cache_relatives_v1(target) AS part JOIN pg_class ON oid = part WHERE NOT relispartition;
    END IF;
END $$;

-- The same for a running feed. While it waits for the table, all writers wait behind it, so it gives up soon.
-- Returns a digest of the relatives, since no trigger tells that one has gone, and after a tab the name of the table.
CREATE OR REPLACE FUNCTION holdfast.cache_watch_v1(target regclass) RETURNS text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET lock_timeout = '200ms' AS $$
DECLARE
    root text := (SELECT relname FROM pg_class WHERE oid = coalesce(pg_partition_root(target), target));
BEGIN
    -- If another session is adding the triggers, it reports the table when it has done so. Where only collectors are
    -- missing, the repair of the schema adds them in short steps.
    IF EXISTS (SELECT FROM holdfast.cache_missing_triggers_v2(target))
        AND pg_try_advisory_xact_lock(holdfast.cache_watch_lock_v2(target))
    THEN
        PERFORM holdfast.watch_table(target);
    END IF;
    RETURN concat(hash_array_extended(ARRAY(SELECT holdfast.cache_relatives_v1(target) ORDER BY 1), 0), E'\t', root);
END $$;

-- Removes the triggers of watch_table.
CREATE OR REPLACE FUNCTION holdfast.unwatch_table(target regclass) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    t record;
BEGIN
    FOR t IN SELECT tgname, tgrelid::regclass FROM pg_trigger
        WHERE tgfoid IN ('holdfast.cache_changed_v1()'::regprocedure, 'holdfast.cache_collect_v2()'::regprocedure)
            AND tgrelid IN (SELECT holdfast.cache_relatives_v1(target))
    LOOP
        EXECUTE format('DROP TRIGGER %I ON %s', t.tgname, t.tgrelid);
    END LOOP;
END $$;
