-- SPDX-License-Identifier: Apache-2.0
-- Answers commands, one on each line, from one snapshot:
--   status NAME               one resource
--   waits OWNER MOST          what an owner waits for, directly or through others
--   survey AFTER PREFIX LIKE MOST  a page; its first line is the name after which the next one begins
CREATE OR REPLACE FUNCTION holdfast.lock_read_v2(commands text) RETURNS SETOF text LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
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
    seen integer;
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
            seen := 0;
            FOR r IN
                SELECT name, due, waiters, plain_command FROM holdfast.lock_resources
                WHERE name > subject AND name >= prefix ORDER BY name
            LOOP
                EXIT WHEN NOT starts_with(r.name, prefix);
                -- The completion records of `once` can be many, and are no locks.
                IF r.due IS NOT NULL AND r.name LIKE pattern AND NOT (r.name LIKE '%/done' AND r.waiters = 0 AND coalesce(
                    r.plain_command LIKE E'%\tdone',
                    EXISTS (SELECT FROM holdfast.lock_requests WHERE name = r.name AND owner LIKE E'%\tdone')
                )) THEN
                    names := names || r.name;
                END IF;
                seen := seen + 1;
                IF cardinality(names) = most OR seen = 50000 THEN
                    next_page := r.name;
                    EXIT;
                END IF;
            END LOOP;
        END CASE;
        RETURN NEXT next_page || array_to_string(ARRAY(SELECT holdfast.lock_status_v2(unnest(names), moment)), '');
    END LOOP;
END $$;
