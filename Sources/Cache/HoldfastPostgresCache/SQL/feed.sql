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

-- The senders that a table and its relatives lack, or have in another form; see trigger.sql. One that an import can skip
-- counts for the owner, who can change that. A table is watched
-- without its rows if a relative's sender for TRUNCATE has an argument.
CREATE OR REPLACE FUNCTION holdfast.cache_missing_triggers_v2(target regclass)
RETURNS TABLE (relation regclass, title text, operation text, changed_rows text, is_replaced boolean) LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp SET jit = off AS $$
WITH parts AS MATERIALIZED (
    SELECT part, relkind, relhassubclass, relowner FROM holdfast.cache_relatives_v1(target) AS part JOIN pg_class ON oid = part
), choice (is_whole) AS MATERIALIZED (
    SELECT EXISTS (SELECT FROM parts JOIN pg_trigger ON tgrelid = part AND tgname = 'holdfast' || '_truncate' AND tgnargs > 0)
)
SELECT part::regclass, 'holdfast' || '_' || event, event, CASE WHEN has_rows THEN 'with_rows' END, tgnargs IS NOT NULL
FROM choice, parts CROSS JOIN unnest('{insert,delete,update,truncate}'::text[]) AS event CROSS JOIN LATERAL (
    -- A statement fails if it has to collect the rows of a foreign table.
    SELECT CASE WHEN event = 'truncate' OR is_whole THEN false WHEN NOT relhassubclass THEN relkind <> 'f'
        WHEN NOT EXISTS (SELECT FROM parts WHERE relkind = 'f') THEN true ELSE NOT EXISTS (
            SELECT FROM holdfast.cache_relatives_v1(part::regclass) AS other JOIN pg_foreign_table ON ftrelid = other
        ) END
) AS form (has_rows) LEFT JOIN pg_trigger ON tgrelid = part AND tgname = 'holdfast' || '_' || event
    AND tgfoid = 'holdfast.cache_changed_v1()'::regprocedure
WHERE CASE event WHEN 'truncate' THEN tgnargs IS NULL AND relkind <> 'f' ELSE tgnargs IS DISTINCT FROM has_rows::integer END
    OR tgenabled = 'O' AND pg_has_role(relowner, 'USAGE')
ORDER BY part
$$;

-- The advisory lock of those who add triggers to a table or its relatives. The upper half is "Feed" in ASCII.
CREATE OR REPLACE FUNCTION holdfast.cache_watch_lock_v2(target regclass) RETURNS bigint LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
SELECT (1181050212::bigint << 32) + min(part::bigint) FROM holdfast.cache_relatives_v1(target) AS part
$$;

-- Adds the collectors that the senders of one table lack, and renews those with outdated arguments. For the owner, it makes
-- all triggers fire also in a session with session_replication_role = replica; disabled ones stay so.
CREATE OR REPLACE FUNCTION holdfast.cache_add_collectors_v2(target regclass) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    t record;
    enabling text;
BEGIN
    FOR t IN SELECT * FROM (
@OUTDATED_COLLECTORS@
    ) AS outdated WHERE relation = target::oid AND (NOT is_replaced OR has_table_privilege(target, 'TRIGGER')) LOOP
        EXECUTE format('CREATE %s TRIGGER %I AFTER %s ON %s REFERENCING %s EXECUTE FUNCTION holdfast.cache_collect_v2(%s)',
            CASE WHEN t.is_replaced THEN 'OR REPLACE' END, t.title, t.event, target, t.transition, array_to_string(t.arguments, ', '));
    END LOOP;
    SELECT string_agg(format('ENABLE ALWAYS TRIGGER %I', tgname), ', ') INTO enabling FROM pg_trigger JOIN pg_class ON pg_class.oid = tgrelid
    WHERE tgrelid = target AND tgenabled = 'O' AND pg_has_role(relowner, 'USAGE')
        AND tgfoid IN ('holdfast.cache_changed_v1()'::regprocedure, 'holdfast.cache_collect_v2()'::regprocedure);
    IF enabling IS NULL THEN RETURN; END IF;
    BEGIN
        EXECUTE format('ALTER TABLE ONLY %s %s', target, enabling);
    EXCEPTION WHEN object_in_use THEN
        -- The transaction has deferred checks on the table. A feed or the next repair does it.
    END;
EXCEPTION WHEN duplicate_object THEN
    -- Another session has added them meanwhile.
END $$;

-- Adds the triggers that a table and its relatives lack. With a time limit, it leaves the remaining tables to the next
-- call, and returns false.
CREATE OR REPLACE FUNCTION holdfast.cache_add_triggers_v3(target regclass, time_limit interval, OUT is_complete boolean)
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    t record;
    previous regclass;
    deadline timestamptz;
BEGIN
    is_complete := true;
    IF (SELECT relkind NOT IN ('r', 'p') FROM pg_class WHERE oid = target) THEN
        RAISE wrong_object_type USING MESSAGE = format('%s is not a table; watch the tables that it is made from', target);
    END IF;
    FOR t IN SELECT * FROM holdfast.cache_missing_triggers_v2(target) LOOP
        deadline := coalesce(deadline, clock_timestamp() + time_limit);
        IF t.relation <> previous THEN
            is_complete := (clock_timestamp() > deadline) IS NOT TRUE;
            EXIT WHEN NOT is_complete;
            PERFORM holdfast.cache_add_collectors_v2(previous);
        END IF;
        previous := t.relation;
        -- One that has the right form is only enabled.
        CONTINUE WHEN t.is_replaced AND (t.operation = 'truncate' OR num_nonnulls(t.changed_rows) = (
            SELECT tgnargs FROM pg_trigger WHERE tgrelid = t.relation AND tgname = t.title
        ));
        IF t.is_replaced THEN
            EXECUTE format('DROP TRIGGER %I ON %s', t.title, t.relation);
            EXECUTE format('DROP TRIGGER IF EXISTS %I ON %s', 'holdfast' || '_collect_' || t.operation, t.relation);
        END IF;
        EXECUTE format('CREATE TRIGGER %I AFTER %s ON %s EXECUTE FUNCTION holdfast.cache_changed_v1(%s)',
            t.title, t.operation, t.relation, t.changed_rows);
    END LOOP;
    IF previous IS NULL THEN RETURN; END IF;
    PERFORM holdfast.cache_add_collectors_v2(previous);
    -- Any row may have changed while triggers were missing.
    IF has_table_privilege('holdfast.cache_messages', 'INSERT') THEN
        INSERT INTO holdfast.cache_messages (topic, payload) SELECT 'changes', convert_to(relname, getdatabaseencoding())
        FROM holdfast.cache_relatives_v1(target) AS part JOIN pg_class ON oid = part WHERE NOT relispartition;
    END IF;
END $$;

-- Makes the change feed report a table with all its present relatives, and returns whether triggers were missing.
-- The owner of the table calls this, as often as it likes.
CREATE OR REPLACE FUNCTION holdfast.watch_table(target regclass, OUT has_added boolean) LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF EXISTS (SELECT FROM holdfast.cache_missing_triggers_v2(target)) THEN
        PERFORM pg_advisory_xact_lock(holdfast.cache_watch_lock_v2(target));
    END IF;
    has_added := EXISTS (SELECT FROM holdfast.cache_missing_triggers_v2(target));
    PERFORM holdfast.cache_add_triggers_v3(target, NULL::interval);
    PERFORM holdfast.cache_add_collectors_v2(part::regclass) FROM holdfast.cache_relatives_v1(target) AS part ORDER BY part;
END $$;

-- The same without the keys of rows, so that statements keep no copy of the rows that they change. It lasts until
-- unwatch_table.
CREATE OR REPLACE FUNCTION holdfast.watch_whole_table(target regclass) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET client_min_messages = warning AS $$
DECLARE
    root regclass := coalesce(pg_partition_root(target), target);
    title name := 'holdfast' || '_truncate';
BEGIN
    PERFORM pg_advisory_xact_lock(holdfast.cache_watch_lock_v2(target));
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = root AND tgname = title AND tgnargs > 0) THEN
        EXECUTE format('DROP TRIGGER IF EXISTS %I ON %s', title, root);
        EXECUTE format('CREATE TRIGGER %I AFTER TRUNCATE ON %s EXECUTE FUNCTION holdfast.cache_changed_v1(whole_table)', title, root);
    END IF;
    PERFORM holdfast.watch_table(target);
END $$;

-- A step of watch_table for a running feed. Writers wait behind it, so it is short and gives up soon.
-- Returns a digest, and after a tab the name of the table. The digest is empty while triggers are missing. It changes with
-- what no trigger tells of: a relative has gone, a sender was disabled for a while, or ALTER TABLE has changed columns or rows.
CREATE OR REPLACE FUNCTION holdfast.cache_watch_v1(target regclass) RETURNS text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET lock_timeout = '200ms' AS $$
DECLARE
    root text := E'\t' || (SELECT relname FROM pg_class WHERE oid = coalesce(pg_partition_root(target), target));
    disabled regclass;
BEGIN
    IF EXISTS (SELECT FROM holdfast.cache_relatives_v1(target) AS part JOIN pg_subscription_rel ON srrelid = part) THEN
        RAISE feature_not_supported USING MESSAGE = 'logical replication writes it and fires no trigger; follow the table of the publisher';
    END IF;
    -- Where only collectors are missing or outdated, the repair of the schema mends them.
    IF EXISTS (SELECT FROM holdfast.cache_missing_triggers_v2(target)) THEN
        IF NOT pg_try_advisory_xact_lock(holdfast.cache_watch_lock_v2(target)) THEN RETURN root; END IF;
        IF NOT holdfast.cache_add_triggers_v3(target, interval '100 ms') THEN RETURN root; END IF;
    ELSE
        SELECT tgrelid INTO disabled FROM holdfast.cache_relatives_v1(target) AS part JOIN pg_trigger ON tgrelid = part
        WHERE tgfoid = 'holdfast.cache_changed_v1()'::regprocedure AND tgenabled IN ('D', 'R');
        IF FOUND THEN
            RAISE object_not_in_prerequisite_state
                USING MESSAGE = format('its triggers are disabled; run ALTER TABLE %s ENABLE TRIGGER USER', disabled);
        END IF;
    END IF;
    -- The row of a trigger that was disabled and enabled is newer than that of its dependency on the function.
    RETURN concat(hash_array_extended(ARRAY(SELECT holdfast.cache_relatives_v1(target) ORDER BY 1) || ARRAY(
        SELECT sender.xmin::text::oid FROM holdfast.cache_relatives_v1(target) AS part
        JOIN pg_trigger AS sender ON tgrelid = part AND tgfoid = 'holdfast.cache_changed_v1()'::regprocedure
        JOIN pg_depend AS creation ON classid = 'pg_trigger'::regclass AND objid = sender.oid AND refclassid = 'pg_proc'::regclass
        WHERE sender.xmin <> creation.xmin ORDER BY 1
    ), hash_array_extended(ARRAY(
        SELECT concat_ws(' ', relfilenode, attnum, attname, atttypid, atttypmod) FROM holdfast.cache_relatives_v1(target) AS part
        JOIN pg_class ON oid = part JOIN pg_attribute ON attrelid = part AND attnum > 0 ORDER BY 1
    ), 0)), root);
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
