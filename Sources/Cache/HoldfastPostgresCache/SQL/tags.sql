-- SPDX-License-Identifier: Apache-2.0
-- Each invalidation is first written to the item NAMESPACE.marks, a table of generations that lists few tags. Those that
-- leave it become rows of cache_tags, whichever version of the program makes room. In such a table, bytes 13 to 20 are
-- the epoch, 21 to 28 the current generation, and 37 to 44 the generation of the tags that it does not list.

CREATE OR REPLACE FUNCTION holdfast.cache_number_v3(value bytea, start integer, bytes integer) RETURNS bigint
LANGUAGE sql STABLE AS $$
SELECT ('x' || lpad(encode(substr(value, start, bytes), 'hex'), 16, '0'))::bit(64)::bigint
$$;

-- The tags that a table of generations lists, which follow its prefixes.
CREATE OR REPLACE FUNCTION holdfast.cache_listed_tags_v3(value bytea) RETURNS TABLE (tag bigint, generation bigint)
LANGUAGE plpgsql STABLE STRICT ROWS 16 SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    start integer := 47;
BEGIN
    -- A copy that is not compressed.
    value := value || ''::bytea;
    FOR prefix IN 1..holdfast.cache_number_v3(value, 45, 2) LOOP
        start := start + 14 + holdfast.cache_number_v3(value, start + 12, 2);
    END LOOP;
    RETURN QUERY SELECT holdfast.cache_number_v3(value, place, 8), holdfast.cache_number_v3(value, place + 8, 8)
    FROM generate_series(start + 2, length(value) - 27, 20) AS place;
END $$;

-- Archives the tags of a table of generations, if it has a revision and is about to be replaced by one without them.
CREATE OR REPLACE FUNCTION holdfast.cache_archive_v3(wanted text, expected uuid, successor bytea) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    marks bytea;
    earlier bytea;
    head holdfast.cache_tags;
BEGIN
    SELECT value INTO marks FROM holdfast.cache_entries WHERE key = wanted || 'marks' AND revision = expected
        AND substr(value, 13, 8) = substr(successor, 13, 8) AND substr(value, 37, 8) < substr(successor, 37, 8) FOR UPDATE;
    IF NOT FOUND THEN RETURN; END IF;
    INSERT INTO holdfast.cache_tags VALUES (0, 0, now(), wanted, 0, 0, 0) ON CONFLICT DO NOTHING;
    SELECT * INTO head FROM holdfast.cache_tags WHERE namespace = wanted AND tag = 0 FOR UPDATE;
    IF head.epoch <> holdfast.cache_number_v3(marks, 13, 8) OR head.highest < holdfast.cache_number_v3(marks, 37, 8) THEN
        -- Tags have left without a row. Programs of version 2 keep them in a second table; without that they are lost.
        SELECT value INTO earlier FROM holdfast.cache_entries WHERE key = wanted || 'tags'
            AND substr(value, 13, 8) = substr(marks, 13, 8) AND substr(value, 21, 8) >= substr(marks, 37, 8);
        head.generation := holdfast.cache_number_v3(coalesce(earlier, marks), 37, 8);
    END IF;
    WITH listed AS (
        SELECT tag, max(generation) AS generation FROM unnest(ARRAY[marks, earlier]) AS value, holdfast.cache_listed_tags_v3(value)
        GROUP BY tag
    ), archived AS (
        INSERT INTO holdfast.cache_tags AS t SELECT tag, generation, now(), wanted FROM listed WHERE tag <> 0
        ON CONFLICT (namespace, tag) DO UPDATE SET generation = greatest(t.generation, excluded.generation), archived_at = now()
    )
    UPDATE holdfast.cache_tags SET generation = greatest(head.generation, (SELECT generation FROM listed WHERE tag = 0)),
        epoch = holdfast.cache_number_v3(marks, 13, 8), highest = holdfast.cache_number_v3(successor, 37, 8),
        count = count + (
            SELECT count(*) FROM listed WHERE (SELECT true FROM holdfast.cache_tags WHERE namespace = wanted AND tag = listed.tag) IS NULL
        )
    WHERE namespace = wanted AND tag = 0;
END $$;

-- Returns EPOCH HIGHEST, and HASH GENERATION for each tag, with spaces between them; NULL without an archive.
CREATE OR REPLACE FUNCTION holdfast.cache_generations_v3(wanted text, hashes bigint[]) RETURNS text LANGUAGE plpgsql STABLE STRICT
SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN (
        SELECT concat_ws(' ', epoch, highest, (
            SELECT string_agg(concat(hash, ' ', greatest(head.generation, (
                SELECT generation FROM holdfast.cache_tags WHERE namespace = wanted AND tag = hash
            ))), ' ') FROM unnest(hashes) AS hash
        )) FROM holdfast.cache_tags AS head WHERE namespace = wanted AND tag = 0
    );
END $$;

-- Deletes some tags that are too old or too many, and raises the lowest generation to theirs. Returns the milliseconds
-- until there is more to delete, or nothing if no tag is left.
CREATE OR REPLACE FUNCTION holdfast.cache_trim_v3(wanted text, age interval, most bigint) RETURNS SETOF text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
SET lock_timeout = '5s' AS $$
DECLARE
    step CONSTANT integer := 2000;
    excess bigint := (SELECT count - most FROM holdfast.cache_tags WHERE namespace = wanted AND tag = 0);
    wait interval;
    removed integer;
BEGIN
    SELECT archived_at + age - now() INTO wait FROM holdfast.cache_tags WHERE namespace = wanted AND tag <> 0 ORDER BY generation LIMIT 1;
    IF NOT FOUND THEN RETURN; END IF;
    IF wait <= interval '0' OR excess > 0 THEN
        wait := '0';
        SELECT count - most INTO excess FROM holdfast.cache_tags WHERE namespace = wanted AND tag = 0 FOR UPDATE SKIP LOCKED;
        IF FOUND THEN
            WITH gone AS (
                DELETE FROM holdfast.cache_tags WHERE ctid = ANY (ARRAY(
                    SELECT place FROM (
                        SELECT ctid AS place, archived_at, row_number() OVER (ORDER BY generation) AS number FROM holdfast.cache_tags
                        WHERE namespace = wanted AND tag <> 0 ORDER BY generation LIMIT step
                    ) AS oldest WHERE number <= excess OR archived_at + age <= now()
                )) RETURNING generation
            )
            UPDATE holdfast.cache_tags SET generation = greatest(generation, newest), count = count - number
            FROM (SELECT max(generation), count(*) FROM gone) AS g (newest, number)
            WHERE namespace = wanted AND tag = 0 RETURNING number INTO removed;
        END IF;
    END IF;
    RETURN NEXT CASE removed WHEN step THEN 0 ELSE 1 + (date_part('epoch', wait) * 1000)::bigint END;
END $$;

-- Trims the largest archive while all together take more than some bytes, and those that no service trims any more.
-- Returns the bytes that they took.
CREATE OR REPLACE FUNCTION holdfast.cache_limit_tags_v3(most bigint) RETURNS bigint LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    row_bytes CONSTANT integer := 128; -- with its index entries
    total bigint := (SELECT coalesce(sum(count), 0) FROM holdfast.cache_tags WHERE tag = 0);
    excess bigint := greatest(0, total - most / row_bytes);
    head holdfast.cache_tags;
BEGIN
    FOR head IN SELECT * FROM holdfast.cache_tags WHERE tag = 0 AND count > 0 ORDER BY count DESC LOOP
        PERFORM holdfast.cache_trim_v3(head.namespace, interval '31 days', CASE WHEN excess > 0 THEN head.count - excess END);
        EXIT WHEN excess > 0;
    END LOOP;
    RETURN total * row_bytes;
END $$;
