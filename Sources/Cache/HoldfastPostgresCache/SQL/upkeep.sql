-- SPDX-License-Identifier: Apache-2.0
-- Finds the entries that are invalidated or over the limit of size, in small steps that all programs share. A program
-- then swaps each for its header of 68 bytes, which refuses late writes until it expires.

-- What an item counts towards the limit, with its row and index entries. Generations, headers and Holdfast's own records
-- are never evicted, and count nothing.
CREATE OR REPLACE FUNCTION holdfast.cache_weight_v2(key text, value bytea) RETURNS integer LANGUAGE sql IMMUTABLE AS $$
SELECT CASE WHEN octet_length(value) > 68 AND key LIKE '%.e.%' AND key NOT LIKE 'holdfast=3A%' AND key NOT LIKE 'hf-dictionaries.%'
    THEN octet_length(value) + 3 * octet_length(key) + 100 ELSE 0 END
$$;

-- Whether an item has a value that nobody can load again, such as a session: an envelope without a writer.
-- It stays until it expires. This reads the value, so a measurement asks only for two items of each namespace.
CREATE OR REPLACE FUNCTION holdfast.cache_is_kept_v2(value bytea) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
-- The length of the writer follows the entity tag, whose length is in the bytes 115 and 116.
SELECT CASE WHEN octet_length(value) > 116 AND substr(value, 69, 3) = 'HFE'::bytea
    THEN substr(value, 117 + 256 * get_byte(substr(value, 115, 1), 0) + get_byte(substr(value, 116, 1), 0), 1) = decode('00', 'hex')
    ELSE false END
$$;

-- Measures the entries from at most 4,096 pages. Near the limit, it plans to evict the oldest down to nine tenths.
CREATE OR REPLACE FUNCTION holdfast.cache_measure_v2(most bigint) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    share float8 := least(1, (32 << 20) / (pg_relation_size('holdfast.cache_entries') + 1.0));
BEGIN
    WITH items AS MATERIALIZED (
        SELECT split_part(key, '.', 1) AS namespace, ctid AS place, xmin AS writer, holdfast.cache_weight_v2(key, value) / share AS weight
        FROM holdfast.cache_entries TABLESAMPLE SYSTEM (100 * share) WHERE holdfast.cache_weight_v2(key, value) > 0
    ), caches AS MATERIALIZED (
        SELECT namespace FROM (SELECT namespace, ARRAY[min(place), max(place)] AS places FROM items GROUP BY 1) AS n
        WHERE NOT (SELECT bool_and(holdfast.cache_is_kept_v2(value)) FROM holdfast.cache_entries WHERE ctid = ANY (places))
    ), sample AS NOT MATERIALIZED (
        SELECT writer, weight FROM items WHERE namespace IN (TABLE caches)
    )
    UPDATE holdfast.cache_size SET bytes = total, measured_at = now(), last_key = '',
        excess = CASE WHEN total > most * 0.95 THEN total - most * 0.9 ELSE 0 END,
        newest_evicted = CASE WHEN total > most * 0.95 THEN (
            SELECT writer FROM (SELECT writer, sum(weight) OVER (ORDER BY age(writer)) AS kept FROM sample) AS s
            WHERE kept > most * 0.9 ORDER BY kept LIMIT 1
        ) END
    FROM (SELECT coalesce(sum(weight), 0) FROM sample) AS s (total) WHERE id;
END $$;

-- Counts the bytes that a program has written. Returns whether to call again soon, and then the headers of items to
-- evict, as cache_read_v1 does. Returns nothing, and counts nothing, while another call runs.
CREATE OR REPLACE FUNCTION holdfast.cache_evict_v2(written bigint, own_limit bigint) RETURNS SETOF text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
SET lock_timeout = '5s' AS $$
DECLARE
    state holdfast.cache_size;
    most bigint;
    tag_bytes bigint;
    room bigint;
    item record;
    header text;
    items text[] := '{}';
    looked_at integer := 0;
    evicted bigint := 0;
    has_paused boolean := false;
BEGIN
    INSERT INTO holdfast.cache_size SELECT WHERE NOT EXISTS (SELECT FROM holdfast.cache_size WHERE id) ON CONFLICT DO NOTHING;
    SELECT * INTO state FROM holdfast.cache_size WHERE id FOR UPDATE SKIP LOCKED;
    IF NOT FOUND THEN RETURN; END IF;
    -- An operator's command without the option must not evict what a service has room for.
    most := coalesce(own_limit, CASE WHEN state.limited_at > now() - interval '1 hour' THEN state.most_bytes END, 256 << 20);
    -- Invalidated tags take up to half of the limit from the entries.
    tag_bytes := holdfast.cache_limit_tags_v3(most / 2);
    room := most - least(tag_bytes, most / 2);
    state.bytes := state.bytes + written;
    IF state.excess = 0 AND (state.bytes > room OR state.measured_at NOT BETWEEN now() - interval '1 minute' AND clock_timestamp()) THEN
        PERFORM holdfast.cache_measure_v2(room);
        SELECT * INTO state FROM holdfast.cache_size WHERE id;
    END IF;
    FOR item IN
        SELECT xmin, key, revision, holdfast.cache_weight_v2(key, value) AS weight FROM holdfast.cache_entries
        WHERE state.excess > 0 AND key > state.last_key ORDER BY key
    LOOP
        IF item.weight > 0 AND age(item.xmin) >= age(state.newest_evicted) THEN
            SELECT concat_ws(E'\t', name, revision, encode(substr(value, 1, 68), 'hex')) INTO header FROM holdfast.cache_entries
            WHERE key = item.key AND revision = item.revision AND NOT holdfast.cache_is_kept_v2(value);
            IF FOUND THEN
                items := items || header;
                evicted := evicted + item.weight;
            END IF;
        END IF;
        EXIT WHEN evicted >= state.excess;
        state.last_key := item.key;
        looked_at := looked_at + 1;
        has_paused := looked_at = 10000 OR cardinality(items) = 1000 OR evicted >= 32 << 20;
        EXIT WHEN has_paused;
    END LOOP;
    UPDATE holdfast.cache_size SET bytes = state.bytes - evicted, last_key = state.last_key,
        excess = CASE WHEN has_paused THEN excess - evicted ELSE 0 END,
        most_bytes = most, limited_at = CASE WHEN own_limit IS NULL THEN limited_at ELSE now() END
    WHERE id;
    RETURN QUERY SELECT unnest((state.excess > 0 OR tag_bytes > most * 0.55)::text || items);
END $$;

-- Begins a search in each namespace that was invalidated since its last one began.
CREATE OR REPLACE FUNCTION holdfast.cache_plan_sweeps_v2() RETURNS SETOF text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off SET lock_timeout = '5s' AS $$
BEGIN
    -- One call at a time.
    PERFORM FROM holdfast.cache_size WHERE id FOR UPDATE SKIP LOCKED;
    IF NOT FOUND THEN RETURN; END IF;
    -- The keys of a namespace begin with its name and a dot, after which the slash is sorted.
    WITH RECURSIVE namespaces (namespace) AS (
        SELECT split_part(min(key), '.', 1) FROM holdfast.cache_entries
        UNION ALL
        SELECT (SELECT split_part(min(key), '.', 1) FROM holdfast.cache_entries WHERE key >= namespace || '/')
        FROM namespaces WHERE namespace IS NOT NULL
    ), present AS MATERIALIZED (
        -- The current generation in the table of generations, which is 0 before the first invalidation.
        SELECT namespace, (SELECT substr(value, 21, 8) FROM holdfast.cache_entries WHERE key = namespace || '.marks') AS generation
        FROM namespaces WHERE namespace IS NOT NULL
    ), gone AS (
        DELETE FROM holdfast.cache_sweeps WHERE namespace NOT IN (SELECT namespace FROM present)
    )
    INSERT INTO holdfast.cache_sweeps SELECT namespace, p.generation, '', now()
    FROM present AS p LEFT JOIN holdfast.cache_sweeps AS s USING (namespace)
    WHERE p.generation <> coalesce(s.generation, int8send(0)) AND s.last_key IS NULL
    ON CONFLICT (namespace) DO UPDATE SET generation = excluded.generation, last_key = '';
END $$;

-- Returns the namespace and the last key of a search that is due, and keeps others from it for 10 s.
CREATE OR REPLACE FUNCTION holdfast.cache_claim_sweep_v2() RETURNS SETOF text LANGUAGE sql
SET search_path = pg_catalog, pg_temp AS $$
UPDATE holdfast.cache_sweeps SET due = now() + interval '10 seconds' WHERE namespace = (
    SELECT namespace FROM holdfast.cache_sweeps
    WHERE last_key IS NOT NULL AND due NOT BETWEEN now() AND now() + interval '1 minute' ORDER BY due LIMIT 1 FOR UPDATE SKIP LOCKED
) RETURNING concat(namespace, E'\t', last_key)
$$;

-- Returns the last key of the next page of entries, or an empty row at the end, and then the first bytes of each item.
CREATE OR REPLACE FUNCTION holdfast.cache_heads_v2(namespace text, after text, bytes integer) RETURNS SETOF text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off
SET jit = off SET lock_timeout = '5s' AS $$
BEGIN
    RETURN QUERY WITH rows AS (
        SELECT *, sum(octet_length(value)) OVER (ORDER BY key) - octet_length(value) AS earlier FROM (
            SELECT * FROM holdfast.cache_entries WHERE key > after AND key > namespace || '.e.' AND key < namespace || '.e/'
            ORDER BY key LIMIT 256
        ) AS e
    )
    SELECT unnest(coalesce(max(key), '') || array_agg(concat_ws(E'\t', name, revision, encode(substr(value, 1, bytes), 'hex')))
        FILTER (WHERE octet_length(value) > 68 AND NOT holdfast.cache_is_kept_v2(value))) FROM rows WHERE earlier < 32 << 20;
END $$;

-- Records that a page is done, unless the claim has passed to another program that was faster.
CREATE OR REPLACE FUNCTION holdfast.cache_advance_sweep_v2(swept text, after text, up_to text, pause interval) RETURNS SETOF text
LANGUAGE sql SET search_path = pg_catalog, pg_temp SET lock_timeout = '5s' AS $$
UPDATE holdfast.cache_sweeps SET last_key = nullif(up_to, ''), due = now() + CASE up_to WHEN '' THEN '4 seconds' ELSE pause END
WHERE namespace = swept AND last_key = after RETURNING ''::text
$$;
