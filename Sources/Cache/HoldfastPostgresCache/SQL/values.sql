-- SPDX-License-Identifier: Apache-2.0
-- The calls of DurableTable. Namespaces, keys and payloads are in hexadecimal, and times in ms.

-- Grows with each change of these functions, so that no program replaces those of a later version.
CREATE OR REPLACE FUNCTION holdfast.value_revision() RETURNS integer LANGUAGE sql IMMUTABLE AS $$ SELECT 3 $$;

-- Makes the commit wait for the disk and for synchronous standbys, whatever the default of the role is.
CREATE OR REPLACE FUNCTION holdfast.value_durable_v1() RETURNS text LANGUAGE sql AS $$
SELECT CASE WHEN current_setting('synchronous_commit') IN ('off', 'local') THEN set_config('synchronous_commit', 'on', true) END
$$;

-- Takes keys with commas between them, and returns for each: `VERSION AGE PAYLOAD`, `VERSION AGE` or an empty row.
-- IS TRUE keeps the planner off the index of `expires`, which seems to have no live row once the statistics are old.
CREATE OR REPLACE FUNCTION holdfast.value_read_v1(space text, keys text) RETURNS SETOF text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    wanted text;
BEGIN
    FOREACH wanted IN ARRAY regexp_split_to_array(keys, ',') LOOP
        RETURN NEXT coalesce((
            SELECT concat_ws(' ', version, greatest(0, date_part('epoch', now() - written) * 1000)::bigint, encode(payload, 'hex'))
            FROM holdfast.value_records WHERE namespace = decode(space, 'hex') AND key = decode(wanted, 'hex')
                AND (expires > now()) IS TRUE
        ), '');
    END LOOP;
END $$;

-- Deletes some expired rows, and returns whether more may be left.
CREATE OR REPLACE FUNCTION holdfast.value_sweep_v1(most integer) RETURNS text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    deleted integer;
BEGIN
    DELETE FROM holdfast.value_records WHERE (expires <= now()) IS TRUE AND ctid = ANY (ARRAY(
        SELECT ctid FROM holdfast.value_records WHERE expires <= now() ORDER BY expires LIMIT most FOR UPDATE SKIP LOCKED
    ));
    GET DIAGNOSTICS deleted = ROW_COUNT;
    RETURN (deleted = most)::text;
END $$;

-- Returns whether the row was written. An empty content is a tombstone, and without `expected` any row is replaced.
CREATE OR REPLACE FUNCTION holdfast.value_write_v1(space text, wanted text, content text, fresh bigint, expected bigint, age bigint, ttl bigint)
RETURNS text LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    INSERT INTO holdfast.value_records AS known VALUES (
        decode(space, 'hex'), decode(wanted, 'hex'), fresh, now() - age * interval '1 ms', now() + ttl * interval '1 ms',
        decode(nullif(content, ''), 'hex')
    ) ON CONFLICT (namespace, key) DO UPDATE
    SET version = fresh, written = excluded.written, expires = excluded.expires, payload = excluded.payload
    WHERE expected IS NULL OR known.version IN (expected, fresh) OR known.expires <= now();
    IF NOT FOUND THEN RETURN 'false'; END IF;
    PERFORM holdfast.value_durable_v1();
    RETURN 'true';
END $$;

-- Takes the arguments of one write on each line, with spaces between them, and returns the reply to each.
-- It writes in the order of the keys and sweeps last, so that two calls cannot deadlock.
CREATE OR REPLACE FUNCTION holdfast.value_write_all_v1(commands text) RETURNS SETOF text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    f text[];
    line_number integer;
    replies text[] := '{}';
BEGIN
    FOR f, line_number IN
        SELECT string_to_array(line, ' '), number FROM unnest(string_to_array(commands, E'\n')) WITH ORDINALITY AS c (line, number)
        ORDER BY split_part(line, ' ', 1) COLLATE "C", split_part(line, ' ', 2) COLLATE "C", number
    LOOP
        replies[line_number] := holdfast.value_write_v1(
            f[1], f[2], f[3], f[4]::bigint, nullif(f[5], '')::bigint, f[6]::bigint, f[7]::bigint
        );
    END LOOP;
    PERFORM holdfast.value_sweep_v1(4 * cardinality(replies));
    RETURN QUERY SELECT unnest(replies);
END $$;

CREATE OR REPLACE FUNCTION holdfast.value_keys_v1(space text, start text, most integer) RETURNS SETOF text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET enable_sort = off AS $$
SELECT encode(key, 'hex') FROM holdfast.value_records
WHERE namespace = decode(space, 'hex') AND key >= decode(start, 'hex') AND payload IS NOT NULL ORDER BY key LIMIT most
$$;

-- Takes keys in the order of their bytes, so that it cannot deadlock with writes.
CREATE OR REPLACE FUNCTION holdfast.value_clear_v1(space text, keys text) RETURNS SETOF text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '5s' SET enable_seqscan = off AS $$
DECLARE
    wanted text;
BEGIN
    FOREACH wanted IN ARRAY regexp_split_to_array(keys, ',') LOOP
        UPDATE holdfast.value_records SET version = 1, payload = NULL, expires = least(expires, now() + interval '30 days')
        WHERE namespace = decode(space, 'hex') AND key = decode(wanted, 'hex');
    END LOOP;
    PERFORM holdfast.value_durable_v1();
END $$;
