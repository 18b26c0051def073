-- SPDX-License-Identifier: Apache-2.0
-- What reads locks and changes nothing. Replies are lines with tabs between their fields, and times are microseconds.

CREATE FUNCTION holdfast.lock_holder_v1(q holdfast.lock_requests, moment timestamptz) RETURNS text LANGUAGE sql STABLE AS $$
SELECT E'\n' || concat_ws(E'\t', 'holder', left(q.id::text, 8), q.mode, holdfast.lock_microseconds_v1(moment - q.held_since),
    q.token, greatest(0, holdfast.lock_microseconds_v1(q.expires - moment)), q.claimed, q.owner_id, q.owner)
$$;

-- The holders besides one, at most `most` of those whose leases end first.
CREATE FUNCTION holdfast.lock_holders_v1(r holdfast.lock_resources, besides uuid, most integer) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
        SELECT coalesce(string_agg(holdfast.lock_holder_v1(q, r.now), '' ORDER BY (q).token), '') FROM (
            SELECT q FROM holdfast.lock_requests AS q WHERE name = r.name AND rank IS NULL AND id IS DISTINCT FROM besides
            ORDER BY expires, token LIMIT most
        ) AS soonest
    );
END $$;

-- A line with the name and the rest of the lock delay, and one for each holder and waiter.
CREATE FUNCTION holdfast.lock_status_v1(resource text, moment timestamptz) RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    r holdfast.lock_resources;
    holders text;
    waiters text;
BEGIN
    SELECT * INTO r FROM holdfast.lock_resources WHERE name = resource;
    SELECT
        string_agg(holdfast.lock_holder_v1(q, moment), '' ORDER BY token)
            FILTER (WHERE rank IS NULL AND (expires > moment OR r.fenced_at > moment - interval '1 second')),
        string_agg(E'\n' || concat_ws(E'\t', CASE WHEN rank IS NULL THEN 'upgrader' ELSE 'waiter' END, left(id::text, 8),
            CASE WHEN rank IS NULL THEN 'exclusive' ELSE mode END, holdfast.lock_microseconds_v1(moment - waiting_since),
            priority, barging AND rank IS NOT NULL, holding, owner_id, owner), '' ORDER BY rank NULLS FIRST)
            FILTER (WHERE waiting_since IS NOT NULL AND expires > moment),
        -- The next command finds these grants over, and starts their lock delays.
        greatest(r.delay_end, max(expires + lock_delay) FILTER (WHERE claimed AND expires <= moment))
    INTO holders, waiters, r.delay_end FROM holdfast.lock_requests AS q WHERE name = resource;
    RETURN concat(E'\nresource\t', resource, E'\t', greatest(0, holdfast.lock_microseconds_v1(r.delay_end - moment)),
        holders, waiters);
END $$;

-- Answers commands, one on each line, from one snapshot:
--   status NAME               one resource
--   waits OWNER MOST          what an owner waits for, directly or through others
--   survey AFTER PREFIX LIKE MOST  a page; its first line is the name after which the next one begins
CREATE FUNCTION holdfast.lock_read_v1(commands text) RETURNS SETOF text LANGUAGE plpgsql STABLE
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
            FOR r IN SELECT name, due FROM holdfast.lock_resources WHERE name > f[2] AND name >= f[3] ORDER BY name LOOP
                EXIT WHEN NOT starts_with(r.name, f[3]);
                IF r.due IS NOT NULL AND r.name LIKE f[4] THEN names := names || r.name; END IF;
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
