-- SPDX-License-Identifier: Apache-2.0
-- The trigger of the change feed. Its message has the name of the table and the keys of the changed rows, with NUL
-- between them; without keys, any row may have changed. A trigger that has the changed rows passes an argument.
--
-- It runs with the rights of its owner, so writers need none here. It must therefore run no code of the caller, who
-- controls the trigger, the table and the temporary schema, and whose snapshot can show the catalog as it was earlier:
--   - The names of the changed rows must not be those of a temporary relation, which can be a view. to_regclass
--     ignores the snapshot.
--   - Keys become text by concat, and not by a cast, which the owner of a type can define.
--   - Arguments have exactly the types of the parameters, so that no overload can be a better match.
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
    IF FOUND AND TG_NARGS > 0 AND to_regclass('old_rows') IS NULL AND to_regclass('new_rows') IS NULL THEN
        EXECUTE format('SELECT ARRAY(SELECT DISTINCT concat(k) COLLATE "C" FROM (%s LIMIT 129) AS r (k))', CASE TG_OP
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
    PERFORM holdfast.cache_send_v1('changes'::text, message);
    -- A statement fires only the triggers of the table that it names.
    IF pg_partition_root(TG_RELID) IS NULL AND EXISTS (SELECT FROM pg_inherits WHERE TG_RELID IN (inhrelid, inhparent)) THEN
        PERFORM holdfast.cache_send_v1('changes'::text, convert_to(relname, encoding))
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
