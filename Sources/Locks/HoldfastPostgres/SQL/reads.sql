-- SPDX-License-Identifier: Apache-2.0
-- What reads locks and changes nothing. Replies are lines with tabs between their fields, and times are microseconds.

CREATE OR REPLACE FUNCTION holdfast.lock_holder_v1(q holdfast.lock_requests, moment timestamptz)
RETURNS text LANGUAGE sql STABLE AS $$
SELECT E'\n' || concat_ws(E'\t', 'holder', left(q.id::text, 8), q.mode, holdfast.lock_microseconds_v1(moment - q.held_since),
    q.token, greatest(0, holdfast.lock_microseconds_v1(q.expires - moment)), q.claimed, q.owner_id, q.owner)
$$;

-- The holders besides one, at most `most` of those whose leases end first. A line `fence SESSIONS` follows one
-- that an open transaction keeps.
CREATE OR REPLACE FUNCTION holdfast.lock_holders_v1(r holdfast.lock_resources, besides uuid, most integer) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
        SELECT coalesce(string_agg(concat(holdfast.lock_holder_v1(q, r.now), CASE WHEN (q).expires <= r.now THEN
            E'\nfence\t' || coalesce(r.fenced_by, holdfast.lock_fences_v2(r, (q).id))
        END), '' ORDER BY (q).token), '') FROM (
            SELECT q FROM holdfast.lock_requests AS q WHERE name = r.name AND rank IS NULL AND id IS DISTINCT FROM besides
            ORDER BY expires, token LIMIT most
        ) AS soonest
    );
END $$;

-- A line with the name and the rest of the lock delay, and one for each holder and waiter.
CREATE OR REPLACE FUNCTION holdfast.lock_status_v2(resource text, moment timestamptz)
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    r holdfast.lock_resources;
    holders text;
    waiters text;
BEGIN
    SELECT * INTO r FROM holdfast.lock_resources WHERE name = resource;
    WITH requests AS MATERIALIZED (
        SELECT q, (q).*, CASE WHEN (q).rank IS NULL AND (q).expires <= moment THEN holdfast.lock_fences_v2(r, (q).id) END AS fences
        FROM (
            SELECT q FROM holdfast.lock_requests AS q WHERE name = resource AND r.plain IS NULL
            UNION ALL SELECT holdfast.lock_plain_request_v2(r) WHERE r.plain IS NOT NULL OFFSET 0
        ) AS both_kinds
    )
    SELECT
        string_agg(concat(holdfast.lock_holder_v1(q, moment), E'\nfence\t' || fences), '' ORDER BY token)
            FILTER (WHERE rank IS NULL AND (expires > moment OR fences IS NOT NULL)),
        string_agg(E'\n' || concat_ws(E'\t', CASE WHEN rank IS NULL THEN 'upgrader' ELSE 'waiter' END, left(id::text, 8),
            CASE WHEN rank IS NULL THEN 'exclusive' ELSE mode END, holdfast.lock_microseconds_v1(moment - waiting_since),
            priority, barging AND rank IS NOT NULL, holding, owner_id, owner), '' ORDER BY rank NULLS FIRST)
            FILTER (WHERE waiting_since IS NOT NULL AND expires > moment),
        -- The next command finds these grants over, and starts their lock delays.
        greatest(r.delay_end, max(expires + lock_delay) FILTER (WHERE claimed AND expires <= moment))
    INTO holders, waiters, r.delay_end FROM requests;
    RETURN concat(E'\nresource\t', resource, E'\t', greatest(0, holdfast.lock_microseconds_v1(r.delay_end - moment)),
        CASE WHEN resource LIKE '%/done' THEN holdfast.lock_recorded_v3(resource, moment) END, holders, waiters);
END $$;
