-- SPDX-License-Identifier: Apache-2.0
-- The two triggers of the change feed, which fire in the order of their names. The collector reads the changed rows
-- with the rights of the writer, and leaves their keys in a setting of the transaction. The sender inserts the message
-- with the rights of its owner, so that writers need none here.

-- Sets holdfast_feed.keys to the table, the operation and the keys in hexadecimal digits, each after a NUL. The setting
-- is empty if any row may have changed. The function names nothing in this schema, which the writer may not see.
CREATE OR REPLACE FUNCTION holdfast.cache_collect_v2() RETURNS trigger LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    by_name CONSTANT text := 'SELECT ARRAY(SELECT concat(%I) FROM %s LIMIT 65)';
    key_number smallint;
    key_name name;
    key_type regtype;
    key text COLLATE "C";
    keys text[] COLLATE "C" := '{}';
    new_keys text[] COLLATE "C" := '{}';
    encoding name := getdatabaseencoding(); -- UTF8, or SQL_ASCII, whose bytes a conversion can refuse
    collected text := '';
BEGIN
    -- Looked up each time, so that no change of the table can make its writers fail. Other types have several spellings.
    -- Unlike attname, pg_get_indexdef ignores the snapshot, and so has the present name of the column.
    SELECT indkey[0], (parse_ident(pg_get_indexdef(indexrelid, 1, false)))[1], atttypid INTO key_number, key_name, key_type
    FROM pg_catalog.pg_index JOIN pg_catalog.pg_attribute ON attrelid = indrelid AND attnum = indkey[0]
    WHERE indrelid = TG_RELID AND indisprimary AND indnkeyatts = 1;
    IF key_name IS NOT NULL AND key_type = ANY ('{smallint,integer,bigint,text,varchar,uuid}'::regtype[]) THEN
        -- The first column is read without its name, so that the plans are kept. It has no rights if it was just dropped.
        -- Keys become text by concat, and not by a cast, which the owner of a type can define.
        IF key_number = 1 AND has_column_privilege(TG_RELID, key_number, 'SELECT') IS NOT NULL THEN
            IF TG_OP <> 'INSERT' THEN keys := ARRAY(SELECT concat(r."holdfast key") FROM old_rows AS r ("holdfast key") LIMIT 65); END IF;
            IF TG_OP <> 'DELETE' THEN new_keys := ARRAY(SELECT concat(r."holdfast key") FROM new_rows AS r ("holdfast key") LIMIT 65); END IF;
        ELSE
            IF TG_OP <> 'INSERT' THEN EXECUTE format(by_name, key_name, 'old_rows') INTO keys; END IF;
            IF TG_OP <> 'DELETE' THEN EXECUTE format(by_name, key_name, 'new_rows') INTO new_keys; END IF;
        END IF;
        FOREACH key IN ARRAY new_keys LOOP
            IF key <> ALL (keys) THEN keys := keys || key; END IF;
        END LOOP;
        IF cardinality(new_keys) <= 64 AND cardinality(keys) <= (CASE key_type WHEN 'uuid'::regtype THEN 32 ELSE 64 END) THEN
            collected := concat(TG_RELID, TG_OP, ' ');
            FOREACH key IN ARRAY keys LOOP
                collected := collected || '00' || encode(convert_to(key, encoding), 'hex');
                -- Swift writes a UUID in upper case, and most other languages in lower case.
                IF key_type = 'uuid'::regtype THEN collected := collected || '00' || encode(convert_to(upper(key), encoding), 'hex'); END IF;
            END LOOP;
        END IF;
    END IF;
    collected := set_config('holdfast_feed.keys', collected, true);
    RETURN NULL;
END $$;

-- Inserts a change, in the transaction of a writer. If the table is full, it notes the time instead. It must not call
-- nextval, which would change the result of the writer's lastval().
CREATE OR REPLACE FUNCTION holdfast.cache_record_v2(change bytea) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    INSERT INTO holdfast.cache_messages (topic, payload) SELECT 'changes', change FROM holdfast.cache_change_limit
    -- Only a long change goes into the TOAST table, which takes longer to measure.
    WHERE last_value >= CASE WHEN octet_length(change) < 1900 THEN pg_relation_size('holdfast.cache_messages')
        ELSE pg_table_size('holdfast.cache_messages') END;
    IF NOT FOUND THEN
        PERFORM pg_current_xact_id();
        PERFORM setval('holdfast.cache_change_dropped', (date_part('epoch', clock_timestamp()) * 1e6)::bigint);
    END IF;
END $$;

-- The sender. Its message has the name of the table and the keys of the changed rows, with NUL between them; without
-- keys, any row may have changed. A sender that follows a collector has an argument.
--
-- The caller controls the trigger, the table and the temporary schema. So this function reads no row of the table, and
-- the caller has no say in a name:
--   - Every relation has its schema, because a transition table would come before the search path.
--   - Each function that it reaches has its own search path, because a session keeps a function as it was compiled for
--     its first caller.
--   - Arguments have exactly the types of the parameters, so that no overload can be a better match.
CREATE OR REPLACE FUNCTION holdfast.cache_changed_v1() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    collected text := current_setting('holdfast_feed.keys', true);
    keys text;
    encoding name := getdatabaseencoding();
    root regclass := pg_partition_root(TG_RELID);
    message bytea := convert_to(TG_TABLE_NAME, encoding);
BEGIN
    IF root <> TG_RELID THEN
        message := coalesce((SELECT convert_to(relname, encoding) FROM pg_catalog.pg_class WHERE oid = root), message);
    END IF;
    IF TG_NARGS > 0 AND TG_OP <> 'TRUNCATE' AND starts_with(collected, concat(TG_RELID, TG_OP, ' ')) THEN
        keys := split_part(collected, ' ', 2);
        collected := set_config('holdfast_feed.keys', '', true);
        IF keys = '' THEN RETURN NULL; END IF;
        -- The first NUL is not taken from the setting, which a writer can change.
        message := message || decode('00' || substr(keys, 3), 'hex');
    END IF;
    PERFORM holdfast.cache_record_v2(message);
    -- A statement fires only the triggers of the table that it names.
    IF root IS NULL AND EXISTS (SELECT FROM pg_catalog.pg_inherits WHERE TG_RELID IN (inhrelid, inhparent)) THEN
        PERFORM holdfast.cache_record_v2(convert_to(relname, encoding))
        FROM holdfast.cache_relatives_v1(TG_RELID::regclass) AS part JOIN pg_catalog.pg_class ON oid = part WHERE part <> TG_RELID;
    END IF;
    RETURN NULL;
END $$;

-- Whoever can create a sender can send messages, so only roles that can send them anyway may.
-- A trigger that exists fires for all writers.
GRANT EXECUTE ON FUNCTION holdfast.cache_collect_v2() TO PUBLIC;
REVOKE EXECUTE ON FUNCTION holdfast.cache_changed_v1() FROM PUBLIC;
FOR part_user IN
    SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END FROM pg_class, aclexplode(relacl)
    WHERE oid = 'holdfast.cache_messages'::regclass AND privilege_type = 'INSERT'
LOOP
    EXECUTE 'GRANT EXECUTE ON FUNCTION holdfast.cache_changed_v1() TO ' || part_user;
END LOOP;
