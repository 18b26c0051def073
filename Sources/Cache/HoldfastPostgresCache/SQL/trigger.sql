-- SPDX-License-Identifier: Apache-2.0
-- Inserts a change, in the transaction of a writer and with the search path of the trigger. If the table is full, it
-- notes the time instead. It must not call nextval, which would change the result of the writer's lastval().
CREATE OR REPLACE FUNCTION holdfast.cache_record_v2(change bytea) RETURNS void LANGUAGE plpgsql AS $$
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

-- The trigger of the change feed. Its message has the name of the table and the keys of the changed rows, with NUL
-- between them; without keys, any row may have changed. A trigger that has the changed rows passes an argument.
--
-- It runs with the rights of its owner, so writers need none here. It must therefore run no code of the caller, who
-- controls the trigger, the table and the temporary schema, and whose snapshot can show the catalog as it was earlier:
--   - The names of the changed rows must not be those of a temporary relation, which can be a view. to_regclass
--     ignores the snapshot.
--   - Keys become text by concat, and not by a cast, which the owner of a type can define.
--   - Arguments have exactly the types of the parameters, so that no overload can be a better match.
CREATE OR REPLACE FUNCTION holdfast.cache_changed_v1() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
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
    root regclass := pg_partition_root(TG_RELID);
    message bytea := convert_to(TG_TABLE_NAME, encoding);
BEGIN
    IF root <> TG_RELID THEN
        message := coalesce((SELECT convert_to(relname, encoding) FROM pg_class WHERE oid = root), message);
    END IF;
    -- Looked up each time, so that no change of the table can make its writers fail. Other types have several spellings.
    -- Unlike attname, pg_get_indexdef ignores the snapshot, and so has the present name of the column.
    SELECT indkey[0], (parse_ident(pg_get_indexdef(indexrelid, 1, false)))[1] INTO key_number, key_name FROM pg_index
    WHERE indrelid = TG_RELID AND indisprimary AND indnkeyatts = 1;
    SELECT atttypid INTO key_type FROM pg_attribute WHERE attrelid = TG_RELID AND attnum = key_number;
    IF key_name IS NOT NULL AND key_type = ANY ('{smallint,integer,bigint,text,varchar,uuid}'::regtype[]) AND TG_NARGS > 0
        AND to_regclass('old_rows') IS NULL AND to_regclass('new_rows') IS NULL
    THEN
        -- The first column is read without its name, so that the plans are kept. It has no rights if it was just dropped.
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
        IF keys = '{}' THEN RETURN NULL; END IF;
        IF cardinality(new_keys) <= 64 AND cardinality(keys) <= (CASE key_type WHEN 'uuid'::regtype THEN 32 ELSE 64 END) THEN
            FOREACH key IN ARRAY keys LOOP
                message := message || decode('00', 'hex') || convert_to(key, encoding);
                -- Swift writes a UUID in upper case, and most other languages in lower case.
                IF key_type = 'uuid'::regtype THEN message := message || decode('00', 'hex') || convert_to(upper(key), encoding); END IF;
            END LOOP;
        END IF;
    END IF;
    PERFORM holdfast.cache_record_v2(message);
    -- A statement fires only the triggers of the table that it names.
    IF root IS NULL AND EXISTS (SELECT FROM pg_inherits WHERE TG_RELID IN (inhrelid, inhparent)) THEN
        PERFORM holdfast.cache_record_v2(convert_to(relname, encoding))
        FROM holdfast.cache_relatives_v1(TG_RELID::regclass) AS part JOIN pg_class ON oid = part WHERE part <> TG_RELID;
    END IF;
    RETURN NULL;
END $$;

-- Whoever can create a trigger with this function can send messages, so only roles that can send them anyway may.
-- A trigger that exists fires for all writers.
REVOKE EXECUTE ON FUNCTION holdfast.cache_changed_v1 FROM PUBLIC;
DECLARE
    sender text;
BEGIN
    FOR sender IN
        SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END FROM pg_class, aclexplode(relacl)
        WHERE oid = 'holdfast.cache_messages'::regclass AND privilege_type = 'INSERT'
    LOOP
        EXECUTE 'GRANT EXECUTE ON FUNCTION holdfast.cache_changed_v1 TO ' || sender;
    END LOOP;
END;
