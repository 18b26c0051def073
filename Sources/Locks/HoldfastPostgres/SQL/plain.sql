-- SPDX-License-Identifier: Apache-2.0
-- A plain hold is an exclusive lock that nobody else has asked for. It lives in the row of its name, so that each of
-- its commands writes one row. Any other command first moves it to lock_requests, where the general rules apply.

-- Acquires, renews or releases a plain hold; in all other cases it changes nothing and returns NULL. The reply `freed`
-- is a release that need not wait for the disk: the commit of the next grant flushes it too. A crash before that leaves
-- the lock held for the rest of its lease, which must therefore be short.
--
-- Each transaction prepares anew every expression and call that it runs. So this is one function, which reads only the
-- fields that it needs.
CREATE OR REPLACE FUNCTION holdfast.lock_plain_v2(command text, sender text, lowest bigint) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    resource text := split_part(command, E'\t', 2);
    moment timestamptz := clock_timestamp();
    request uuid;
    lease_end timestamptz;
    least_token bigint;
    granted bigint;
    address tid;
    recent uuid[];
BEGIN
    IF starts_with(command, 'release') THEN
        request := split_part(command, E'\t', 3)::uuid;
        SELECT ctid, ended, due INTO address, recent, lease_end FROM holdfast.lock_resources
        WHERE name = resource AND plain = request AND due > moment FOR UPDATE SKIP LOCKED;
        IF NOT FOUND THEN RETURN NULL; END IF;
        IF cardinality(recent) >= 16 THEN
            PERFORM holdfast.lock_remember_v2(recent, moment);
            recent := NULL;
        END IF;
        -- Only a DELETE ends a grant; see fence.sql.
        WITH deleted AS (DELETE FROM holdfast.lock_resources WHERE ctid = address RETURNING token, arrival, sweep_at)
        INSERT INTO holdfast.lock_resources (name, token, arrival, ended, now, sweep_at)
        SELECT resource, token, arrival, recent || request, moment, least(sweep_at, moment + interval '10 seconds') FROM deleted;
        RETURN CASE WHEN lease_end - moment <= interval '1 minute' THEN 'freed' ELSE 'released' END;

    ELSIF starts_with(command, 'acquire') AND split_part(command, E'\t', 4) = 'exclusive' THEN
        request := split_part(command, E'\t', 3)::uuid;
        lease_end := moment + holdfast.lock_interval_v1(split_part(command, E'\t', 5));
        least_token := greatest(lowest + 1, (date_part('epoch', moment) * 1e6)::bigint);
        -- After a wait for the row, lock_ended is read as it was before. The condition on xmin refuses a row that has
        -- changed meanwhile, for example by the withdrawal of this request.
        UPDATE holdfast.lock_resources SET plain = request, plain_since = moment, plain_command = command, client = sender,
            holders = 1, due = lease_end, token = greatest(token + 1, least_token)
        WHERE name = resource AND due IS NULL AND (request = ANY (ended)) IS NOT TRUE
            AND xmin = (SELECT xmin FROM holdfast.lock_resources WHERE name = resource)
            AND NOT EXISTS (SELECT FROM holdfast.lock_ended WHERE id = request)
        RETURNING token INTO granted;
        IF NOT FOUND THEN
            -- A snapshot that lacks the row has what its sweep has left in lock_state and lock_ended.
            INSERT INTO holdfast.lock_resources (name, plain, plain_since, plain_command, client, holders, due, sweep_at, token)
            SELECT resource, request, moment, command, sender, 1, lease_end, moment + interval '10 seconds',
                greatest(least_token, (SELECT token + 1 FROM holdfast.lock_state WHERE id))
            WHERE NOT EXISTS (SELECT FROM holdfast.lock_resources WHERE name = resource)
                AND NOT EXISTS (SELECT FROM holdfast.lock_ended WHERE id = request)
            ON CONFLICT DO NOTHING RETURNING token INTO granted;
            IF NOT FOUND THEN RETURN NULL; END IF;
        END IF;
        -- The lease and the token count from the end of a wait.
        IF clock_timestamp() - moment > interval '1 ms' THEN
            UPDATE holdfast.lock_resources SET due = due + (clock_timestamp() - moment),
                token = greatest(token, (date_part('epoch', clock_timestamp()) * 1e6)::bigint)
            WHERE name = resource RETURNING token INTO granted;
        END IF;
        RETURN E'granted\t' || granted;

    ELSIF starts_with(command, 'renew') THEN
        request := split_part(command, E'\t', 3)::uuid;
        PERFORM FROM holdfast.lock_resources WHERE name = resource AND plain = request FOR NO KEY UPDATE;
        IF NOT FOUND THEN RETURN NULL; END IF;
        moment := clock_timestamp();
        lease_end := moment + holdfast.lock_interval_v1(split_part(command, E'\t', 4));
        UPDATE holdfast.lock_resources
        SET due = lease_end, client = sender, sweep_at = least(sweep_at, lease_end + interval '10 seconds')
        WHERE name = resource AND due > moment AND token >= ('0' || split_part(command, E'\t', 6))::bigint;
        IF FOUND THEN RETURN 'renewed'; END IF;
    END IF;
    RETURN NULL;
END $$;

-- The plain hold of a row as a request.
CREATE OR REPLACE FUNCTION holdfast.lock_plain_request_v2(r holdfast.lock_resources) RETURNS holdfast.lock_requests
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    c holdfast.lock_command := holdfast.lock_parse_v2(r.plain_command);
BEGIN
    RETURN ROW(r.name, r.plain, c.mode, r.token, NULL, r.due, r.plain_since, NULL, true, false, c.claim_timeout,
        c.lock_delay, c.priority, c.barging, c.holding, r.client, c.owner_id, c.owner)::holdfast.lock_requests;
END $$;

-- Moves the plain hold and the ended requests of a locked row to their tables. The caller saves the row.
CREATE OR REPLACE FUNCTION holdfast.lock_expand_v2(INOUT r holdfast.lock_resources) LANGUAGE plpgsql AS $$
BEGIN
    IF r.ended IS NOT NULL THEN
        PERFORM holdfast.lock_remember_v2(r.ended, r.now);
        r.ended := NULL;
    END IF;
    IF r.plain IS NOT NULL THEN
        INSERT INTO holdfast.lock_requests SELECT * FROM holdfast.lock_plain_request_v2(r);
        r.pinned := r.plain;
        r.plain := NULL;
        r.plain_command := NULL;
    END IF;
END $$;
