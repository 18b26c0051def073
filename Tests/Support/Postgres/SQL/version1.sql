-- SPDX-License-Identifier: Apache-2.0
-- The output of `holdfast sql` with version 1, from which the tests migrate. Do not change it.
-- One statement that installs a part of Holdfast unless it is there. It creates all of the part or nothing.
DO $install$
BEGIN
    -- Sessions that create the same objects at once would fail. The number is "Holdfast" in ASCII.
    PERFORM pg_catalog.pg_advisory_xact_lock(5219509671615886196);
    IF EXISTS (
        SELECT FROM pg_catalog.pg_proc AS p JOIN pg_catalog.pg_namespace AS n ON n.oid = p.pronamespace
        WHERE n.nspname = 'holdfast' AND p.proname = 'lock_run_v1'
    ) THEN
        RETURN;
    END IF;
    IF current_setting('server_version_num')::integer < 130000 THEN
        RAISE feature_not_supported USING MESSAGE = 'Holdfast needs PostgreSQL 13 or later';
    END IF;
    IF current_setting('server_encoding') NOT IN ('UTF8', 'SQL_ASCII') THEN
        RAISE feature_not_supported USING MESSAGE = 'Holdfast needs a database with the encoding UTF8';
    END IF;
    -- IF NOT EXISTS would need the right to create schemas even if this one exists.
    IF NOT EXISTS (SELECT FROM pg_catalog.pg_namespace WHERE nspname = 'holdfast') THEN
        EXECUTE format('CREATE SCHEMA %I', 'holdfast');
    END IF;

-- The tables of locks. All times are those of the server's clock.

-- One row for each name in use. A command locks this row first, and sums up the requests of the name in it.
CREATE TABLE holdfast.lock_resources (
    name text COLLATE "C" PRIMARY KEY,
    token bigint NOT NULL DEFAULT 0, -- the last fencing token
    holders integer NOT NULL DEFAULT 0,
    readers integer NOT NULL DEFAULT 0,
    updaters integer NOT NULL DEFAULT 0,
    permits integer NOT NULL DEFAULT 0,
    waiters integer NOT NULL DEFAULT 0,
    upgrading uuid, -- the holder that waits for an upgrade
    delay_end timestamptz, -- the end of the lock delay
    due timestamptz, -- no request and no lock delay ends before this time
    fenced_at timestamptz, -- when an open transaction was last found to keep a grant that is over
    arrival bigint, -- when all permits of the rate limit are free, in nanoseconds since 1970
    now timestamptz, -- the time of the last command
    client text, -- who sent it
    sweep_at timestamptz NOT NULL
) WITH (fillfactor = 70, vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX ON holdfast.lock_resources (sweep_at);

-- Grants, which have a token, and queued requests, which have a rank. The expiry has no index, so that a renewal
-- changes none.
CREATE TABLE holdfast.lock_requests (
    name text COLLATE "C" REFERENCES holdfast.lock_resources,
    id uuid,
    mode text NOT NULL,
    token bigint,
    rank timestamptz,
    expires timestamptz NOT NULL,
    held_since timestamptz,
    waiting_since timestamptz, -- also of a holder that waits for an upgrade
    claimed boolean NOT NULL,
    revoked boolean NOT NULL,
    claim_timeout interval NOT NULL,
    lock_delay interval NOT NULL,
    priority integer NOT NULL,
    barging boolean NOT NULL,
    holding text NOT NULL,
    client text NOT NULL,
    owner_id text COLLATE "C" NOT NULL,
    owner text NOT NULL,
    PRIMARY KEY (name, id)
) WITH (fillfactor = 70, vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX ON holdfast.lock_requests (name, rank) WHERE rank IS NOT NULL;
CREATE INDEX ON holdfast.lock_requests (owner_id) WHERE waiting_since IS NOT NULL;

-- Requests that have ended, so that a late copy of one is not granted.
CREATE TABLE holdfast.lock_ended (id uuid PRIMARY KEY, sweep_at timestamptz NOT NULL)
    WITH (vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX ON holdfast.lock_ended (sweep_at);

-- What clients have yet to learn. Every role can send and read a NOTIFY, so that only says to look here.
CREATE TABLE holdfast.lock_signals (
    client text COLLATE "C",
    number bigint GENERATED ALWAYS AS IDENTITY,
    signal text NOT NULL,
    sweep_at timestamptz NOT NULL,
    PRIMARY KEY (client, number)
) WITH (vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX ON holdfast.lock_signals (sweep_at);

-- One row: the highest token of the names that were swept, and the time of the next sweep.
CREATE TABLE holdfast.lock_state (id boolean PRIMARY KEY CHECK (id), token bigint NOT NULL, sweep_at timestamptz NOT NULL)
    WITH (vacuum_truncate = off);

-- The rules that all commands share. `r` is the locked row of a name, which the caller saves.

CREATE FUNCTION holdfast.lock_microseconds_v1(span interval) RETURNS bigint LANGUAGE sql IMMUTABLE
AS $$ SELECT (date_part('epoch', span) * 1e6)::bigint $$;

CREATE FUNCTION holdfast.lock_interval_v1(microseconds text) RETURNS interval LANGUAGE sql IMMUTABLE
AS $$ SELECT microseconds::bigint * interval '1 microsecond' $$;

-- The clock carries the order on when a standby that was behind takes over.
CREATE FUNCTION holdfast.lock_next_token_v1(r holdfast.lock_resources) RETURNS bigint LANGUAGE sql STABLE
AS $$ SELECT greatest(r.token + 1, (date_part('epoch', r.now) * 1e6)::bigint) $$;

-- Whether a mode is compatible with those of all holders.
CREATE FUNCTION holdfast.lock_admits_v1(r holdfast.lock_resources, mode text) RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$
SELECT CASE mode
    WHEN 'exclusive' THEN r.holders = 0
    WHEN 'shared' THEN r.holders = r.readers + r.updaters
    WHEN 'update' THEN r.holders = r.readers
    ELSE r.holders = r.permits AND r.holders < split_part(mode, ':', 2)::bigint
END
$$;

-- Whether a request could be granted if nobody waited before it.
CREATE FUNCTION holdfast.lock_fits_v1(r holdfast.lock_resources, mode text) RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$ SELECT r.delay_end IS NULL AND r.upgrading IS NULL AND holdfast.lock_admits_v1(r, mode) $$;

-- Adds a holder to the sums, or removes one with a step of -1.
CREATE FUNCTION holdfast.lock_count_v1(INOUT r holdfast.lock_resources, mode text, step integer) LANGUAGE plpgsql AS $$
BEGIN
    r.holders := r.holders + step;
    IF mode = 'exclusive' THEN RETURN;
    ELSIF mode = 'shared' THEN r.readers := r.readers + step;
    ELSIF mode = 'update' THEN r.updaters := r.updaters + step;
    ELSE r.permits := r.permits + step;
    END IF;
END $$;

-- The sender of a command gets its own signals with the reply. A NOTIFY takes a lock of the whole server at its commit.
CREATE FUNCTION holdfast.lock_signal_v1(
    r holdfast.lock_resources, q holdfast.lock_requests, kind text, pause interval DEFAULT '0'
) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO holdfast.lock_signals (client, signal, sweep_at) VALUES (
        q.client,
        concat_ws(E'\t', kind, translate(q.id::text, '-', ''), holdfast.lock_microseconds_v1(pause)),
        r.now + interval '1 minute'
    );
    IF q.client <> r.client THEN PERFORM pg_notify(q.client, ''); END IF;
END $$;

-- Completes an upgrade if one waits; otherwise hands the lock to waiters from the front, until one does not fit.
CREATE FUNCTION holdfast.lock_promote_v1(INOUT r holdfast.lock_resources) LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
    claim interval; -- the longest claim timeout of the requests that were told
    is_front_told boolean := false;
BEGIN
    IF r.upgrading IS NOT NULL THEN
        IF r.holders > 1 OR r.delay_end IS NOT NULL THEN RETURN; END IF;
        r.token := holdfast.lock_next_token_v1(r);
        UPDATE holdfast.lock_requests SET mode = 'exclusive', token = r.token, waiting_since = NULL
        WHERE name = r.name AND id = r.upgrading RETURNING * INTO q;
        r.updaters := 0;
        r.upgrading := NULL;
        IF FOUND THEN PERFORM holdfast.lock_signal_v1(r, q, 'granted'); END IF;
        RETURN;
    END IF;
    IF r.waiters = 0 THEN RETURN; END IF;
    FOR q IN SELECT * FROM holdfast.lock_requests WHERE name = r.name AND rank IS NOT NULL ORDER BY rank LOOP
        IF is_front_told OR NOT holdfast.lock_fits_v1(r, q.mode) THEN
            -- If those before it are dead, this one notices when their claim timeouts have passed.
            IF claim IS NOT NULL THEN PERFORM holdfast.lock_signal_v1(r, q, 'check', claim); END IF;
            RETURN;
        END IF;
        claim := greatest(claim, q.claim_timeout);
        r.due := least(r.due, r.now + q.claim_timeout);
        is_front_told := q.barging;
        IF q.barging THEN
            UPDATE holdfast.lock_requests SET expires = least(expires, r.now + claim_timeout)
            WHERE name = r.name AND id = q.id;
            PERFORM holdfast.lock_signal_v1(r, q, 'check');
        ELSE
            r := holdfast.lock_count_v1(r, q.mode, 1);
            r.waiters := r.waiters - 1;
            r.token := holdfast.lock_next_token_v1(r);
            UPDATE holdfast.lock_requests
            SET token = r.token, rank = NULL, held_since = r.now, waiting_since = NULL, expires = r.now + claim_timeout
            WHERE name = r.name AND id = q.id;
            PERFORM holdfast.lock_signal_v1(r, q, 'granted');
        END IF;
    END LOOP;
END $$;

-- Removes what is over, sums up the rest, and hands the lock over. A grant that holdfast.check has locked for an open
-- transaction stays, and still counts as a holder.
CREATE FUNCTION holdfast.lock_settle_v1(INOUT r holdfast.lock_resources) LANGUAGE plpgsql AS $$
DECLARE
    before holdfast.lock_resources := r;
    q holdfast.lock_requests;
BEGIN
    FOR q IN SELECT * FROM holdfast.lock_requests WHERE name = r.name AND expires <= r.now FOR UPDATE SKIP LOCKED LOOP
        DELETE FROM holdfast.lock_requests WHERE name = r.name AND id = q.id;
        -- A grant that was never claimed did no work, so it needs no lock delay.
        IF q.claimed AND q.lock_delay > '0' THEN r.delay_end := greatest(r.delay_end, q.expires + q.lock_delay); END IF;
    END LOOP;
    IF r.delay_end <= r.now THEN r.delay_end := NULL; END IF;
    SELECT count(token), count(token) FILTER (WHERE mode = 'shared'), count(token) FILTER (WHERE mode = 'update'),
        count(token) FILTER (WHERE mode LIKE 'permit:%'), count(rank), least(min(expires), r.delay_end),
        (array_agg(id) FILTER (WHERE token IS NOT NULL AND waiting_since IS NOT NULL AND expires > r.now))[1]
    INTO r.holders, r.readers, r.updaters, r.permits, r.waiters, r.due, r.upgrading
    FROM holdfast.lock_requests WHERE name = r.name;
    r.fenced_at := CASE WHEN r.due <= r.now THEN r.now END;
    IF (r.holders, r.waiters, r.delay_end, r.upgrading)
        IS DISTINCT FROM (before.holders, before.waiters, before.delay_end, before.upgrading) THEN
        r := holdfast.lock_promote_v1(r);
    END IF;
    -- The end of that transaction signals nothing, so the next waiter has to ask.
    IF r.fenced_at IS NOT NULL AND before.fenced_at IS NULL THEN
        PERFORM holdfast.lock_signal_v1(r, w, 'check') FROM (
            SELECT w FROM holdfast.lock_requests AS w WHERE name = r.name AND rank IS NOT NULL ORDER BY rank LIMIT 1
        ) AS front;
    END IF;
END $$;

CREATE FUNCTION holdfast.lock_save_v1(r holdfast.lock_resources) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF r.holders + r.waiters = 0 THEN r.due := r.delay_end; END IF;
    UPDATE holdfast.lock_resources SET token = r.token, holders = r.holders, readers = r.readers, updaters = r.updaters,
        permits = r.permits, waiters = r.waiters, upgrading = r.upgrading, delay_end = r.delay_end, due = r.due,
        fenced_at = r.fenced_at, arrival = r.arrival, now = r.now, client = r.client,
        -- It seldom changes, so that most updates change no index.
        sweep_at = least(
            r.sweep_at, greatest(r.now, least(r.due, to_timestamp(r.arrival / 1e9::float8))) + interval '10 seconds'
        )
    WHERE name = r.name;
END $$;

-- Removes some rows that nobody needs, unless another session does. It never waits for a row.
CREATE FUNCTION holdfast.lock_sweep_v1(is_idle boolean, OUT has_more boolean) LANGUAGE plpgsql AS $$
DECLARE
    started timestamptz := clock_timestamp();
    most CONSTANT integer := 256;
    r holdfast.lock_resources;
    idle text[] := '{}';
    highest bigint := 0;
    names integer := 0;
    ended integer;
    signals integer;
BEGIN
    has_more := false;
    IF NOT pg_try_advisory_xact_lock('holdfast.lock_state'::regclass::oid::integer, 0) THEN RETURN; END IF;
    FOR r IN SELECT * FROM holdfast.lock_resources WHERE sweep_at <= started ORDER BY sweep_at LIMIT most
        FOR UPDATE SKIP LOCKED
    LOOP
        names := names + 1;
        r.now := clock_timestamp();
        r.client := '';
        r.sweep_at := NULL;
        IF r.due <= r.now - interval '10 seconds' THEN r := holdfast.lock_settle_v1(r); END IF;
        IF r.arrival <= date_part('epoch', r.now) * 1e9 THEN r.arrival := NULL; END IF;
        IF r.due IS NULL AND r.arrival IS NULL THEN
            idle := idle || r.name;
            highest := greatest(highest, r.token);
        ELSE
            PERFORM holdfast.lock_save_v1(r);
        END IF;
    END LOOP;
    DELETE FROM holdfast.lock_resources WHERE name = ANY (idle);
    DELETE FROM holdfast.lock_ended WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM holdfast.lock_ended WHERE sweep_at <= started ORDER BY sweep_at LIMIT 4 * most
    ));
    GET DIAGNOSTICS ended = ROW_COUNT;
    DELETE FROM holdfast.lock_signals WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM holdfast.lock_signals WHERE sweep_at <= started LIMIT 4 * most FOR UPDATE SKIP LOCKED
    ));
    GET DIAGNOSTICS signals = ROW_COUNT;
    has_more := names = most OR greatest(ended, signals) = 4 * most;
    -- A database that nobody uses gets no writes.
    IF is_idle AND names + ended + signals = 0 THEN RETURN; END IF;
    -- While much is left, sweeps take a third of the time.
    INSERT INTO holdfast.lock_state AS state VALUES (true, highest, clock_timestamp()
        + CASE WHEN has_more THEN 2 * (clock_timestamp() - started) ELSE '1 second' END)
    ON CONFLICT (id) DO UPDATE SET token = greatest(state.token, excluded.token), sweep_at = excluded.sweep_at;
END $$;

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

-- The commands that change locks. `f` has the fields of a command, which begin with its verb and the name.
-- `most` limits the holders that a reply lists.

-- The reply to a request that waits: its position, and the time until the holders can change.
CREATE FUNCTION holdfast.lock_waiting_v1(r holdfast.lock_resources, q holdfast.lock_requests, most integer) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    first_end timestamptz := (
        SELECT min(expires) FROM holdfast.lock_requests WHERE name = r.name AND rank IS NULL AND id <> q.id
    );
BEGIN
    RETURN concat_ws(E'\t', 'waiting',
        (SELECT count(*) FROM holdfast.lock_requests WHERE name = r.name AND rank < q.rank),
        holdfast.lock_microseconds_v1(greatest(first_end, r.delay_end, r.fenced_at + interval '50 ms', r.now) - r.now)
    ) || holdfast.lock_holders_v1(r, q.id, most);
END $$;

-- acquire NAME ID MODE LEASE QUEUES WAIT-LIMIT CLAIM-TIMEOUT LOCK-DELAY PRIORITY BARGING HOLDING OWNER…
CREATE FUNCTION holdfast.lock_acquire_v1(INOUT r holdfast.lock_resources, f text[], most integer, OUT reply text)
LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
    was_queued boolean := false;
    is_granted boolean;
BEGIN
    IF r.holders + r.waiters > 0 THEN
        SELECT * INTO q FROM holdfast.lock_requests WHERE name = r.name AND id = f[3]::uuid;
        was_queued := FOUND;
    END IF;
    -- A grant that is over is still here only because of a fence.
    IF q.expires <= r.now OR NOT was_queued AND EXISTS (SELECT FROM holdfast.lock_ended WHERE id = f[3]::uuid) THEN
        reply := 'finished';
        RETURN;
    END IF;
    IF NOT was_queued THEN
        q := ROW(r.name, f[3], f[4], NULL, r.now - f[10]::integer * interval '1 second', NULL, NULL, r.now, false, false,
            holdfast.lock_interval_v1(f[8]), holdfast.lock_interval_v1(f[9]), f[10], f[11], f[12], r.client, f[13],
            array_to_string(f[14:], E'\t'));
    END IF;
    is_granted := q.token IS NOT NULL OR holdfast.lock_fits_v1(r, q.mode);
    IF is_granted AND q.token IS NULL AND r.waiters > 0 AND NOT q.barging THEN
        is_granted := NOT EXISTS (
            SELECT FROM holdfast.lock_requests WHERE name = r.name AND rank < q.rank AND NOT barging
        );
    END IF;

    IF is_granted THEN
        IF q.token IS NULL THEN
            r := holdfast.lock_count_v1(r, q.mode, 1);
            r.waiters := r.waiters - was_queued::integer;
            r.token := holdfast.lock_next_token_v1(r);
            q.token := r.token;
            q.rank := NULL;
            q.held_since := r.now;
            q.waiting_since := NULL;
        END IF;
        q.claimed := true;
        reply := E'granted\t' || q.token;
    ELSIF NOT was_queued THEN
        IF NOT f[6]::boolean THEN
            reply := 'busy' || holdfast.lock_holders_v1(r, NULL, most);
            RETURN;
        ELSIF r.waiters >= 10000 THEN
            reply := 'full';
            RETURN;
        END IF;
        r.waiters := r.waiters + 1;
    END IF;
    q.expires := r.now + holdfast.lock_interval_v1(CASE WHEN is_granted THEN f[5] ELSE f[7] END);
    r.due := least(r.due, q.expires);

    IF was_queued THEN
        UPDATE holdfast.lock_requests SET token = q.token, rank = q.rank, held_since = q.held_since,
            waiting_since = q.waiting_since, claimed = q.claimed, expires = q.expires, client = r.client
        WHERE name = r.name AND id = q.id;
        -- It has left the queue just now.
        IF q.held_since = r.now THEN r := holdfast.lock_promote_v1(r); END IF;
    ELSE
        INSERT INTO holdfast.lock_requests VALUES (q.*);
    END IF;
    IF NOT is_granted THEN reply := holdfast.lock_waiting_v1(r, q, most); END IF;
END $$;

-- release NAME ID, and withdraw NAME ID, which also ends a request that is queued or has not arrived.
CREATE FUNCTION holdfast.lock_end_v1(INOUT r holdfast.lock_resources, f text[], OUT reply text) LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
BEGIN
    DELETE FROM holdfast.lock_requests WHERE ctid = (
        SELECT ctid FROM holdfast.lock_requests
        WHERE name = r.name AND id = f[3]::uuid AND expires > r.now AND (token IS NOT NULL OR f[1] = 'withdraw')
        FOR UPDATE SKIP LOCKED
    ) RETURNING * INTO q;
    IF FOUND THEN
        IF q.token IS NULL THEN r.waiters := r.waiters - 1; ELSE r := holdfast.lock_count_v1(r, q.mode, -1); END IF;
        IF r.upgrading = q.id THEN r.upgrading := NULL; END IF;
        IF r.holders + r.waiters > 0 THEN r := holdfast.lock_promote_v1(r); END IF;
    ELSE
        -- A fence may keep the row.
        UPDATE holdfast.lock_requests SET expires = r.now, lock_delay = '0'
        WHERE name = r.name AND id = f[3]::uuid AND expires > r.now AND token IS NOT NULL RETURNING * INTO q;
        IF FOUND THEN r := holdfast.lock_settle_v1(r); END IF;
    END IF;
    reply := CASE WHEN q.id IS NULL THEN 'unknown' WHEN q.token IS NULL THEN 'withdrawn' ELSE 'released' END;
    IF q.id IS NOT NULL OR f[1] = 'withdraw' THEN
        INSERT INTO holdfast.lock_ended VALUES (f[3]::uuid, r.now + interval '1 minute') ON CONFLICT DO NOTHING;
    END IF;
END $$;

-- convert NAME ID MODE QUEUES HOLDING
CREATE FUNCTION holdfast.lock_convert_v1(INOUT r holdfast.lock_resources, f text[], most integer, OUT reply text)
LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
BEGIN
    SELECT * INTO q FROM holdfast.lock_requests
    WHERE name = r.name AND id = f[3]::uuid AND token IS NOT NULL AND expires > r.now;
    IF NOT FOUND THEN
        reply := 'lost';
        RETURN;
    END IF;
    IF q.mode <> f[4] THEN
        -- A holder that vanished can still be active, so an upgrade waits for the lock delay like a new request.
        IF f[4] = 'exclusive' AND r.delay_end IS NOT NULL
            OR NOT holdfast.lock_admits_v1(holdfast.lock_count_v1(r, q.mode, -1), f[4]) THEN
            IF f[5]::boolean AND f[4] = 'exclusive' AND q.mode = 'update' THEN
                UPDATE holdfast.lock_requests SET waiting_since = coalesce(waiting_since, r.now), holding = f[6]
                WHERE name = r.name AND id = q.id;
                r.upgrading := q.id;
                reply := holdfast.lock_waiting_v1(r, q, most);
            ELSE
                reply := 'busy' || holdfast.lock_holders_v1(r, q.id, most);
            END IF;
            RETURN;
        ELSIF f[4] = 'exclusive' THEN
            r.token := holdfast.lock_next_token_v1(r);
            q.token := r.token;
        ELSE
            -- A downgrade lets others in, which a fence forbids.
            PERFORM FROM holdfast.lock_requests WHERE name = r.name AND id = q.id FOR UPDATE SKIP LOCKED;
            IF NOT FOUND THEN
                reply := 'fenced';
                RETURN;
            END IF;
        END IF;
        r := holdfast.lock_count_v1(holdfast.lock_count_v1(r, q.mode, -1), f[4], 1);
    END IF;
    UPDATE holdfast.lock_requests SET mode = f[4], token = q.token, waiting_since = NULL
    WHERE name = r.name AND id = q.id;
    IF r.upgrading = q.id THEN r.upgrading := NULL; END IF;
    r := holdfast.lock_promote_v1(r);
    reply := E'converted\t' || q.token;
END $$;

-- revoke NAME, and force NAME, which ends the grants.
CREATE FUNCTION holdfast.lock_revoke_v1(INOUT r holdfast.lock_resources, f text[], OUT reply text) LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
BEGIN
    -- The reply shows the grants that a fence will keep as over.
    UPDATE holdfast.lock_requests SET expires = r.now
    WHERE f[1] = 'force' AND name = r.name AND rank IS NULL AND expires > r.now AND id NOT IN (
        SELECT id FROM holdfast.lock_requests WHERE name = r.name AND rank IS NULL FOR UPDATE SKIP LOCKED
    );
    reply := 'holders' || holdfast.lock_holders_v1(r, NULL, NULL);
    FOR q IN
        UPDATE holdfast.lock_requests SET revoked = true, expires = CASE f[1] WHEN 'force' THEN r.now ELSE expires END
        WHERE name = r.name AND rank IS NULL AND expires >= r.now RETURNING *
    LOOP
        PERFORM holdfast.lock_signal_v1(r, q, f[1]);
        INSERT INTO holdfast.lock_ended SELECT q.id, r.now + interval '1 minute' WHERE f[1] = 'force'
        ON CONFLICT DO NOTHING;
    END LOOP;
    IF f[1] = 'force' THEN r := holdfast.lock_settle_v1(r); END IF;
END $$;

-- Applies any command to its locked row. `lowest` is a token that new ones must exceed.
CREATE FUNCTION holdfast.lock_apply_v1(f text[], sender text, lowest bigint, most integer, OUT reply text)
LANGUAGE plpgsql AS $$
DECLARE
    r holdfast.lock_resources;
    outcome record;
    used bigint;
BEGIN
    SELECT * INTO r FROM holdfast.lock_resources WHERE name = f[2];
    r.now := clock_timestamp();
    r.client := sender;
    r.token := greatest(r.token, lowest);
    IF r.due <= r.now THEN r := holdfast.lock_settle_v1(r); END IF;
    CASE f[1]
    WHEN 'renew' THEN -- renew NAME ID LEASE
        UPDATE holdfast.lock_requests
        SET expires = r.now + holdfast.lock_interval_v1(f[4]), claimed = true, client = sender
        WHERE name = r.name AND id = f[3]::uuid AND token IS NOT NULL AND expires > r.now
        RETURNING CASE WHEN revoked THEN 'revoked' ELSE 'renewed' END INTO reply;
        IF FOUND THEN r.due := least(r.due, r.now + holdfast.lock_interval_v1(f[4])); ELSE reply := 'lost'; END IF;
    WHEN 'permits' THEN -- permits NAME WANTED ALL, as the nanoseconds in which they become free
        used := least(greatest(0, r.arrival - (date_part('epoch', r.now) * 1e6)::bigint * 1000), f[4]::bigint);
        reply := CASE WHEN used + f[3]::bigint <= f[4]::bigint THEN 'allowed' ELSE 'refused' END;
        IF reply = 'allowed' THEN used := used + f[3]::bigint; END IF;
        r.arrival := (date_part('epoch', r.now) * 1e6)::bigint * 1000 + nullif(used, 0);
        reply := reply || E'\t' || used;
    ELSE
        CASE f[1]
        WHEN 'acquire' THEN outcome := holdfast.lock_acquire_v1(r, f, most);
        WHEN 'release', 'withdraw' THEN outcome := holdfast.lock_end_v1(r, f);
        WHEN 'convert' THEN outcome := holdfast.lock_convert_v1(r, f, most);
        WHEN 'revoke', 'force' THEN outcome := holdfast.lock_revoke_v1(r, f);
        END CASE;
        r := outcome.r;
        reply := outcome.reply;
    END CASE;
    PERFORM holdfast.lock_save_v1(r);
END $$;

-- Runs commands, one on each line, and returns a row for each. A last row begins with `more` if work is left for a call
-- without commands, and has a line for each signal to the sender.
--
-- `lowest` is the highest token that the sender has seen, and `patience` how long to wait for a row, in milliseconds.
-- The tables are often small when plans are made and large later, so the plans must use the indexes.
CREATE FUNCTION holdfast.lock_run_v1(sender text, lowest bigint, patience text, commands text) RETURNS SETOF text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    lines text[] := string_to_array(commands, E'\n');
    released text[];
    granted text[];
    tokens bigint[];
    command text;
    moment timestamptz;
    reply text;
    sent integer := 0;
    is_quiet boolean := commands <> ''; -- whether all commands were of an exclusive lock that nobody else wants
    is_sweep_due boolean;
    has_more boolean := false;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE feature_not_supported USING MESSAGE = 'Holdfast needs the isolation level READ COMMITTED';
    END IF;
    reply := set_config('lock_timeout', patience, true);
    -- A grant must be on the disk before its reply. Signals and sweeps can be repeated.
    IF commands = '' THEN
        reply := set_config('synchronous_commit', 'off', true);
    ELSIF current_setting('synchronous_commit') IN ('off', 'local') THEN
        reply := set_config('synchronous_commit', 'on', true);
    END IF;
    -- Locks the rows of all names, also of new ones, in one order. Each command reads the clock after that.
    INSERT INTO holdfast.lock_resources (name, sweep_at)
    SELECT DISTINCT split_part(line, E'\t', 2) COLLATE "C", now() + interval '10 seconds' FROM unnest(lines) AS line
    ORDER BY 1 ON CONFLICT (name) DO UPDATE SET token = 0 WHERE false;
    -- The time of the next sweep is far ahead after the clock was set back.
    SELECT greatest(lowest, max(token)), bool_or(sweep_at BETWEEN now() AND now() + interval '1 minute') IS NOT TRUE
    INTO lowest, is_sweep_due FROM holdfast.lock_state WHERE id;

    -- A statement costs more than its rows, so the usual releases share one, and so do the usual acquires: those of an
    -- exclusive lock that nobody else wants. Only an upsert is certain to find a row by its index in such a statement.
    moment := clock_timestamp();
    IF strpos(commands, E'release\t') > 0 THEN
        WITH gone AS (
            DELETE FROM holdfast.lock_requests WHERE ctid = ANY (ARRAY(
                SELECT (
                    SELECT ctid FROM holdfast.lock_requests AS q
                    WHERE name = split_part(line, E'\t', 2) AND id = split_part(line, E'\t', 3)::uuid
                        AND mode = 'exclusive' AND token IS NOT NULL AND expires > moment
                        AND (SELECT waiters = 0 AND delay_end IS NULL FROM holdfast.lock_resources WHERE name = q.name)
                    FOR UPDATE SKIP LOCKED
                ) FROM unnest(lines) AS line WHERE starts_with(line, 'release')
            )) RETURNING name, id
        ), freed AS (
            INSERT INTO holdfast.lock_resources AS r (name, sweep_at) SELECT name, moment + interval '10 seconds' FROM gone
            ON CONFLICT (name) DO UPDATE SET holders = 0, due = NULL, sweep_at = least(r.sweep_at, excluded.sweep_at)
        ), ended AS (
            INSERT INTO holdfast.lock_ended SELECT id, moment + interval '1 minute' FROM gone ON CONFLICT DO NOTHING
        )
        SELECT array_agg(concat_ws(E'\t', 'release', name, translate(id::text, '-', ''))) INTO released FROM gone;
    END IF;
    IF strpos(commands, E'acquire\t') > 0 THEN
        WITH asked AS (
            SELECT DISTINCT ON (f[2]) line, f, moment + holdfast.lock_interval_v1(f[5]) AS expires
            FROM unnest(lines) AS line, string_to_array(line, E'\t') AS f
            WHERE f[1] = 'acquire' AND f[4] = 'exclusive'
                AND (SELECT id FROM holdfast.lock_ended WHERE id = f[3]::uuid) IS NULL
        ), taken AS (
            INSERT INTO holdfast.lock_resources AS r (name, token, due, sweep_at)
            SELECT f[2], greatest(lowest + 1, (date_part('epoch', moment) * 1e6)::bigint), expires, moment FROM asked
            ON CONFLICT (name) DO UPDATE SET holders = 1, token = greatest(r.token + 1, excluded.token), due = excluded.due
            WHERE r.due IS NULL RETURNING name, token
        ), held AS (
            SELECT * FROM asked JOIN taken ON name = f[2]
        ), inserted AS (
            INSERT INTO holdfast.lock_requests
            SELECT name, f[3]::uuid, f[4], token, NULL, expires, moment, NULL, true, false, holdfast.lock_interval_v1(f[8]),
                holdfast.lock_interval_v1(f[9]), f[10]::integer, f[11]::boolean, f[12], sender, f[13],
                array_to_string(f[14:], E'\t')
            FROM held
        )
        SELECT array_agg(line), array_agg(token) INTO granted, tokens FROM held;
    END IF;

    FOREACH command IN ARRAY lines LOOP
        reply := CASE WHEN command = ANY (released) THEN 'released'
            ELSE E'granted\t' || tokens[array_position(granted, command)] END;
        IF reply IS NULL THEN
            -- Rows stay locked until the reply is sent, so it must fit into the buffers of a client that has stopped.
            reply := holdfast.lock_apply_v1(string_to_array(command, E'\t'), sender, lowest,
                CASE WHEN sent < 32768 THEN 100 ELSE 1 END);
            sent := sent + octet_length(reply);
            is_quiet := false;
        END IF;
        RETURN NEXT reply;
    END LOOP;

    IF is_sweep_due THEN has_more := holdfast.lock_sweep_v1(commands = ''); END IF;
    IF is_quiet THEN
        RETURN NEXT CASE WHEN has_more THEN 'more' ELSE '' END;
        RETURN;
    END IF;
    WITH taken AS (
        DELETE FROM holdfast.lock_signals WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM holdfast.lock_signals WHERE client = sender ORDER BY number LIMIT 500 FOR UPDATE SKIP LOCKED
        )) RETURNING *
    )
    SELECT concat(CASE WHEN has_more OR count(*) = 500 THEN 'more' END, string_agg(E'\n' || signal, '' ORDER BY number))
    INTO reply FROM taken;
    RETURN NEXT reply;
END $$;

-- The fence. Raises HF001 unless the grant with this token holds the lock, and otherwise keeps the lock from passing on
-- until the transaction of the caller ends. FOR KEY SHARE lets renewals pass, and sees a removal at any isolation level.
CREATE FUNCTION holdfast.check(name text, token bigint) RETURNS void LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    PERFORM FROM holdfast.lock_requests AS q
    WHERE q.name = $1 COLLATE "C" AND q.rank IS NULL AND q.token = $2 AND q.expires > clock_timestamp() FOR KEY SHARE;
    IF NOT FOUND THEN
        RAISE SQLSTATE 'HF001' USING MESSAGE = format('the lock %L is not held with the fencing token %s', $1, $2);
    END IF;
END $$;

END
$install$;

-- One statement that installs a part of Holdfast unless it is there. It creates all of the part or nothing.
DO $install$
BEGIN
    -- Sessions that create the same objects at once would fail. The number is "Holdfast" in ASCII.
    PERFORM pg_catalog.pg_advisory_xact_lock(5219509671615886196);
    IF EXISTS (
        SELECT FROM pg_catalog.pg_proc AS p JOIN pg_catalog.pg_namespace AS n ON n.oid = p.pronamespace
        WHERE n.nspname = 'holdfast' AND p.proname = 'cache_swap_v1'
    ) THEN
        RETURN;
    END IF;
    IF current_setting('server_version_num')::integer < 130000 THEN
        RAISE feature_not_supported USING MESSAGE = 'Holdfast needs PostgreSQL 13 or later';
    END IF;
    IF current_setting('server_encoding') NOT IN ('UTF8', 'SQL_ASCII') THEN
        RAISE feature_not_supported USING MESSAGE = 'Holdfast needs a database with the encoding UTF8';
    END IF;
    -- IF NOT EXISTS would need the right to create schemas even if this one exists.
    IF NOT EXISTS (SELECT FROM pg_catalog.pg_namespace WHERE nspname = 'holdfast') THEN
        EXECUTE format('CREATE SCHEMA %I', 'holdfast');
    END IF;

-- The items of the cache tier. The table is unlogged: a crash or a failover empties it, and so can never bring back an
-- entry without its removal.
CREATE UNLOGGED TABLE holdfast.cache_entries (
    key text COLLATE "C" PRIMARY KEY,
    name text NOT NULL,
    value bytea NOT NULL,
    revision uuid NOT NULL,
    expires timestamptz NOT NULL
) WITH (vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.05);
CREATE INDEX ON holdfast.cache_entries (expires);

-- A name, shortened to what an index takes.
CREATE FUNCTION holdfast.cache_key_v1(name text) RETURNS text LANGUAGE sql STABLE AS $$
SELECT CASE WHEN length(name) <= 2000 THEN name ELSE left(name, 2000) || encode(sha256(convert_to(name, 'UTF8')), 'hex') END
$$;

-- Answers commands, one on each line, with tabs between the fields. An item is NAME REVISION HEXADECIMAL-VALUE.
--   time                microseconds since 1970
--   get NAME            the item, or nothing
--   scan PREFIX AFTER   the key after which the next page begins, and a line for each item
CREATE FUNCTION holdfast.cache_read_v1(commands text) RETURNS SETOF text LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
SET lock_timeout = '5s' AS $$
DECLARE
    command text;
    f text[];
    item holdfast.cache_entries;
    lines text[];
    bytes bigint;
BEGIN
    FOREACH command IN ARRAY string_to_array(commands, E'\n') LOOP
        f := string_to_array(command, E'\t');
        CASE f[1]
        WHEN 'time' THEN RETURN NEXT (date_part('epoch', clock_timestamp()) * 1e6)::bigint;
        WHEN 'get' THEN
            SELECT * INTO item FROM holdfast.cache_entries WHERE key = holdfast.cache_key_v1(f[2]);
            RETURN NEXT concat_ws(E'\t', item.name, item.revision, encode(item.value, 'hex'));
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

-- Replaces items that have not changed: NAME REVISION SECONDS HEXADECIMAL-VALUE on each line, without a revision for a
-- new item. Returns t or f for each, and then whether expired items are left, some of which each call removes.
CREATE FUNCTION holdfast.cache_swap_v1(commands text) RETURNS SETOF text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
SET lock_timeout = '5s' AS $$
DECLARE
    f text[];
    line_number integer;
    replies boolean[] := '{}';
    most integer;
    removed integer;
BEGIN
    -- In the order of the names, so that two calls cannot deadlock.
    FOR f, line_number IN
        SELECT string_to_array(line, E'\t'), number FROM unnest(string_to_array(commands, E'\n')) WITH ORDINALITY AS c (line, number)
        ORDER BY split_part(line, E'\t', 1) COLLATE "C", number
    LOOP
        IF f[2] = '' THEN
            INSERT INTO holdfast.cache_entries VALUES (
                holdfast.cache_key_v1(f[1]), f[1], decode(f[4], 'hex'), gen_random_uuid(), now() + f[3]::bigint * interval '1 second'
            ) ON CONFLICT DO NOTHING;
        ELSE
            UPDATE holdfast.cache_entries
            SET value = decode(f[4], 'hex'), revision = gen_random_uuid(), expires = now() + f[3]::bigint * interval '1 second'
            WHERE key = holdfast.cache_key_v1(f[1]) AND revision = f[2]::uuid;
        END IF;
        replies[line_number] := FOUND;
    END LOOP;
    most := CASE WHEN commands = '' THEN 1024 ELSE 2 * cardinality(replies) END;
    DELETE FROM holdfast.cache_entries WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM holdfast.cache_entries WHERE expires <= now() ORDER BY expires LIMIT most FOR UPDATE SKIP LOCKED
    ));
    GET DIAGNOSTICS removed = ROW_COUNT;
    RETURN QUERY SELECT left(unnest(replies || (removed = most))::text, 1);
END $$;

-- The messages of the bus and of the change feed. A reader remembers a snapshot and asks for what was committed since,
-- so that writers need no common counter. Every role can send and read a NOTIFY, so that only says to look here.
CREATE UNLOGGED TABLE holdfast.cache_messages (
    xid xid8 NOT NULL DEFAULT pg_current_xact_id(),
    -- No identity: its sequence would be unlogged too, and can be unreadable on a standby that has taken over.
    sent_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    topic text NOT NULL,
    payload bytea NOT NULL
) WITH (vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.05);
CREATE INDEX ON holdfast.cache_messages (xid);

-- One row. A sweep removes the messages that the sweep before it saw, so a reader that has missed two has lost some.
-- The row goes with the messages in a crash or a failover, and the next one has another epoch.
CREATE UNLOGGED TABLE holdfast.cache_state (
    id boolean PRIMARY KEY CHECK (id),
    epoch uuid NOT NULL,
    sweeps bigint NOT NULL,
    seen pg_snapshot NOT NULL,
    swept_at timestamptz NOT NULL
) WITH (vacuum_truncate = off);

CREATE FUNCTION holdfast.cache_send_v1(topic text, payload bytea) RETURNS text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    -- While nobody reads, nobody sweeps. At a higher isolation level this could fail the caller's transaction.
    IF current_setting('transaction_isolation') = 'read committed' THEN
        DELETE FROM holdfast.cache_messages WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM holdfast.cache_messages
            WHERE NOT EXISTS (SELECT FROM holdfast.cache_state WHERE id AND swept_at > now() - interval '10 minutes')
            ORDER BY xid LIMIT 4 FOR UPDATE SKIP LOCKED
        ));
    END IF;
    INSERT INTO holdfast.cache_messages (topic, payload) VALUES ($1, $2);
    PERFORM pg_notify('holdfast' || ' ' || $1, '');
    RETURN '';
END $$;

-- Returns the next cursor, whether no message is missing since the given one, and the messages in hexadecimal digits.
CREATE FUNCTION holdfast.cache_receive_v1(wanted text, after text) RETURNS SETOF text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off SET lock_timeout = '5s' AS $$
DECLARE
    state holdfast.cache_state;
    before pg_snapshot := nullif(split_part(after, ' ', 3), '');
    present pg_snapshot;
    messages text[];
    is_complete boolean;
BEGIN
    INSERT INTO holdfast.cache_state SELECT true, gen_random_uuid(), 0, pg_current_snapshot(), now()
    WHERE NOT EXISTS (SELECT FROM holdfast.cache_state WHERE id) ON CONFLICT DO NOTHING;
    -- A dump that was restored has the transaction ids of another server, which can lie in the future.
    DELETE FROM holdfast.cache_messages WHERE xid >= pg_snapshot_xmax(pg_current_snapshot());
    UPDATE holdfast.cache_state SET epoch = gen_random_uuid(), seen = pg_current_snapshot()
    WHERE id AND (FOUND OR pg_snapshot_xmax(seen) > pg_snapshot_xmax(pg_current_snapshot()));
    SELECT * INTO state FROM holdfast.cache_state
    WHERE id AND swept_at NOT BETWEEN now() - interval '30 seconds' AND now() + interval '30 seconds' FOR UPDATE SKIP LOCKED;
    IF FOUND THEN
        DELETE FROM holdfast.cache_messages WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM holdfast.cache_messages
            WHERE xid < pg_snapshot_xmax(state.seen) AND pg_visible_in_snapshot(xid, state.seen) FOR UPDATE SKIP LOCKED
        ));
        -- After a long time without readers, senders may have removed messages.
        UPDATE holdfast.cache_state SET seen = pg_current_snapshot(), swept_at = now(),
            sweeps = sweeps + CASE WHEN swept_at < now() - interval '5 minutes' THEN 2 ELSE 1 END
        WHERE id;
    END IF;

    SELECT pg_current_snapshot(), s.epoch, s.sweeps, ARRAY(
        SELECT encode(payload, 'hex') FROM (
            SELECT * FROM holdfast.cache_messages WHERE xid >= pg_snapshot_xmax(before)
            UNION ALL
            SELECT * FROM holdfast.cache_messages WHERE xid = ANY (ARRAY(SELECT pg_snapshot_xip(before)))
        ) AS m WHERE topic = wanted ORDER BY xid, sent_at LIMIT 10001
    ) INTO present, state.epoch, state.sweeps, messages FROM holdfast.cache_state AS s WHERE id;
    is_complete := state.epoch::text = split_part(after, ' ', 1) AND cardinality(messages) <= 10000
        AND state.sweeps <= nullif(split_part(after, ' ', 2), '')::bigint + 1;
    RETURN NEXT concat_ws(' ', state.epoch, state.sweeps, present);
    RETURN NEXT is_complete IS TRUE;
    IF is_complete THEN RETURN QUERY SELECT unnest(messages); END IF;
END $$;

-- The tables that can share rows with a table, by partitioning or inheritance. Unlike pg_partition_tree, it locks none.
CREATE FUNCTION holdfast.cache_relatives_v1(target regclass) RETURNS SETOF oid LANGUAGE sql STABLE ROWS 1
SET search_path = pg_catalog, pg_temp SET jit = off AS $$
WITH RECURSIVE below (part) AS (
    SELECT coalesce(pg_partition_root(target), target)::oid UNION SELECT inhrelid FROM below JOIN pg_inherits ON inhparent = part
), above (part) AS (
    TABLE below UNION SELECT inhparent FROM above JOIN pg_inherits ON inhrelid = part
)
TABLE above
$$;

-- The trigger of the change feed. Its message has the name of the table and the keys of the changed rows, with NUL
-- between them; without keys, any row may have changed. It runs with the rights of its owner, so writers need none here.
-- A trigger that has the changed rows passes an argument.
CREATE FUNCTION holdfast.cache_changed_v1() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    key_name name;
    key_type regtype;
    keys text[];
    encoding name := getdatabaseencoding(); -- UTF8, or SQL_ASCII, whose bytes a conversion can refuse
    message bytea := convert_to(
        coalesce((SELECT relname FROM pg_class WHERE oid = pg_partition_root(TG_RELID)), TG_TABLE_NAME), encoding
    );
BEGIN
    -- Looked up each time, so that no change of the table can make its writers fail. Other types have several spellings.
    SELECT attname, atttypid INTO key_name, key_type FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = indkey[0]
    WHERE indrelid = TG_RELID AND indisprimary AND indnkeyatts = 1
        AND atttypid = ANY ('{smallint,integer,bigint,text,varchar,uuid}'::regtype[]);
    IF FOUND AND TG_NARGS > 0 THEN
        EXECUTE format('SELECT ARRAY(SELECT DISTINCT k::text COLLATE "C" FROM (%s LIMIT 129) AS r (k))', CASE TG_OP
            WHEN 'INSERT' THEN format('SELECT %I FROM new_rows', key_name)
            WHEN 'DELETE' THEN format('SELECT %I FROM old_rows', key_name)
            ELSE format('(SELECT %1$I FROM old_rows LIMIT 65) UNION ALL SELECT %1$I FROM new_rows', key_name)
        END) INTO keys;
        IF keys = '{}' THEN RETURN NULL; END IF;
        -- Swift writes a UUID in upper case, and most other languages in lower case.
        IF key_type = 'uuid'::regtype THEN keys := keys || ARRAY(SELECT upper(unnest(keys) COLLATE "C")); END IF;
        IF cardinality(keys) <= 64 THEN
            message := message || (SELECT string_agg(decode('00', 'hex') || convert_to(k, encoding), '') FROM unnest(keys) AS k);
        END IF;
    END IF;
    PERFORM holdfast.cache_send_v1('changes', message);
    -- A statement fires only the triggers of the table that it names.
    IF pg_partition_root(TG_RELID) IS NULL AND EXISTS (SELECT FROM pg_inherits WHERE TG_RELID IN (inhrelid, inhparent)) THEN
        PERFORM holdfast.cache_send_v1('changes', convert_to(relname, encoding))
        FROM holdfast.cache_relatives_v1(TG_RELID) AS part JOIN pg_class ON oid = part WHERE part <> TG_RELID;
    END IF;
    RETURN NULL;
END $$;

-- Makes the change feed report a table with all its present relatives, and returns whether triggers were missing.
-- The owner of the table calls this, as often as it likes.
CREATE FUNCTION holdfast.watch_table(target regclass, OUT has_added boolean) LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    t record;
BEGIN
    has_added := false;
    IF (SELECT relkind NOT IN ('r', 'p') FROM pg_class WHERE oid = target) THEN
        RAISE wrong_object_type USING MESSAGE = format('%s is not a table; watch the tables that it is made from', target);
    END IF;
    FOR t IN
        SELECT part::regclass, relkind, event, transition, tgnargs, 'holdfast' || '_' || event AS name,
            -- A statement fails if it has to collect the rows of a foreign table.
            CASE WHEN event = 'truncate' THEN false WHEN NOT relhassubclass THEN relkind <> 'f' ELSE NOT EXISTS (
                SELECT FROM holdfast.cache_relatives_v1(part) AS other JOIN pg_foreign_table ON ftrelid = other
            ) END AS has_rows
        FROM holdfast.cache_relatives_v1(target) AS part JOIN pg_class AS c ON c.oid = part CROSS JOIN (VALUES
            ('insert', 'NEW TABLE AS new_rows'), ('delete', 'OLD TABLE AS old_rows'),
            ('update', 'OLD TABLE AS old_rows NEW TABLE AS new_rows'), ('truncate', '')
        ) AS events (event, transition) LEFT JOIN pg_trigger ON tgrelid = part AND tgname = 'holdfast' || '_' || event
            AND tgfoid = 'holdfast.cache_changed_v1'::regproc
    LOOP
        CONTINUE WHEN t.tgnargs = t.has_rows::integer OR t.relkind = 'f' AND t.event = 'truncate';
        IF t.tgnargs IS NOT NULL THEN EXECUTE format('DROP TRIGGER %I ON %s', t.name, t.part); END IF;
        EXECUTE format('CREATE TRIGGER %I AFTER %s ON %s %s EXECUTE FUNCTION holdfast.cache_changed_v1(%s)', t.name, t.event,
            t.part, CASE WHEN t.has_rows THEN 'REFERENCING ' || t.transition END, CASE WHEN t.has_rows THEN 'with_rows' END);
        has_added := true;
    END LOOP;
END $$;

-- The same for a running feed. While it waits for the table, all writers wait behind it, so it gives up soon.
-- Returns a digest of the relatives, since no trigger tells that one has gone, and after a tab the name of the table.
CREATE FUNCTION holdfast.cache_watch_v1(target regclass) RETURNS text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET lock_timeout = '200ms' AS $$
DECLARE
    root text := (SELECT relname FROM pg_class WHERE oid = coalesce(pg_partition_root(target), target));
BEGIN
    IF holdfast.watch_table(target) THEN
        PERFORM holdfast.cache_send_v1('changes', convert_to(root, getdatabaseencoding()));
    END IF;
    RETURN concat(hash_array_extended(ARRAY(SELECT holdfast.cache_relatives_v1(target) ORDER BY 1), 0), E'\t', root);
END $$;

-- Removes the triggers of watch_table.
CREATE FUNCTION holdfast.unwatch_table(target regclass) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    t record;
BEGIN
    FOR t IN SELECT tgname, tgrelid::regclass FROM pg_trigger WHERE tgfoid = 'holdfast.cache_changed_v1'::regproc
        AND tgrelid IN (SELECT holdfast.cache_relatives_v1(target))
    LOOP
        EXECUTE format('DROP TRIGGER %I ON %s', t.tgname, t.tgrelid);
    END LOOP;
END $$;

END
$install$;

