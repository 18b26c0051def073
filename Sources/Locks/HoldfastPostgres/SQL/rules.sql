-- SPDX-License-Identifier: Apache-2.0
-- The rules that all commands share. `r` is the locked row of a name, which the caller saves.

-- Grows with each change of a function of locks, so that no program replaces those of a later version.
CREATE OR REPLACE FUNCTION holdfast.lock_revision() RETURNS integer LANGUAGE sql IMMUTABLE AS $$ SELECT 5 $$;

CREATE OR REPLACE FUNCTION holdfast.lock_microseconds_v1(span interval) RETURNS bigint LANGUAGE sql IMMUTABLE
AS $$ SELECT (date_part('epoch', span) * 1e6)::bigint $$;

CREATE OR REPLACE FUNCTION holdfast.lock_interval_v1(microseconds text) RETURNS interval LANGUAGE sql IMMUTABLE
AS $$ SELECT microseconds::bigint * interval '1 microsecond' $$;

-- Makes the commit wait for the disk and for synchronous standbys, whatever the default of the role is.
CREATE OR REPLACE FUNCTION holdfast.lock_durable_v2() RETURNS text LANGUAGE sql AS $$
SELECT CASE WHEN current_setting('synchronous_commit') IN ('off', 'local') THEN set_config('synchronous_commit', 'on', true) END
$$;

-- The clock carries the order on when a standby that was behind takes over.
CREATE OR REPLACE FUNCTION holdfast.lock_next_token_v1(r holdfast.lock_resources) RETURNS bigint LANGUAGE sql STABLE
AS $$ SELECT greatest(r.token + 1, (date_part('epoch', r.now) * 1e6)::bigint) $$;

-- Whether a mode is compatible with those of all holders.
CREATE OR REPLACE FUNCTION holdfast.lock_admits_v1(r holdfast.lock_resources, mode text)
RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$
SELECT CASE mode
    WHEN 'exclusive' THEN r.holders = 0
    WHEN 'shared' THEN r.holders = r.readers + r.updaters
    WHEN 'update' THEN r.holders = r.readers
    ELSE r.holders = r.permits AND r.holders < split_part(mode, ':', 2)::bigint
END
$$;

-- Whether a request could be granted if nobody waited before it.
CREATE OR REPLACE FUNCTION holdfast.lock_fits_v1(r holdfast.lock_resources, mode text) RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$ SELECT r.delay_end IS NULL AND r.upgrading IS NULL AND holdfast.lock_admits_v1(r, mode) $$;

-- Adds a holder to the sums, or removes one with a step of -1.
CREATE OR REPLACE FUNCTION holdfast.lock_count_v1(
    INOUT r holdfast.lock_resources, mode text, step integer
) LANGUAGE plpgsql AS $$
BEGIN
    r.holders := r.holders + step;
    IF mode = 'exclusive' THEN RETURN;
    ELSIF mode = 'shared' THEN r.readers := r.readers + step;
    ELSIF mode = 'update' THEN r.updaters := r.updaters + step;
    ELSE r.permits := r.permits + step;
    END IF;
END $$;

-- Records requests that have ended, so that a late copy of one is not granted.
CREATE OR REPLACE FUNCTION holdfast.lock_remember_v2(requests uuid[], moment timestamptz) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO holdfast.lock_ended SELECT unnest(requests), moment + interval '1 minute' ON CONFLICT DO NOTHING;
END $$;

-- The sender of a command gets its own signals with the reply. A NOTIFY takes a lock of the whole server at its commit.
CREATE OR REPLACE FUNCTION holdfast.lock_signal_v1(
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
CREATE OR REPLACE FUNCTION holdfast.lock_promote_v1(INOUT r holdfast.lock_resources) LANGUAGE plpgsql AS $$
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
CREATE OR REPLACE FUNCTION holdfast.lock_settle_v1(INOUT r holdfast.lock_resources) LANGUAGE plpgsql AS $$
DECLARE
    before holdfast.lock_resources := r;
    kept uuid[];
    q holdfast.lock_requests;
BEGIN
    FOR q IN SELECT * FROM holdfast.lock_requests WHERE name = r.name AND expires <= r.now LOOP
        IF NOT holdfast.lock_remove_v2(r, q.id) THEN
            kept := kept || q.id;
            CONTINUE;
        END IF;
        -- A grant that was never claimed did no work, so it needs no lock delay.
        IF q.claimed AND q.lock_delay > '0' THEN r.delay_end := greatest(r.delay_end, q.expires + q.lock_delay); END IF;
    END LOOP;
    IF r.delay_end <= r.now THEN r.delay_end := NULL; END IF;
    SELECT count(token), count(token) FILTER (WHERE mode = 'shared'), count(token) FILTER (WHERE mode = 'update'),
        count(token) FILTER (WHERE mode LIKE 'permit:%'), count(rank), least(min(expires), r.delay_end),
        (array_agg(id) FILTER (WHERE token IS NOT NULL AND waiting_since IS NOT NULL AND expires > r.now))[1]
    INTO r.holders, r.readers, r.updaters, r.permits, r.waiters, r.due, r.upgrading
    FROM holdfast.lock_requests WHERE name = r.name;
    r.fenced_at := CASE WHEN kept IS NOT NULL THEN least(r.fenced_at, r.now) END;
    -- Reading pg_locks disturbs the whole server, so waiters get what the first command or the last sweep has found.
    IF kept IS NULL THEN
        r.fenced_by := NULL;
    ELSIF r.fenced_by IS NULL OR r.holders <> before.holders THEN
        r.fenced_by := (SELECT coalesce(string_agg(DISTINCT holdfast.lock_fences_v2(r, id), '; '), '') FROM unnest(kept[:4]) AS id);
    END IF;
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

CREATE OR REPLACE FUNCTION holdfast.lock_save_v1(r holdfast.lock_resources) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF r.holders + r.waiters = 0 THEN r.due := r.delay_end; END IF;
    UPDATE holdfast.lock_resources SET token = r.token, holders = r.holders, readers = r.readers, updaters = r.updaters,
        permits = r.permits, waiters = r.waiters, upgrading = r.upgrading, delay_end = r.delay_end, due = r.due,
        fenced_at = r.fenced_at, fenced_by = r.fenced_by, arrival = r.arrival, now = r.now, client = r.client,
        plain = r.plain, plain_command = r.plain_command, ended = r.ended, pinned = r.pinned,
        -- It seldom changes, so that most updates change no index.
        sweep_at = least(
            r.sweep_at, greatest(r.now, least(r.due, to_timestamp(r.arrival / 1e9::float8))) + interval '10 seconds'
        )
    WHERE name = r.name;
END $$;

-- Removes some rows that nobody needs, unless another session does. It never waits for a row.
CREATE OR REPLACE FUNCTION holdfast.lock_sweep_v1(is_idle boolean, OUT has_more boolean) LANGUAGE plpgsql AS $$
DECLARE
    started timestamptz := clock_timestamp();
    most CONSTANT integer := 256;
    r holdfast.lock_resources;
    is_overdue boolean;
    idle text[] := '{}';
    highest bigint := 0;
    names integer := 0;
    requests integer;
    signals integer;
    records integer;
BEGIN
    has_more := false;
    IF NOT pg_try_advisory_xact_lock('holdfast.lock_state'::regclass::oid::integer, 0) THEN RETURN; END IF;
    -- A database that nobody uses gets no writes.
    IF is_idle AND (started >= least(
        (SELECT min(sweep_at) FROM holdfast.lock_resources), (SELECT min(sweep_at) FROM holdfast.lock_ended),
        (SELECT min(sweep_at) FROM holdfast.lock_signals), (SELECT min(expires) FROM holdfast.once_records)
    )) IS NOT TRUE THEN
        RETURN;
    END IF;
    PERFORM FROM holdfast.lock_state WHERE id FOR NO KEY UPDATE SKIP LOCKED;
    IF NOT FOUND AND EXISTS (SELECT FROM holdfast.lock_state WHERE id) THEN RETURN; END IF;
    FOR r IN SELECT * FROM holdfast.lock_resources WHERE sweep_at <= started ORDER BY sweep_at LIMIT most
        FOR NO KEY UPDATE SKIP LOCKED
    LOOP
        names := names + 1;
        is_overdue := r.due <= started - interval '10 seconds';
        IF r.plain IS NULL OR is_overdue THEN r := holdfast.lock_expand_v2(r); END IF;
        r.now := clock_timestamp();
        r.sweep_at := NULL;
        IF is_overdue THEN
            r.client := '';
            r.fenced_by := NULL;
            r := holdfast.lock_settle_v1(r);
        END IF;
        IF r.arrival <= date_part('epoch', r.now) * 1e9 THEN r.arrival := NULL; END IF;
        -- A check that has just missed its grant can still have the row.
        PERFORM FROM holdfast.lock_resources WHERE name = r.name AND r.due IS NULL AND r.arrival IS NULL FOR UPDATE SKIP LOCKED;
        IF FOUND THEN
            idle := idle || r.name;
            highest := greatest(highest, r.token);
        ELSE
            PERFORM holdfast.lock_save_v1(r);
        END IF;
    END LOOP;
    DELETE FROM holdfast.lock_resources WHERE name = ANY (idle);
    DELETE FROM holdfast.lock_ended WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM holdfast.lock_ended WHERE sweep_at <= started ORDER BY sweep_at LIMIT 4 * most FOR UPDATE SKIP LOCKED
    ));
    GET DIAGNOSTICS requests = ROW_COUNT;
    DELETE FROM holdfast.lock_signals WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM holdfast.lock_signals WHERE sweep_at <= started LIMIT 4 * most FOR UPDATE SKIP LOCKED
    ));
    GET DIAGNOSTICS signals = ROW_COUNT;
    DELETE FROM holdfast.once_records WHERE (expires <= started) IS TRUE AND ctid = ANY (ARRAY(
        SELECT ctid FROM holdfast.once_records WHERE expires <= started ORDER BY expires LIMIT 4 * most FOR UPDATE SKIP LOCKED
    ));
    GET DIAGNOSTICS records = ROW_COUNT;
    has_more := names = most OR greatest(requests, signals, records) = 4 * most;
    -- While much is left, sweeps take a third of the time.
    INSERT INTO holdfast.lock_state AS state VALUES (true, highest, clock_timestamp()
        + CASE WHEN has_more THEN 2 * (clock_timestamp() - started) ELSE '1 second' END)
    ON CONFLICT (id) DO UPDATE SET token = greatest(state.token, excluded.token), sweep_at = excluded.sweep_at;
END $$;
