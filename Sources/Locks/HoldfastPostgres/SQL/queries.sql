-- SPDX-License-Identifier: Apache-2.0
-- Answers commands, one on each line, from one snapshot:
--   status NAME               one resource
--   waits OWNER MOST          what an owner waits for, directly or through others
--   survey AFTER PREFIX LIKE MOST  a page; its first line is the name after which the next one begins
CREATE OR REPLACE FUNCTION holdfast.lock_read_v1(commands text) RETURNS SETOF text LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
SET lock_timeout = '5s' AS $$
DECLARE
    moment timestamptz := clock_timestamp();
    command text;
    f text[];
    r record;
    names text[];
    seen integer;
    next_page text;
BEGIN
    FOREACH command IN ARRAY string_to_array(commands, E'\n') LOOP
        f := string_to_array(command, E'\t');
        names := '{}';
        next_page := '';
        CASE f[1]
        WHEN 'status' THEN names := ARRAY[f[2]];
        WHEN 'waits' THEN
            names := ARRAY(
                WITH RECURSIVE reach (name, owner_id) AS (
                    SELECT NULL::text COLLATE "C", f[2] COLLATE "C"
                    UNION
                    SELECT step.* FROM reach, LATERAL (
                        SELECT name, NULL FROM holdfast.lock_requests
                        WHERE owner_id = reach.owner_id AND waiting_since IS NOT NULL
                        UNION ALL
                        SELECT NULL, owner_id FROM holdfast.lock_requests WHERE name = reach.name AND expires > moment
                    ) AS step
                )
                SELECT name FROM reach WHERE name IS NOT NULL LIMIT f[3]::integer
            );
        WHEN 'survey' THEN
            seen := 0;
            FOR r IN SELECT name, due, waiters FROM holdfast.lock_resources WHERE name > f[2] AND name >= f[3] ORDER BY name LOOP
                EXIT WHEN NOT starts_with(r.name, f[3]);
                -- The completion records of `once` can be many, and are no locks.
                IF r.due IS NOT NULL AND r.name LIKE f[4] AND NOT (r.name LIKE '%/done' AND r.waiters = 0 AND EXISTS (
                    SELECT FROM holdfast.lock_requests WHERE name = r.name AND owner LIKE E'%\tdone'
                )) THEN
                    names := names || r.name;
                END IF;
                seen := seen + 1;
                IF cardinality(names) = f[5]::integer OR seen = 50000 THEN
                    next_page := r.name;
                    EXIT;
                END IF;
            END LOOP;
        END CASE;
        RETURN NEXT next_page || array_to_string(ARRAY(SELECT holdfast.lock_status_v1(unnest(names), moment)), '');
    END LOOP;
END $$;
