-- SPDX-License-Identifier: Apache-2.0
-- The two triggers of the change feed, which fire in the order of their names. The collector reads the changed rows
-- with the rights of the writer, and leaves their keys in a setting of the transaction. The sender inserts the message
-- with the rights of its owner, so that writers need none here.
--
-- Most of their cost is the start of each query and expression. So the usual road of each has one query, whose plan the
-- session keeps. JIT is off, because a plan that was made under a writer's odd settings would be compiled at each later write.

-- Sets holdfast_feed.keys to the table, the operation, whether the keys are UUIDs, and an array of up to 129 keys. The
-- setting is empty if any row may have changed. The trigger's arguments are those of key.sql. If it has none, or the table
-- has changed since, each statement looks them up until cache_add_collectors_v2 renews the trigger.
--
-- The function names nothing in this schema, which the writer may not see. It runs in the writer's search path, so each
-- function, operator and type has its schema. Keys become text by format, and not by a cast, which the owner of a type
-- can define.
CREATE OR REPLACE FUNCTION holdfast.cache_collect_v2() RETURNS trigger LANGUAGE plpgsql SET jit = off AS $$
#variable_conflict use_variable
DECLARE
    key pg_catalog.text[] := TG_ARGV[0:];
    -- A new primary key or a new type of its column has a new index, and a restore makes a new table.
    is_current boolean := key[1]::pg_catalog.oid OPERATOR(pg_catalog.=) TG_RELID
        AND pg_catalog.pg_index_has_property(key[2]::pg_catalog.oid, 'index_scan');
    key_position integer;
    keys pg_catalog.text[];
    collected pg_catalog.text;
BEGIN
    IF is_current IS NOT TRUE OR key[3] OPERATOR(pg_catalog.<>) '1' THEN
        -- A dropped column keeps its number, and has no rights.
        key_position := 1;
        FOR column_number IN 1..coalesce(key[3]::integer OPERATOR(pg_catalog.-) 1, 0) LOOP
            key_position := key_position OPERATOR(pg_catalog.+)
                pg_catalog.num_nonnulls(pg_catalog.has_column_privilege(TG_RELID, column_number::smallint, 'SELECT'));
        END LOOP;
        IF is_current IS NOT TRUE OR key_position OPERATOR(pg_catalog.<>) key[4]::integer THEN
            key := (
@KEY OF TG_RELID@
            );
            IF key IS NULL THEN
                collected := pg_catalog.set_config('holdfast_feed.keys', '', true);
                RETURN NULL;
            END IF;
        END IF;
    END IF;

    -- A query that names the key would be planned each time. These pad the rows, and let format choose a column.
    IF TG_OP OPERATOR(pg_catalog.=) 'UPDATE' THEN
        PERFORM pg_catalog.set_config('holdfast_feed.keys', pg_catalog.concat(TG_RELID, TG_OP, ':', key[5], ARRAY(
            SELECT pg_catalog.format(pg_catalog.concat('%', key[4], '$s'), @COLUMNS@)
            FROM (SELECT *, @PADDING@ FROM (TABLE old_rows UNION ALL TABLE new_rows) AS changed) AS padded (@COLUMNS@) LIMIT 129
        )), true);
    ELSIF TG_OP OPERATOR(pg_catalog.=) 'INSERT' THEN
        PERFORM pg_catalog.set_config('holdfast_feed.keys', pg_catalog.concat(TG_RELID, TG_OP, ':', key[5], ARRAY(
            SELECT pg_catalog.format(pg_catalog.concat('%', key[4], '$s'), @COLUMNS@)
            FROM (SELECT *, @PADDING@ FROM new_rows) AS padded (@COLUMNS@) LIMIT 129
        )), true);
    ELSE
        PERFORM pg_catalog.set_config('holdfast_feed.keys', pg_catalog.concat(TG_RELID, TG_OP, ':', key[5], ARRAY(
            SELECT pg_catalog.format(pg_catalog.concat('%', key[4], '$s'), @COLUMNS@)
            FROM (SELECT *, @PADDING@ FROM old_rows) AS padded (@COLUMNS@) LIMIT 129
        )), true);
    END IF;
    RETURN NULL;
-- The key lies behind those columns, a further column has one of their names, or one of them is virtual, which
-- PostgreSQL 18 cannot read here. The block writes nothing, so it takes no transaction id.
EXCEPTION WHEN invalid_parameter_value OR ambiguous_column OR internal_error OR feature_not_supported THEN
    EXECUTE pg_catalog.format(
        'SELECT ARRAY(SELECT pg_catalog.concat(%s) FROM (%s) AS changed LIMIT 129)',
        pg_catalog.pg_get_indexdef(key[2]::pg_catalog.oid, 1, false),
        CASE WHEN TG_OP OPERATOR(pg_catalog.=) 'UPDATE' THEN 'TABLE old_rows UNION ALL TABLE new_rows'
            WHEN TG_OP OPERATOR(pg_catalog.=) 'INSERT' THEN 'TABLE new_rows' ELSE 'TABLE old_rows' END
    ) INTO keys;
    collected := pg_catalog.set_config('holdfast_feed.keys', pg_catalog.concat(TG_RELID, TG_OP, ':', key[5], keys), true);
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
SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
    collected text COLLATE "C" := current_setting('holdfast_feed.keys', true);
    keys text[] COLLATE "C";
    -- A conversion to SQL_ASCII keeps the bytes, and refuses none.
    message bytea := convert_to(TG_TABLE_NAME, 'SQL_ASCII');
BEGIN
    IF pg_partition_root(TG_RELID) <> TG_RELID THEN
        message := convert_to(
            (pg_identify_object_as_address('pg_catalog.pg_class'::regclass, pg_partition_root(TG_RELID), 0)).object_names[2], 'SQL_ASCII'
        );
    END IF;
    IF TG_NARGS > 0 AND TG_OP <> 'TRUNCATE' AND starts_with(collected, concat(TG_RELID, TG_OP, ':'))
        AND set_config('holdfast_feed.keys', '', true) IS NOT NULL
    THEN
        keys := substr(collected, strpos(collected, '{'))::text[];
        IF keys[1] = coalesce(keys[2], keys[1]) AND keys[3] IS NULL THEN
            -- Swift writes a UUID in upper case, and most other languages in lower case.
            message := message || decode('00', 'hex') || convert_to(keys[1], 'SQL_ASCII');
            IF split_part(collected, '{', 1) LIKE '%true' THEN
                message := message || decode('00', 'hex') || convert_to(upper(keys[1]), 'SQL_ASCII');
            END IF;
        ELSIF cardinality(keys) = 0 THEN
            RETURN NULL;
        ELSIF cardinality(keys) <= 128 THEN
            IF split_part(collected, '{', 1) LIKE '%true' THEN keys := keys || upper(keys::text)::text[]; END IF;
            message := message || coalesce((
                SELECT string_agg(decode('00', 'hex') || convert_to(spelling, 'SQL_ASCII'), '')
                FROM (SELECT DISTINCT unnest(keys) ORDER BY 1) AS spellings (spelling) HAVING count(*) <= 64
            ), '');
        END IF;
    END IF;

    -- The usual message is short, finds room, and concerns no relatives. With BETWEEN and ARRAY, the plan uses the indexes of
    -- pg_inherits if another table has thousands of partitions.
    INSERT INTO holdfast.cache_messages (topic, payload) SELECT 'changes', message FROM holdfast.cache_change_limit
    WHERE octet_length(message) < 1900 AND last_value >= pg_relation_size('holdfast.cache_messages') AND (
        pg_partition_root(TG_RELID) IS NOT NULL OR (ARRAY(
            SELECT 1 FROM pg_catalog.pg_inherits WHERE inhrelid = TG_RELID OR inhparent BETWEEN TG_RELID AND TG_RELID
        ))[1] IS NULL
    );
    IF FOUND THEN RETURN NULL; END IF;

    PERFORM holdfast.cache_record_v2(message);
    -- A statement fires only the triggers of the table that it names.
    IF pg_partition_root(TG_RELID) IS NULL AND EXISTS (SELECT FROM pg_catalog.pg_inherits WHERE TG_RELID IN (inhrelid, inhparent)) THEN
        PERFORM holdfast.cache_record_v2(convert_to(relname, 'SQL_ASCII'))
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
