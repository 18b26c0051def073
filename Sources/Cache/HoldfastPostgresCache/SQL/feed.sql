-- SPDX-License-Identifier: Apache-2.0
-- The trigger of the change feed. Its message has the name of the table and the keys of the changed rows, with NUL
-- between them; without keys, any row may have changed. It runs with the rights of its owner, so writers need none here.
CREATE FUNCTION holdfast.cache_changed_v1() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    key_name name;
    key_type regtype;
    keys text[];
    encoding name := getdatabaseencoding(); -- UTF8, or SQL_ASCII, whose bytes a conversion can refuse
    message bytea := convert_to(
        coalesce((SELECT relname FROM pg_class WHERE oid = pg_partition_root(TG_RELID)), TG_TABLE_NAME), encoding
    );
BEGIN
    -- Looked up each time, so that no change of the table can make its writers fail. Other types have several spellings.
    SELECT attname, atttypid INTO key_name, key_type FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = indkey[0]
    WHERE indrelid = TG_RELID AND indisprimary AND indnkeyatts = 1
        AND atttypid = ANY ('{smallint,integer,bigint,text,varchar,uuid}'::regtype[]);
    IF FOUND AND TG_OP <> 'TRUNCATE' THEN
        EXECUTE format('SELECT ARRAY(SELECT DISTINCT k::text COLLATE "C" FROM (%s LIMIT 129) AS r (k))', CASE TG_OP
            WHEN 'INSERT' THEN format('SELECT %I FROM new_rows', key_name)
            WHEN 'DELETE' THEN format('SELECT %I FROM old_rows', key_name)
            ELSE format('(SELECT %1$I FROM old_rows LIMIT 65) UNION ALL SELECT %1$I FROM new_rows', key_name)
        END) INTO keys;
        IF keys = '{}' THEN RETURN NULL; END IF;
        -- Swift writes a UUID in upper case, and most other languages in lower case.
        IF key_type = 'uuid'::regtype THEN keys := keys || ARRAY(SELECT upper(unnest(keys) COLLATE "C")); END IF;
        IF cardinality(keys) <= 64 THEN
            message := message || (SELECT string_agg(decode('00', 'hex') || convert_to(k, encoding), '') FROM unnest(keys) AS k);
        END IF;
    END IF;
    PERFORM holdfast.cache_send_v1('changes', message);
    RETURN NULL;
END $$;

-- Makes the change feed report a table with all its present partitions, and returns whether triggers were missing.
-- The owner of the table calls this, as often as it likes.
CREATE FUNCTION holdfast.watch_table(target regclass, OUT has_added boolean) LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    t record;
BEGIN
    has_added := false;
    target := coalesce(pg_partition_root(target), target);
    FOR t IN
        SELECT part, event, transition, 'holdfast' || '_' || event AS name
        FROM (SELECT target UNION SELECT relid FROM pg_partition_tree(target)) AS parts (part), (VALUES
            ('insert', 'REFERENCING NEW TABLE AS new_rows'), ('delete', 'REFERENCING OLD TABLE AS old_rows'),
            ('update', 'REFERENCING OLD TABLE AS old_rows NEW TABLE AS new_rows'), ('truncate', '')
        ) AS events (event, transition)
    LOOP
        CONTINUE WHEN EXISTS (SELECT FROM pg_trigger WHERE tgrelid = t.part AND tgname = t.name);
        EXECUTE format('CREATE TRIGGER %I AFTER %s ON %s %s EXECUTE FUNCTION holdfast.cache_changed_v1()',
            t.name, t.event, t.part, t.transition);
        has_added := true;
    END LOOP;
END $$;

-- The same for a running feed. While it waits for the table, all writers wait behind it, so it gives up soon.
CREATE FUNCTION holdfast.cache_watch_v1(target regclass) RETURNS text LANGUAGE sql
SET search_path = pg_catalog, pg_temp SET lock_timeout = '200ms' AS $$
SELECT holdfast.cache_send_v1('changes', convert_to(
    (SELECT relname FROM pg_class WHERE oid = coalesce(pg_partition_root(target), target)), getdatabaseencoding()
)) FROM holdfast.watch_table(target) WHERE has_added
$$;

-- Removes the triggers of watch_table.
CREATE FUNCTION holdfast.unwatch_table(target regclass) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    t record;
BEGIN
    target := coalesce(pg_partition_root(target), target);
    FOR t IN SELECT tgname, tgrelid::regclass FROM pg_trigger WHERE tgfoid = 'holdfast.cache_changed_v1'::regproc
        AND tgrelid IN (SELECT target UNION SELECT relid FROM pg_partition_tree(target))
    LOOP
        EXECUTE format('DROP TRIGGER %I ON %s', t.tgname, t.tgrelid);
    END LOOP;
END $$;
