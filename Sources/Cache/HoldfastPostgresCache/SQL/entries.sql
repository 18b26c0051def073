-- SPDX-License-Identifier: Apache-2.0
-- Grows with each change of a function of caches, so that no program replaces those of a later version.
CREATE OR REPLACE FUNCTION holdfast.cache_revision() RETURNS integer LANGUAGE sql IMMUTABLE AS $$ SELECT 8 $$;

-- A restored dump has entries that were removed since. So the row with the generations of a namespace keeps the id of the
-- transaction that wrote it in claim_token. In a restored row that is not its xmin: it counts as lost, which ends all entries.

-- A name, shortened to what an index takes.
CREATE OR REPLACE FUNCTION holdfast.cache_key_v1(name text) RETURNS text LANGUAGE sql STABLE AS $$
SELECT CASE WHEN length(name) <= 2000 THEN name ELSE left(name, 2000) || encode(sha256(convert_to(name, 'UTF8')), 'hex') END
$$;

-- Answers commands, one on each line, with tabs between the fields. An item is NAME REVISION HEXADECIMAL-VALUE.
--   time                microseconds since 1970
--   get NAME            the item, or nothing
--   tagged NAME         the same, and after a tab the generations of the entry's tags, if they are known
--   version NAME        in hexadecimal digits, an entry's version, its epoch and the first 14 bytes of its envelope
--   tags NAMESPACE LIST the generations of tags, as cache_generations_v3 returns them
--   scan PREFIX AFTER   the key after which the next page begins, and a line for each item
CREATE OR REPLACE FUNCTION holdfast.cache_read_v1(commands text) RETURNS SETOF text LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
SET lock_timeout = '5s' AS $$
DECLARE
    command text;
    f text[];
    item holdfast.cache_entries;
    head bytea;
    lines text[];
    bytes bigint;
BEGIN
    FOREACH command IN ARRAY string_to_array(commands, E'\n') LOOP
        f := string_to_array(command, E'\t');
        CASE f[1]
        WHEN 'time' THEN RETURN NEXT (date_part('epoch', clock_timestamp()) * 1e6)::bigint;
        WHEN 'get', 'tagged' THEN
            SELECT * INTO item FROM holdfast.cache_entries WHERE key = holdfast.cache_key_v1(f[2]) AND value <> ''
                AND (split_part(f[2], '.', 2) <> 'marks' OR (claim_token = xmin::text::bigint) IS NOT FALSE);
            RETURN NEXT concat_ws(E'\t', item.name, item.revision, encode(item.value, 'hex'),
                CASE f[1] WHEN 'tagged' THEN holdfast.cache_generations_v3(split_part(f[2], '.', 1) || '.', item.tags) END);
        WHEN 'version' THEN
            SELECT substr(value, 1, 82) INTO head FROM holdfast.cache_entries WHERE key = holdfast.cache_key_v1(f[2]);
            RETURN NEXT concat(encode(substr(head, 5, 8) || substr(head, 29, 8) || substr(head, 69), 'hex'));
        WHEN 'tags' THEN RETURN NEXT concat(holdfast.cache_generations_v3(f[2], f[3]::bigint[]));
        WHEN 'scan' THEN
            lines := '{""}';
            bytes := 0;
            FOR item IN SELECT * FROM holdfast.cache_entries WHERE key > f[3] AND key >= left(f[2], 2000) ORDER BY key LOOP
                EXIT WHEN NOT starts_with(item.key, left(f[2], 2000));
                CONTINUE WHEN NOT starts_with(item.name, f[2]);
                lines := lines || concat_ws(E'\t', item.name, item.revision, encode(item.value, 'hex'));
                bytes := bytes + length(item.value);
                IF cardinality(lines) > 512 OR bytes > 4 << 20 THEN
                    lines[1] := item.key;
                    EXIT;
                END IF;
            END LOOP;
            RETURN NEXT array_to_string(lines, E'\n');
        END CASE;
    END LOOP;
END $$;

-- Replaces items that have not changed: NAME REVISION SECONDS HEXADECIMAL-VALUE [TAGS] on each line, without a revision for a
-- new item. Returns t or f for each, and then whether expired items are left. A call without commands removes some of
-- those, and so does one in 32 of the others, for programs that do not sweep.
CREATE OR REPLACE FUNCTION holdfast.cache_swap_v1(commands text) RETURNS SETOF text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    f text[];
    line_number integer;
    replies text[] := '{}';
    reply text;
    -- Variables, because the expressions of a statement are prepared anew each time that it runs.
    wanted text;
    expected uuid;
    new_value bytea;
    new_tags bigint[];
    new_end timestamptz;
    new_revision CONSTANT uuid := gen_random_uuid();
    own_xid bigint;
    wakes boolean;
    removed integer := 0;
BEGIN
    -- In the order of the names, so that two calls cannot deadlock.
    FOR f, line_number IN
        SELECT string_to_array(line, E'\t'), number FROM unnest(string_to_array(commands, E'\n')) WITH ORDINALITY AS c (line, number)
        ORDER BY split_part(line, E'\t', 1) COLLATE "C", number
    LOOP
        wanted := holdfast.cache_key_v1(f[1]);
        expected := coalesce(nullif(f[2], '')::uuid, '00000000-0000-0000-0000-000000000000');
        new_end := now() + f[3]::bigint * interval '1 second';
        new_value := decode(f[4], 'hex');
        new_tags := f[5]::bigint[];
        own_xid := NULL;
        IF split_part(wanted, '.', 2) = 'marks' THEN
            own_xid := pg_current_xact_id()::text::bigint % 4294967296;
            DELETE FROM holdfast.cache_entries WHERE key = wanted AND claim_token <> xmin::text::bigint;
            PERFORM holdfast.cache_archive_v3(left(wanted, -5), expected, new_value);
        END IF;
        -- A new version, in bytes 5 to 12, ends the claim: it is the claimant's value, or makes its write fail.
        UPDATE holdfast.cache_entries SET value = new_value, revision = new_revision, tags = new_tags, expires = greatest(new_end, claimed_until),
            claim_token = coalesce(own_xid, claim_token),
            claimant = CASE WHEN claimant IS NOT NULL AND substr(value, 5, 8) = substr(new_value, 5, 8) THEN claimant END
        WHERE key = wanted AND revision = expected RETURNING is_awaited AND claimant IS NULL INTO wakes;
        IF NOT FOUND AND f[2] = '' THEN
            INSERT INTO holdfast.cache_entries (key, name, value, revision, expires, tags, claim_token)
            VALUES (wanted, f[1], new_value, new_revision, new_end, new_tags, own_xid) ON CONFLICT DO NOTHING;
        END IF;
        replies[line_number] := CASE WHEN FOUND THEN 't' ELSE 'f' END;
        IF wakes THEN PERFORM holdfast.cache_wake_v3(wanted); END IF;
    END LOOP;
    IF commands = '' OR random() * 32 < 1 THEN
        DELETE FROM holdfast.cache_entries WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM holdfast.cache_entries WHERE expires <= now() ORDER BY expires LIMIT 1024 FOR UPDATE SKIP LOCKED
        ));
        GET DIAGNOSTICS removed = ROW_COUNT;
    END IF;
    FOREACH reply IN ARRAY replies || CASE removed WHEN 1024 THEN 't' ELSE 'f' END LOOP
        RETURN NEXT reply;
    END LOOP;
END $$;
