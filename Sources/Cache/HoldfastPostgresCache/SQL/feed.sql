-- SPDX-License-Identifier: Apache-2.0
-- The tables that can share rows with a table, by partitioning or inheritance. Unlike pg_partition_tree, it locks none.
CREATE FUNCTION holdfast.cache_relatives_v1(target regclass) RETURNS SETOF oid LANGUAGE sql STABLE ROWS 1
SET search_path = pg_catalog, pg_temp SET jit = off AS $$
WITH RECURSIVE below (part) AS (
    SELECT coalesce(pg_partition_root(target), target)::oid UNION SELECT inhrelid FROM below JOIN pg_inherits ON inhparent = part
), above (part) AS (
    TABLE below UNION SELECT inhparent FROM above JOIN pg_inherits ON inhrelid = part
)
TABLE above
$$;

-- Makes the change feed report a table with all its present relatives, and returns whether triggers were missing.
-- The owner of the table calls this, as often as it likes.
CREATE FUNCTION holdfast.watch_table(target regclass, OUT has_added boolean) LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    t record;
BEGIN
    has_added := false;
    IF (SELECT relkind NOT IN ('r', 'p') FROM pg_class WHERE oid = target) THEN
        RAISE wrong_object_type USING MESSAGE = format('%s is not a table; watch the tables that it is made from', target);
    END IF;
    FOR t IN
        SELECT part::regclass, relkind, event, transition, tgnargs, 'holdfast' || '_' || event AS name,
            -- A statement fails if it has to collect the rows of a foreign table.
            CASE WHEN event = 'truncate' THEN false WHEN NOT relhassubclass THEN relkind <> 'f' ELSE NOT EXISTS (
                SELECT FROM holdfast.cache_relatives_v1(part) AS other JOIN pg_foreign_table ON ftrelid = other
            ) END AS has_rows
        FROM holdfast.cache_relatives_v1(target) AS part JOIN pg_class AS c ON c.oid = part CROSS JOIN (VALUES
            ('insert', 'NEW TABLE AS new_rows'), ('delete', 'OLD TABLE AS old_rows'),
            ('update', 'OLD TABLE AS old_rows NEW TABLE AS new_rows'), ('truncate', '')
        ) AS events (event, transition) LEFT JOIN pg_trigger ON tgrelid = part AND tgname = 'holdfast' || '_' || event
            AND tgfoid = 'holdfast.cache_changed_v1'::regproc
    LOOP
        CONTINUE WHEN t.tgnargs = t.has_rows::integer OR t.relkind = 'f' AND t.event = 'truncate';
        IF t.tgnargs IS NOT NULL THEN EXECUTE format('DROP TRIGGER %I ON %s', t.name, t.part); END IF;
        EXECUTE format('CREATE TRIGGER %I AFTER %s ON %s %s EXECUTE FUNCTION holdfast.cache_changed_v1(%s)', t.name, t.event,
            t.part, CASE WHEN t.has_rows THEN 'REFERENCING ' || t.transition END, CASE WHEN t.has_rows THEN 'with_rows' END);
        has_added := true;
    END LOOP;
END $$;

-- The same for a running feed. While it waits for the table, all writers wait behind it, so it gives up soon.
-- Returns a digest of the relatives, since no trigger tells that one has gone, and after a tab the name of the table.
CREATE FUNCTION holdfast.cache_watch_v1(target regclass) RETURNS text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET lock_timeout = '200ms' AS $$
DECLARE
    root text := (SELECT relname FROM pg_class WHERE oid = coalesce(pg_partition_root(target), target));
BEGIN
    IF holdfast.watch_table(target) THEN
        PERFORM holdfast.cache_send_v1('changes', convert_to(root, getdatabaseencoding()));
    END IF;
    RETURN concat(hash_array_extended(ARRAY(SELECT holdfast.cache_relatives_v1(target) ORDER BY 1), 0), E'\t', root);
END $$;

-- Removes the triggers of watch_table.
CREATE FUNCTION holdfast.unwatch_table(target regclass) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    t record;
BEGIN
    FOR t IN SELECT tgname, tgrelid::regclass FROM pg_trigger WHERE tgfoid = 'holdfast.cache_changed_v1'::regproc
        AND tgrelid IN (SELECT holdfast.cache_relatives_v1(target))
    LOOP
        EXECUTE format('DROP TRIGGER %I ON %s', t.tgname, t.tgrelid);
    END LOOP;
END $$;
