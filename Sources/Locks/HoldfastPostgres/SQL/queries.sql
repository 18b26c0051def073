-- SPDX-License-Identifier: Apache-2.0
-- Answers commands, one on each line, from one snapshot:
--   status NAME               one resource
--   waits OWNER MOST          what an owner waits for, directly or through others
--   survey AFTER PREFIX LIKE MOST  a page; its first line is the name after which the next one begins
CREATE OR REPLACE FUNCTION holdfast.lock_read_v2(commands text) RETURNS SETOF text LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
SET lock_timeout = '5s' AS $$
DECLARE
    moment timestamptz := clock_timestamp();
    command text;
    subject text;
    prefix text;
    pattern text;
    most integer;
    r record;
    names text[];
    most_seen CONSTANT integer := 20000; -- the rows that one page looks at
    next_page text;
BEGIN
    FOREACH command IN ARRAY string_to_array(commands, E'\n') LOOP
        subject := split_part(command, E'\t', 2);
        names := '{}';
        next_page := '';
        CASE split_part(command, E'\t', 1)
        WHEN 'status' THEN names := ARRAY[subject];
        WHEN 'waits' THEN
            most := split_part(command, E'\t', 3);
            -- Nobody waits for a plain hold.
            names := ARRAY(
                WITH RECURSIVE reach (name, owner_id) AS (
                    SELECT NULL::text COLLATE "C", subject COLLATE "C"
                    UNION
                    SELECT step.* FROM reach, LATERAL (
                        SELECT name, NULL FROM holdfast.lock_requests
                        WHERE owner_id = reach.owner_id AND waiting_since IS NOT NULL
                        UNION ALL
                        SELECT NULL, owner_id FROM holdfast.lock_requests WHERE name = reach.name AND expires > moment
                    ) AS step
                )
                SELECT name FROM reach WHERE name IS NOT NULL LIMIT most
            );
        WHEN 'survey' THEN
            SELECT f[3], f[4], f[5] INTO prefix, pattern, most FROM string_to_array(command, E'\t') AS f;
            FOR r IN
                SELECT * FROM (
                    SELECT name, row_number() OVER (ORDER BY name ROWS UNBOUNDED PRECEDING) AS seen,
                        -- The completion records of `once` can be many, and are no locks.
                        due IS NOT NULL AND name LIKE pattern AND NOT (name LIKE '%/done' AND waiters = 0 AND coalesce(
                            plain_command LIKE E'%\tdone',
                            (SELECT true FROM holdfast.lock_requests AS q WHERE q.name = l.name AND owner LIKE E'%\tdone' LIMIT 1),
                            false
                        )) AS is_listed
                    FROM holdfast.lock_resources AS l WHERE name > subject AND name >= prefix ORDER BY name LIMIT most_seen
                ) AS page WHERE is_listed OR seen = most_seen OR NOT starts_with(name, prefix)
            LOOP
                EXIT WHEN NOT starts_with(r.name, prefix);
                IF r.is_listed THEN names := names || r.name; END IF;
                IF cardinality(names) = most OR r.seen = most_seen THEN
                    next_page := r.name;
                    EXIT;
                END IF;
            END LOOP;
        END CASE;
        RETURN NEXT next_page || array_to_string(ARRAY(SELECT holdfast.lock_status_v2(unnest(names), moment)), '');
    END LOOP;
END $$;
