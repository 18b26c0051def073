-- SPDX-License-Identifier: Apache-2.0
-- The output of `holdfast sql` of 0.3.0, which the tests repair, and in which they must find its faults. Do not change it.
-- One statement that installs a part of Holdfast, or migrates it while programs use it. It does all of that or nothing.
DO $install$
DECLARE
    -- A program goes on with the version that is there, so it does not insist on a migration.
    is_optional CONSTANT boolean := false;
    callers_path text := pg_catalog.current_setting('search_path');
    callers_timeout text := pg_catalog.current_setting('lock_timeout');
    attempts_left integer;
    part_schema oid;
    part_owner regrole;
    old_functions name[];
    old_relations name[];
    part_object record;
    part_user text;
    part_rights text;
BEGIN
    -- Other roles may be able to create functions and operators in a schema of the caller's path.
    PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
    IF current_setting('server_version_num')::integer < 130000 THEN
        RAISE config_file_error USING MESSAGE = 'Holdfast needs PostgreSQL 13 or later';
    END IF;
    IF current_setting('server_encoding') NOT IN ('UTF8', 'SQL_ASCII') THEN
        RAISE config_file_error USING MESSAGE = 'the database must have the encoding UTF8 or SQL_ASCII';
    END IF;
    -- A transaction that has written may hold locks for which others wait.
    attempts_left := CASE WHEN is_optional OR pg_current_xact_id_if_assigned() IS NOT NULL THEN 1 ELSE 20 END;
    LOOP BEGIN
        -- Sessions that create the same objects at once would fail. The numbers are "Holdfast" and "Hold" in ASCII.
        IF is_optional THEN
            PERFORM set_config('lock_timeout', '500ms', true);
        ELSE
            PERFORM pg_advisory_xact_lock(5219509671615886196);
        END IF;
        PERFORM pg_advisory_xact_lock(1215261796, hashtext('holdfast'));
        -- IF NOT EXISTS would need the right to create schemas even if this one exists.
        IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = 'holdfast') THEN
            EXECUTE format('CREATE SCHEMA %I', 'holdfast');
        END IF;
        part_schema := (SELECT oid FROM pg_namespace WHERE nspname = 'holdfast');
        old_functions := ARRAY(SELECT proname FROM pg_proc WHERE pronamespace = part_schema);
        EXIT WHEN old_functions @> '{lock_run_v1, job_run_v1, lock_run_v2}'::name[] AND NOT false;
        old_relations := ARRAY(SELECT relname FROM pg_class WHERE relnamespace = part_schema);
        SELECT proowner INTO part_owner FROM pg_proc WHERE pronamespace = part_schema AND proname = ('{lock_run_v1, job_run_v1, lock_run_v2}'::name[])[1]
        ORDER BY oid;
        -- A function that is replaced keeps its owner, so that of another role must not be adopted.
        FOR part_object IN
            SELECT proname FROM pg_proc WHERE pronamespace = part_schema AND proname = ANY ('{lock_microseconds_v1, lock_interval_v1, lock_durable_v2, lock_next_token_v1, lock_admits_v1, lock_fits_v1, lock_count_v1, lock_remember_v2, lock_signal_v1, lock_promote_v1, lock_settle_v1, lock_save_v1, lock_sweep_v1, lock_parse_v2, lock_plain_v2, lock_plain_request_v2, lock_expand_v2, lock_keep_v2, lock_may_end_v2, lock_fence_key_v2, check, lock_fences_v2, lock_holder_v1, lock_holders_v1, lock_status_v2, lock_waiting_v1, lock_acquire_v2, lock_end_v2, lock_convert_v2, lock_revoke_v2, lock_apply_v2, lock_run_v2, lock_read_v2, job_run_v1, lock_without_fences_v2, lock_run_v1, lock_read_v1, lock_status_v1, lock_apply_v1}'::name[])
            GROUP BY proname HAVING bool_or(pg_has_role(proowner, part_owner, 'MEMBER')) IS NOT TRUE
        LOOP
            RAISE duplicate_function USING MESSAGE = format('function "%s" already exists', part_object.proname);
        END LOOP;
        -- While this waits for a table, all its users wait too.
        IF part_owner IS NOT NULL THEN PERFORM set_config('lock_timeout', '100ms', true); END IF;

IF 'lock_run_v1' <> ALL (old_functions) THEN
-- The tables of locks, to which version2.sql adds. All times are those of the server's clock.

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
    fenced_at timestamptz, -- since when an open transaction is known to keep a grant that is over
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
END IF;

IF 'job_run_v1' <> ALL (old_functions) THEN
-- The records of schedules. Each begins with a version of 32 digits.
CREATE TABLE holdfast.job_records (name text COLLATE "C" PRIMARY KEY, record text NOT NULL, expires timestamptz NOT NULL)
    WITH (vacuum_truncate = off);
CREATE INDEX ON holdfast.job_records (expires);
END IF;

IF 'lock_run_v2' <> ALL (old_functions) THEN
-- Version 2 keeps a plain hold in the row of its name; see plain.sql. An open fence of version 1 has locked
-- lock_requests, so that table stays as it is. No row is rewritten.

-- A command with the fields that its verb has; see lock_parse_v2.
CREATE TYPE holdfast.lock_command AS (
    verb text, name text COLLATE "C", id uuid, mode text, lease interval, queues boolean, wait_limit interval,
    claim_timeout interval, lock_delay interval, priority integer, barging boolean, holding text, owner_id text, owner text,
    wanted bigint, capacity bigint
);

-- Locks a table for a change. It queues only when the present users have left, so never behind a long transaction.
DECLARE
    present text[];
BEGIN
    FOR look IN 1..10 LOOP
        present := ARRAY(
            SELECT virtualtransaction FROM pg_locks
            WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database())
                AND relation = 'holdfast.lock_resources'::regclass AND mode <> 'SIReadLock' AND pid IS DISTINCT FROM pg_backend_pid()
                AND (look = 1 OR virtualtransaction = ANY (present))
        );
        EXIT WHEN present = '{}';
        PERFORM pg_sleep(0.01);
    END LOOP;
    IF present <> '{}' THEN RAISE lock_not_available; END IF;
    LOCK TABLE holdfast.lock_resources;
END;

ALTER TABLE holdfast.lock_resources
    ADD plain uuid, -- the request of a plain hold, whose lease ends at `due`
    ADD plain_since timestamptz,
    ADD plain_command text, -- the line that acquired it
    ADD ended uuid[], -- the last plain holds, which are not in lock_ended yet
    ADD pinned uuid, -- the grant in lock_requests that began as a plain hold, and can have a fence on this row
    ADD fenced_by text; -- the sessions that were found to keep a grant that is over

IF 'lock_run_v1' = ANY (old_functions) THEN
    DROP FUNCTION holdfast.lock_acquire_v1(holdfast.lock_resources, text[], integer),
        holdfast.lock_convert_v1(holdfast.lock_resources, text[], integer),
        holdfast.lock_end_v1(holdfast.lock_resources, text[]), holdfast.lock_revoke_v1(holdfast.lock_resources, text[]);
END IF;
END IF;

-- The rules that all commands share. `r` is the locked row of a name, which the caller saves.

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
        IF q.token IS NOT NULL AND NOT holdfast.lock_may_end_v2(r, q.id) THEN
            kept := kept || q.id;
            CONTINUE;
        END IF;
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
BEGIN
    has_more := false;
    IF NOT pg_try_advisory_xact_lock('holdfast.lock_state'::regclass::oid::integer, 0) THEN RETURN; END IF;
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
        SELECT ctid FROM holdfast.lock_ended WHERE sweep_at <= started ORDER BY sweep_at LIMIT 4 * most
    ));
    GET DIAGNOSTICS requests = ROW_COUNT;
    DELETE FROM holdfast.lock_signals WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM holdfast.lock_signals WHERE sweep_at <= started LIMIT 4 * most FOR UPDATE SKIP LOCKED
    ));
    GET DIAGNOSTICS signals = ROW_COUNT;
    has_more := names = most OR greatest(requests, signals) = 4 * most;
    -- A database that nobody uses gets no writes.
    IF is_idle AND names + requests + signals = 0 THEN RETURN; END IF;
    -- While much is left, sweeps take a third of the time.
    INSERT INTO holdfast.lock_state AS state VALUES (true, highest, clock_timestamp()
        + CASE WHEN has_more THEN 2 * (clock_timestamp() - started) ELSE '1 second' END)
    ON CONFLICT (id) DO UPDATE SET token = greatest(state.token, excluded.token), sweep_at = excluded.sweep_at;
END $$;

-- Names the fields of a command. Times are microseconds.
--   acquire NAME ID MODE LEASE QUEUES WAIT-LIMIT CLAIM-TIMEOUT LOCK-DELAY PRIORITY BARGING HOLDING OWNER-ID OWNER...
--   release NAME ID, withdraw NAME ID
--   renew NAME ID LEASE
--   convert NAME ID MODE QUEUES HOLDING
--   revoke NAME, force NAME
--   permits NAME WANTED CAPACITY, as the nanoseconds in which they become free
CREATE OR REPLACE FUNCTION holdfast.lock_parse_v2(command text) RETURNS holdfast.lock_command LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    f text[] := string_to_array(command, E'\t');
    c holdfast.lock_command;
BEGIN
    IF f[1] = 'acquire' THEN
        RETURN ROW(f[1], f[2], f[3], f[4], holdfast.lock_interval_v1(f[5]), f[6], holdfast.lock_interval_v1(f[7]),
            holdfast.lock_interval_v1(f[8]), holdfast.lock_interval_v1(f[9]), f[10], f[11], f[12], f[13],
            array_to_string(f[14:], E'\t'), NULL, NULL)::holdfast.lock_command;
    END IF;
    c.verb := f[1];
    c.name := f[2];
    IF c.verb IN ('release', 'withdraw') THEN
        c.id := f[3]::uuid;
    ELSIF c.verb = 'renew' THEN
        c.id := f[3]::uuid;
        c.lease := holdfast.lock_interval_v1(f[4]);
    ELSIF c.verb = 'convert' THEN
        c.id := f[3]::uuid;
        c.mode := f[4];
        c.queues := f[5]::boolean;
        c.holding := f[6];
    ELSIF c.verb = 'permits' THEN
        c.wanted := f[3]::bigint;
        c.capacity := f[4]::bigint;
    END IF;
    RETURN c;
END $$;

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
        -- Unlike the UPDATE, this lock conflicts with a fence, also with a later one that has an older snapshot.
        SELECT ctid, ended, due INTO address, recent, lease_end FROM holdfast.lock_resources
        WHERE name = resource AND plain = request AND due > moment FOR UPDATE SKIP LOCKED;
        IF NOT FOUND THEN RETURN NULL; END IF;
        IF cardinality(recent) >= 16 THEN
            PERFORM holdfast.lock_remember_v2(recent, moment);
            recent := NULL;
        END IF;
        UPDATE holdfast.lock_resources SET plain = NULL, plain_command = NULL, holders = 0, due = NULL,
            ended = recent || request, now = moment, sweep_at = least(sweep_at, moment + interval '10 seconds')
        WHERE ctid = address;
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
        WHERE name = resource AND due > moment;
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

-- The fence: a transaction keeps a grant by a lock on its row.

-- Keeps the grant with this token or this id until the transaction ends, and returns its id; NULL if it is over.
-- FOR KEY SHARE lets renewals pass, and sees a removal at any isolation level. A hold moves only from the first table
-- to the second, so this order cannot miss it.
CREATE OR REPLACE FUNCTION holdfast.lock_keep_v2(resource text, granted bigint, request uuid, OUT kept uuid)
LANGUAGE plpgsql AS $$
BEGIN
    SELECT plain INTO kept FROM holdfast.lock_resources
    WHERE name = resource COLLATE "C" AND plain IS NOT NULL AND (token = granted OR plain = request)
        AND due > clock_timestamp() FOR KEY SHARE;
    IF FOUND THEN RETURN; END IF;
    SELECT id INTO kept FROM holdfast.lock_requests
    WHERE name = resource COLLATE "C" AND rank IS NULL AND (token = granted OR id = request)
        AND expires > clock_timestamp() FOR KEY SHARE;
END $$;

-- Whether no fence keeps a request. If so, none can before this transaction ends.
CREATE OR REPLACE FUNCTION holdfast.lock_may_end_v2(r holdfast.lock_resources, request uuid) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    IF r.pinned = request THEN
        PERFORM FROM holdfast.lock_resources WHERE name = r.name FOR UPDATE SKIP LOCKED;
        IF NOT FOUND THEN RETURN false; END IF;
    END IF;
    PERFORM FROM holdfast.lock_requests WHERE name = r.name AND id = request FOR UPDATE SKIP LOCKED;
    RETURN FOUND;
END $$;

-- pg_locks shows no row locks, so a fence also takes a shared advisory lock with this key, for which nobody waits.
CREATE OR REPLACE FUNCTION holdfast.lock_fence_key_v2(resource text, request uuid) RETURNS integer LANGUAGE sql IMMUTABLE
AS $$ SELECT hashtext(resource COLLATE "C" || left(request::text, 8)) & 2147483647 $$;

-- Raises HF001 unless the grant with this token holds the lock, and otherwise keeps the lock from passing on until the
-- transaction of the caller ends. Arguments have exactly the types of the parameters, so that no overload is a better match.
CREATE OR REPLACE FUNCTION holdfast.check(name text, token bigint) RETURNS void LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    kept uuid := holdfast.lock_keep_v2(name, token, NULL::uuid);
    key integer := holdfast.lock_fence_key_v2(name, kept);
    keys integer[] := coalesce(nullif(current_setting('holdfast_fence.keys', true), ''), '{}')::integer[];
BEGIN
    IF kept IS NULL THEN
        RAISE SQLSTATE 'HF001' USING MESSAGE = format('the lock %L is not held with the fencing token %s', name, token);
    END IF;
    -- The server has room for a fixed number of advisory locks.
    IF key <> ALL (keys) AND cardinality(keys) < 16 THEN
        PERFORM pg_try_advisory_xact_lock_shared('holdfast.lock_requests'::regclass::oid::integer, key),
            set_config('holdfast_fence.keys', (keys || key)::text, true);
    END IF;
END $$;

-- Describes the sessions whose transactions keep a grant; NULL if there are none. Once a command has met a fence, it
-- also counts those that may lack the key: fences of version 1, and those that have used up their keys.
CREATE OR REPLACE FUNCTION holdfast.lock_fences_v2(r holdfast.lock_resources, request uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
        SELECT regexp_replace(string_agg(concat_ws(', ', coalesce('pid ' || pid, 'prepared'), 'role ' || usename,
            'application ' || nullif(application_name, ''), CASE WHEN has_key IS NOT TRUE THEN 'possibly for another lock' END
        ), '; ' ORDER BY pid), '[[:cntrl:]]', '?', 'g')
        FROM (
            SELECT pid, bool_or(objid = holdfast.lock_fence_key_v2(r.name, request)::oid) AS has_key FROM pg_locks
            WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database())
                AND (relation IN ('holdfast.lock_resources'::regclass, 'holdfast.lock_requests'::regclass)
                    OR locktype = 'advisory' AND classid = 'holdfast.lock_requests'::regclass)
            GROUP BY virtualtransaction, pid
            HAVING bool_or(objid = holdfast.lock_fence_key_v2(r.name, request)::oid)
                OR r.fenced_at IS NOT NULL AND count(objid) IN (0, 16)
                    AND bool_or(mode = 'RowShareLock') AND NOT bool_or(mode = 'RowExclusiveLock')
                    AND pid IS DISTINCT FROM pg_backend_pid()
            ORDER BY pid LIMIT 4
        ) AS fences LEFT JOIN pg_stat_activity USING (pid)
    );
END $$;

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
        holders, waiters);
END $$;

-- The general rules of the commands that change locks.
-- `most` limits the holders that a reply lists.

-- The reply to a request that waits: its position, and the time until the holders can change.
CREATE OR REPLACE FUNCTION holdfast.lock_waiting_v1(r holdfast.lock_resources, q holdfast.lock_requests, most integer)
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    first_end timestamptz := (
        SELECT min(expires) FROM holdfast.lock_requests WHERE name = r.name AND rank IS NULL AND id <> q.id
    );
    ahead bigint := (SELECT count(*) FROM holdfast.lock_requests WHERE name = r.name AND rank < q.rank);
    -- The end of a fence signals nothing. The first waiter polls for it, less often as the fence gets older.
    pause interval := CASE WHEN r.fenced_at IS NULL THEN '0' WHEN ahead > 0 THEN interval '1 second' * ahead
        ELSE least(interval '50 ms' + (r.now - r.fenced_at) / 8, '500 ms') END;
BEGIN
    RETURN concat_ws(E'\t', 'waiting', ahead,
        holdfast.lock_microseconds_v1(greatest(first_end, r.delay_end, r.now + pause) - r.now)
    ) || holdfast.lock_holders_v1(r, q.id, most);
END $$;

CREATE OR REPLACE FUNCTION holdfast.lock_acquire_v2(
    INOUT r holdfast.lock_resources, c holdfast.lock_command, most integer, OUT reply text
) LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
    was_queued boolean := false;
    is_granted boolean;
BEGIN
    IF r.holders + r.waiters > 0 THEN
        SELECT * INTO q FROM holdfast.lock_requests WHERE name = r.name AND id = c.id;
        was_queued := FOUND;
    END IF;
    -- A grant that is over is still here only because of a fence.
    IF q.expires <= r.now OR NOT was_queued AND EXISTS (SELECT FROM holdfast.lock_ended WHERE id = c.id) THEN
        reply := 'finished';
        RETURN;
    END IF;
    IF NOT was_queued THEN
        q := ROW(r.name, c.id, c.mode, NULL, r.now - c.priority * interval '1 second', NULL, NULL, r.now, false, false,
            c.claim_timeout, c.lock_delay, c.priority, c.barging, c.holding, r.client, c.owner_id, c.owner);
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
        IF NOT c.queues THEN
            reply := 'busy' || holdfast.lock_holders_v1(r, NULL, most);
            RETURN;
        ELSIF r.waiters >= 10000 THEN
            reply := 'full';
            RETURN;
        END IF;
        r.waiters := r.waiters + 1;
    ELSIF r.fenced_at IS NOT NULL THEN
        -- Waiters poll behind a fence, whose transaction keeps every dead row. So one write serves many polls.
        IF q.client = r.client AND q.expires - r.now BETWEEN c.wait_limit AND 2 * c.wait_limit THEN
            reply := holdfast.lock_waiting_v1(r, q, most);
            RETURN;
        END IF;
        c.wait_limit := 1.5 * c.wait_limit;
    END IF;
    q.expires := r.now + CASE WHEN is_granted THEN c.lease ELSE c.wait_limit END;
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

-- release, and withdraw, which also ends a request that is queued or has not arrived.
CREATE OR REPLACE FUNCTION holdfast.lock_end_v2(
    INOUT r holdfast.lock_resources, c holdfast.lock_command, OUT reply text
) LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
BEGIN
    IF holdfast.lock_may_end_v2(r, c.id) THEN
        DELETE FROM holdfast.lock_requests
        WHERE name = r.name AND id = c.id AND expires > r.now AND (token IS NOT NULL OR c.verb = 'withdraw')
        RETURNING * INTO q;
    END IF;
    IF q.id IS NOT NULL THEN
        IF q.token IS NULL THEN r.waiters := r.waiters - 1; ELSE r := holdfast.lock_count_v1(r, q.mode, -1); END IF;
        IF r.upgrading = q.id THEN r.upgrading := NULL; END IF;
        IF r.holders + r.waiters > 0 THEN r := holdfast.lock_promote_v1(r); END IF;
    ELSE
        -- A fence may keep the row.
        UPDATE holdfast.lock_requests SET expires = r.now, lock_delay = '0'
        WHERE name = r.name AND id = c.id AND expires > r.now AND token IS NOT NULL RETURNING * INTO q;
        IF FOUND THEN r := holdfast.lock_settle_v1(r); END IF;
    END IF;
    reply := CASE WHEN q.id IS NULL THEN 'unknown' WHEN q.token IS NULL THEN 'withdrawn' ELSE 'released' END;
    IF q.id IS NOT NULL OR c.verb = 'withdraw' THEN
        PERFORM holdfast.lock_remember_v2(ARRAY[c.id], r.now);
    END IF;
END $$;

CREATE OR REPLACE FUNCTION holdfast.lock_convert_v2(
    INOUT r holdfast.lock_resources, c holdfast.lock_command, most integer, OUT reply text
) LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
BEGIN
    SELECT * INTO q FROM holdfast.lock_requests
    WHERE name = r.name AND id = c.id AND token IS NOT NULL AND expires > r.now;
    IF NOT FOUND THEN
        reply := 'lost';
        RETURN;
    END IF;
    IF q.mode <> c.mode THEN
        -- A holder that vanished can still be active, so an upgrade waits for the lock delay like a new request.
        IF c.mode = 'exclusive' AND r.delay_end IS NOT NULL
            OR NOT holdfast.lock_admits_v1(holdfast.lock_count_v1(r, q.mode, -1), c.mode) THEN
            IF c.queues AND c.mode = 'exclusive' AND q.mode = 'update' THEN
                UPDATE holdfast.lock_requests SET waiting_since = coalesce(waiting_since, r.now), holding = c.holding
                WHERE name = r.name AND id = q.id AND (waiting_since IS NULL OR holding <> c.holding);
                r.upgrading := q.id;
                reply := holdfast.lock_waiting_v1(r, q, most);
            ELSE
                reply := 'busy' || holdfast.lock_holders_v1(r, q.id, most);
            END IF;
            RETURN;
        ELSIF c.mode = 'exclusive' THEN
            r.token := holdfast.lock_next_token_v1(r);
            q.token := r.token;
        ELSIF NOT holdfast.lock_may_end_v2(r, q.id) THEN
            -- A downgrade lets others in, which a fence forbids.
            reply := concat_ws(E'\t', 'fenced', holdfast.lock_fences_v2(r, q.id));
            RETURN;
        END IF;
        r := holdfast.lock_count_v1(holdfast.lock_count_v1(r, q.mode, -1), c.mode, 1);
    END IF;
    UPDATE holdfast.lock_requests SET mode = c.mode, token = q.token, waiting_since = NULL
    WHERE name = r.name AND id = q.id;
    IF r.upgrading = q.id THEN r.upgrading := NULL; END IF;
    r := holdfast.lock_promote_v1(r);
    reply := E'converted\t' || q.token;
END $$;

-- revoke, and force, which ends the grants.
CREATE OR REPLACE FUNCTION holdfast.lock_revoke_v2(
    INOUT r holdfast.lock_resources, c holdfast.lock_command, OUT reply text
) LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
BEGIN
    -- The reply shows the grants that a fence will keep as over.
    FOR q IN SELECT * FROM holdfast.lock_requests WHERE c.verb = 'force' AND name = r.name AND rank IS NULL AND expires > r.now LOOP
        CONTINUE WHEN holdfast.lock_may_end_v2(r, q.id);
        UPDATE holdfast.lock_requests SET expires = r.now WHERE name = r.name AND id = q.id;
    END LOOP;
    reply := 'holders' || holdfast.lock_holders_v1(r, NULL, NULL);
    FOR q IN
        UPDATE holdfast.lock_requests SET revoked = true, expires = CASE c.verb WHEN 'force' THEN r.now ELSE expires END
        WHERE name = r.name AND rank IS NULL AND expires >= r.now RETURNING *
    LOOP
        PERFORM holdfast.lock_signal_v1(r, q, c.verb);
        IF c.verb = 'force' THEN PERFORM holdfast.lock_remember_v2(ARRAY[q.id], r.now); END IF;
    END LOOP;
    IF c.verb = 'force' THEN r := holdfast.lock_settle_v1(r); END IF;
END $$;

-- Locks the row of a name, reads the clock after that, and applies any command. `lowest` is a token that new ones must exceed.
CREATE OR REPLACE FUNCTION holdfast.lock_apply_v2(command text, sender text, lowest bigint, most integer, OUT reply text)
LANGUAGE plpgsql AS $$
DECLARE
    c holdfast.lock_command := holdfast.lock_parse_v2(command);
    r holdfast.lock_resources;
    before holdfast.lock_resources;
    outcome record;
    used bigint;
BEGIN
    SELECT * INTO r FROM holdfast.lock_resources WHERE name = c.name FOR NO KEY UPDATE;
    IF NOT FOUND THEN
        INSERT INTO holdfast.lock_resources AS known (name, sweep_at) VALUES (c.name, now() + interval '10 seconds')
        ON CONFLICT (name) DO UPDATE SET token = known.token RETURNING * INTO r;
        lowest := greatest(lowest, (SELECT token FROM holdfast.lock_state WHERE id));
    END IF;
    IF r.plain IS NOT NULL OR r.ended IS NOT NULL THEN r := holdfast.lock_expand_v2(r); END IF;
    r.now := clock_timestamp();
    r.client := sender;
    r.token := greatest(r.token, lowest);
    IF r.due <= r.now THEN
        before := r;
        r := holdfast.lock_settle_v1(r);
    END IF;
    CASE c.verb
    WHEN 'renew' THEN
        UPDATE holdfast.lock_requests
        SET expires = r.now + c.lease, claimed = true, client = sender
        WHERE name = r.name AND id = c.id AND token IS NOT NULL AND expires > r.now
        RETURNING CASE WHEN revoked THEN 'revoked' ELSE 'renewed' END INTO reply;
        IF FOUND THEN r.due := least(r.due, r.now + c.lease); ELSE reply := 'lost'; END IF;
    WHEN 'permits' THEN
        used := least(greatest(0, r.arrival - (date_part('epoch', r.now) * 1e6)::bigint * 1000), c.capacity);
        reply := CASE WHEN used + c.wanted <= c.capacity THEN 'allowed' ELSE 'refused' END;
        IF reply = 'allowed' THEN used := used + c.wanted; END IF;
        r.arrival := (date_part('epoch', r.now) * 1e6)::bigint * 1000 + nullif(used, 0);
        reply := reply || E'\t' || used;
    ELSE
        CASE c.verb
        WHEN 'acquire' THEN outcome := holdfast.lock_acquire_v2(r, c, most);
        WHEN 'release', 'withdraw' THEN outcome := holdfast.lock_end_v2(r, c);
        WHEN 'convert' THEN outcome := holdfast.lock_convert_v2(r, c, most);
        WHEN 'revoke', 'force' THEN outcome := holdfast.lock_revoke_v2(r, c);
        END CASE;
        r := outcome.r;
        reply := outcome.reply;
    END CASE;
    -- A poll behind a fence leaves no dead row.
    IF before.fenced_at IS NOT NULL AND c.verb IN ('acquire', 'convert') AND r = before THEN RETURN; END IF;
    PERFORM holdfast.lock_save_v1(r);
END $$;

-- Runs commands, one on each line, and returns a row for each. A last row begins with `more` if work is left for a call
-- without commands, and has a line for each signal to the sender.
--
-- `lowest` is the highest token that the sender has seen, and `patience` how long to wait for a row, in milliseconds.
-- The tables are often small when plans are made and large later, so the plans must use the indexes.
CREATE OR REPLACE FUNCTION holdfast.lock_run_v2(sender text, lowest bigint, patience text, commands text) RETURNS SETOF text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    setting text := set_config('lock_timeout', patience, true); -- an assignment costs less than PERFORM
    reply text;
    replies text[];
    command text;
    place integer;
    sent integer;
    needs_disk boolean;
    has_more boolean;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE feature_not_supported USING MESSAGE = 'Holdfast needs the isolation level READ COMMITTED';
    END IF;
    IF commands <> '' AND strpos(commands, E'\n') = 0 THEN
        reply := holdfast.lock_plain_v2(commands, sender, lowest);
        IF reply = 'freed' THEN
            setting := set_config('synchronous_commit', 'off', true);
            RETURN NEXT 'released';
        ELSE
            setting := holdfast.lock_durable_v2();
            RETURN NEXT coalesce(reply, holdfast.lock_apply_v2(commands, sender, lowest, 100));
        END IF;
        -- A plain hold causes no signals, and only some of its commands look whether a sweep is due.
        IF reply IS NOT NULL AND random() > 0.03 THEN
            RETURN NEXT '';
            RETURN;
        END IF;
    ELSE
        -- All sessions lock the rows of their names in one order.
        FOR command, place IN
            SELECT * FROM unnest(string_to_array(commands, E'\n')) WITH ORDINALITY AS lines (line, number)
            ORDER BY split_part(line, E'\t', 2) COLLATE "C", number
        LOOP
            reply := holdfast.lock_plain_v2(command, sender, lowest);
            IF reply IS NULL THEN
                -- Rows stay locked until the reply is sent, so it must fit into the buffers of a client that has stopped.
                reply := holdfast.lock_apply_v2(command, sender, lowest, CASE WHEN sent >= 32768 THEN 1 ELSE 100 END);
                sent := coalesce(sent, 0) + octet_length(reply);
            END IF;
            IF reply = 'freed' THEN reply := 'released'; ELSE needs_disk := true; END IF;
            replies[place] := reply;
        END LOOP;
        RETURN QUERY SELECT unnest(replies);
        -- Signals and sweeps can be repeated.
        setting := CASE WHEN needs_disk THEN holdfast.lock_durable_v2() ELSE set_config('synchronous_commit', 'off', true) END;
    END IF;

    -- The time of the next sweep is far ahead after the clock was set back.
    IF NOT EXISTS (SELECT FROM holdfast.lock_state WHERE id AND sweep_at BETWEEN now() AND now() + interval '1 minute') THEN
        has_more := holdfast.lock_sweep_v1(commands = '');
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

-- Runs commands, one on each line, and returns a row for each:
--   list                               a line `NAME RECORD` for each schedule
--   read NAME                          the same for one
--   write NAME ID MICROSECONDS RECORD  `held` if the request holds the lock; a record with a higher version stays
CREATE OR REPLACE FUNCTION holdfast.job_run_v1(commands text) RETURNS SETOF text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '5s' AS $$
DECLARE
    command text;
    job text;
    request uuid;
    retention interval;
    content text;
    has_written boolean := false;
BEGIN
    FOREACH command IN ARRAY string_to_array(commands, E'\n') LOOP
        job := split_part(command, E'\t', 2);
        CASE split_part(command, E'\t', 1)
        WHEN 'list' THEN
            RETURN NEXT coalesce(
                (SELECT string_agg(name || E'\t' || record, E'\n') FROM holdfast.job_records WHERE expires > now()), '');
        WHEN 'read' THEN
            RETURN NEXT coalesce(
                (SELECT name || E'\t' || record FROM holdfast.job_records WHERE name = job AND expires > now()), '');
        WHEN 'write' THEN
            SELECT f[3], holdfast.lock_interval_v1(f[4]), array_to_string(f[5:], E'\t') INTO request, retention, content
            FROM string_to_array(command, E'\t') AS f;
            -- As with the fence, the lock cannot pass on before the commit.
            IF holdfast.lock_keep_v2(job, NULL::bigint, request) IS NULL THEN
                RETURN NEXT 'lost';
                CONTINUE;
            END IF;
            INSERT INTO holdfast.job_records AS known
            VALUES (job, content, now() + retention)
            ON CONFLICT (name) DO UPDATE SET record = excluded.record, expires = excluded.expires
            WHERE known.expires <= now() OR known.record !~ '^[0-9]{32}'
                OR left(known.record, 32) COLLATE "C" <= left(excluded.record, 32);
            has_written := true;
            RETURN NEXT 'held';
        END CASE;
    END LOOP;
    IF NOT has_written THEN RETURN; END IF;
    PERFORM holdfast.lock_durable_v2();
    DELETE FROM holdfast.job_records WHERE name = ANY (ARRAY(
        SELECT name FROM holdfast.job_records WHERE expires <= now() LIMIT 100 FOR UPDATE SKIP LOCKED
    ));
END $$;

-- What programs of version 1 call. They cannot read a line `fence`, and expect every command to be on the disk.

CREATE OR REPLACE FUNCTION holdfast.lock_without_fences_v2(reply text) RETURNS text LANGUAGE sql IMMUTABLE
AS $$ SELECT regexp_replace(reply, E'\nfence\t[^\n]*', '', 'g') $$;

CREATE OR REPLACE FUNCTION holdfast.lock_run_v1(sender text, lowest bigint, patience text, commands text) RETURNS SETOF text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    level text := current_setting('synchronous_commit');
BEGIN
    RETURN QUERY SELECT holdfast.lock_without_fences_v2(holdfast.lock_run_v2(sender, lowest, patience, commands));
    IF commands <> '' THEN
        level := set_config('synchronous_commit', level, true);
        level := holdfast.lock_durable_v2();
    END IF;
END $$;

CREATE OR REPLACE FUNCTION holdfast.lock_read_v1(commands text) RETURNS SETOF text LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$ SELECT holdfast.lock_without_fences_v2(holdfast.lock_read_v2(commands)) $$;

-- A call that has waited for the migration goes on with its earlier body, which needs these two.
CREATE OR REPLACE FUNCTION holdfast.lock_status_v1(resource text, moment timestamptz) RETURNS text LANGUAGE plpgsql STABLE
AS $$ BEGIN RETURN holdfast.lock_without_fences_v2(holdfast.lock_status_v2(resource, moment)); END $$;

CREATE OR REPLACE FUNCTION holdfast.lock_apply_v1(f text[], sender text, lowest bigint, most integer, OUT reply text)
LANGUAGE plpgsql AS $$
BEGIN
    reply := holdfast.lock_without_fences_v2(holdfast.lock_apply_v2(array_to_string(f, E'\t'), sender, lowest, most));
END $$;

        -- What a migration adds gets the owner, the writers and the readers of what was there; a dump needs all tables.
        EXIT WHEN part_owner IS NULL;
        FOR part_object IN
            SELECT 'FUNCTION ' || oid::regprocedure AS title, 'EXECUTE' AS rights, NULL AS reading FROM pg_proc
            WHERE pronamespace = part_schema AND proname = ANY ('{lock_microseconds_v1, lock_interval_v1, lock_durable_v2, lock_next_token_v1, lock_admits_v1, lock_fits_v1, lock_count_v1, lock_remember_v2, lock_signal_v1, lock_promote_v1, lock_settle_v1, lock_save_v1, lock_sweep_v1, lock_parse_v2, lock_plain_v2, lock_plain_request_v2, lock_expand_v2, lock_keep_v2, lock_may_end_v2, lock_fence_key_v2, check, lock_fences_v2, lock_holder_v1, lock_holders_v1, lock_status_v2, lock_waiting_v1, lock_acquire_v2, lock_end_v2, lock_convert_v2, lock_revoke_v2, lock_apply_v2, lock_run_v2, lock_read_v2, job_run_v1, lock_without_fences_v2, lock_run_v1, lock_read_v1, lock_status_v1, lock_apply_v1}'::name[]) AND proname <> ALL (old_functions)
            UNION ALL
            SELECT CASE relkind WHEN 'c' THEN 'TYPE ' WHEN 'S' THEN 'SEQUENCE ' ELSE 'TABLE ' END || oid::regclass,
                CASE relkind WHEN 'c' THEN 'USAGE' WHEN 'S' THEN 'ALL' ELSE 'SELECT, INSERT, UPDATE, DELETE' END,
                CASE WHEN relkind <> 'c' THEN 'SELECT' END
            FROM pg_class WHERE relnamespace = part_schema AND relname = ANY ('{lock_resources, lock_requests, lock_ended, lock_signals, lock_state, job_records, lock_command}'::name[]) AND relname <> ALL (old_relations)
        LOOP
            EXECUTE format('ALTER %s OWNER TO %s', part_object.title, part_owner);
            FOR part_user, part_rights IN
                SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
                    CASE privilege_type WHEN 'INSERT' THEN part_object.rights WHEN 'SELECT' THEN part_object.reading END
                FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
                WHERE relnamespace = part_schema AND relname = 'lock_requests'
            LOOP
                CONTINUE WHEN part_rights IS NULL;
                EXECUTE format('GRANT %s ON %s TO %s', part_rights, part_object.title, part_user);
            END LOOP;
        END LOOP;
        EXIT;
    EXCEPTION WHEN lock_not_available THEN
        EXIT WHEN is_optional;
        attempts_left := attempts_left - 1;
        IF attempts_left = 0 THEN
            RAISE lock_not_available USING MESSAGE = 'a long transaction, such as a dump, uses the tables of Holdfast',
                HINT = 'This statement has changed nothing. Run it again later.';
        END IF;
        PERFORM pg_sleep(0.4);
    END; END LOOP;
    PERFORM set_config('lock_timeout', callers_timeout, true);
    PERFORM set_config('search_path', callers_path, true);
END
$install$;

-- One statement that installs a part of Holdfast, or migrates it while programs use it. It does all of that or nothing.
DO $install$
DECLARE
    -- A program goes on with the version that is there, so it does not insist on a migration.
    is_optional CONSTANT boolean := false;
    callers_path text := pg_catalog.current_setting('search_path');
    callers_timeout text := pg_catalog.current_setting('lock_timeout');
    attempts_left integer;
    part_schema oid;
    part_owner regrole;
    old_functions name[];
    old_relations name[];
    part_object record;
    part_user text;
    part_rights text;
BEGIN
    -- Other roles may be able to create functions and operators in a schema of the caller's path.
    PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
    IF current_setting('server_version_num')::integer < 130000 THEN
        RAISE config_file_error USING MESSAGE = 'Holdfast needs PostgreSQL 13 or later';
    END IF;
    IF current_setting('server_encoding') NOT IN ('UTF8', 'SQL_ASCII') THEN
        RAISE config_file_error USING MESSAGE = 'the database must have the encoding UTF8 or SQL_ASCII';
    END IF;
    -- A transaction that has written may hold locks for which others wait.
    attempts_left := CASE WHEN is_optional OR pg_current_xact_id_if_assigned() IS NOT NULL THEN 1 ELSE 20 END;
    LOOP BEGIN
        -- Sessions that create the same objects at once would fail. The numbers are "Holdfast" and "Hold" in ASCII.
        IF is_optional THEN
            PERFORM set_config('lock_timeout', '500ms', true);
        ELSE
            PERFORM pg_advisory_xact_lock(5219509671615886196);
        END IF;
        PERFORM pg_advisory_xact_lock(1215261796, hashtext('holdfast'));
        -- IF NOT EXISTS would need the right to create schemas even if this one exists.
        IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = 'holdfast') THEN
            EXECUTE format('CREATE SCHEMA %I', 'holdfast');
        END IF;
        part_schema := (SELECT oid FROM pg_namespace WHERE nspname = 'holdfast');
        old_functions := ARRAY(SELECT proname FROM pg_proc WHERE pronamespace = part_schema);
        EXIT WHEN old_functions @> '{cache_swap_v1, cache_receive_v2}'::name[] AND NOT EXISTS (
-- The first version of the feed's trigger function, through which a role can run code as the owner of the function.
SELECT p.proowner, p.pronamespace FROM pg_catalog.pg_proc AS p JOIN pg_catalog.pg_namespace AS n ON n.oid = p.pronamespace
WHERE n.nspname = 'holdfast' AND p.proname = 'cache_changed_v1' AND pg_catalog.strpos(p.prosrc, 'DISTINCT k::text') > 0
);
        old_relations := ARRAY(SELECT relname FROM pg_class WHERE relnamespace = part_schema);
        SELECT proowner INTO part_owner FROM pg_proc WHERE pronamespace = part_schema AND proname = ('{cache_swap_v1, cache_receive_v2}'::name[])[1]
        ORDER BY oid;
        -- A function that is replaced keeps its owner, so that of another role must not be adopted.
        FOR part_object IN
            SELECT proname FROM pg_proc WHERE pronamespace = part_schema AND proname = ANY ('{cache_key_v1, cache_read_v1, cache_read_v2, cache_swap_v1, cache_weight_v2, cache_is_kept_v2, cache_measure_v2, cache_evict_v2, cache_plan_sweeps_v2, cache_claim_sweep_v2, cache_heads_v2, cache_advance_sweep_v2, cache_mark_writers_v2, cache_sweep_messages_v2, cache_admit_changes_v2, cache_between_v2, cache_messages_v2, cache_send_v1, cache_receive_v2, cache_receive_v1, cache_record_v2, cache_changed_v1, cache_relatives_v1, cache_missing_triggers_v2, cache_watch_lock_v2, watch_table, cache_watch_v1, unwatch_table}'::name[])
            GROUP BY proname HAVING bool_or(pg_has_role(proowner, part_owner, 'MEMBER')) IS NOT TRUE
        LOOP
            RAISE duplicate_function USING MESSAGE = format('function "%s" already exists', part_object.proname);
        END LOOP;
        -- While this waits for a table, all its users wait too.
        IF part_owner IS NOT NULL THEN PERFORM set_config('lock_timeout', '100ms', true); END IF;

IF 'cache_swap_v1' <> ALL (old_functions) THEN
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

-- The messages of the bus and of the change feed.
CREATE UNLOGGED TABLE holdfast.cache_messages (
    xid xid8 NOT NULL DEFAULT pg_current_xact_id(),
    -- No identity: its sequence would be unlogged too, and can be unreadable on a standby that has taken over.
    sent_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    topic text NOT NULL,
    payload bytea NOT NULL
) WITH (vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.05);
CREATE INDEX ON holdfast.cache_messages (xid);

-- Only the functions of version 1 use this table. Its programs name it when they check and grant rights.
CREATE UNLOGGED TABLE holdfast.cache_state (
    id boolean PRIMARY KEY CHECK (id),
    epoch uuid NOT NULL,
    sweeps bigint NOT NULL,
    seen pg_snapshot NOT NULL,
    swept_at timestamptz NOT NULL
) WITH (vacuum_truncate = off);
END IF;

IF 'cache_receive_v2' <> ALL (old_functions) THEN
-- Version 2 alters no table and no trigger, so that it waits for no transaction of the application.

-- A row for the bus and one for the feed. A sweep frees the messages that the sweep before it saw, so a reader that has
-- missed two has lost some. The rows go with the messages in a crash or a failover, and the next ones have another epoch.
CREATE UNLOGGED TABLE holdfast.cache_topics (
    topic text PRIMARY KEY,
    epoch uuid NOT NULL DEFAULT gen_random_uuid(),
    sweeps bigint NOT NULL DEFAULT 0,
    seen pg_snapshot NOT NULL DEFAULT pg_current_snapshot(),
    swept_at timestamptz NOT NULL DEFAULT now(),
    freed pg_snapshot, -- the messages that are being deleted
    dropped bigint NOT NULL DEFAULT 1, -- the last value of cache_change_dropped that readers were told of
    listened_at timestamptz NOT NULL DEFAULT '-infinity' -- when a program of version 1 has read
) WITH (vacuum_truncate = off);

-- Two numbers that triggers and readers share. Unlike rows, sequences make nobody wait, and ignore snapshots.
-- The size of cache_messages in bytes above which triggers drop changes, and when one last did, in microseconds.
CREATE SEQUENCE holdfast.cache_change_limit START 8388608;
CREATE SEQUENCE holdfast.cache_change_dropped START 1;

-- Programs of version 1 may be running if it was installed.
INSERT INTO holdfast.cache_topics (topic, listened_at) SELECT 'bus', clock_timestamp()
WHERE to_regprocedure('holdfast.cache_swap_v1(text)') IS NOT NULL;
-- Triggers of version 1 can have deleted changes. If there are any, the feed begins without a row, as after a crash.
INSERT INTO holdfast.cache_topics (topic) SELECT 'changes'
WHERE NOT EXISTS (SELECT FROM pg_trigger WHERE tgfoid = to_regprocedure('holdfast.cache_changed_v1()'));
-- Those that still run delete nothing while this time is recent.
INSERT INTO holdfast.cache_state VALUES (true, gen_random_uuid(), 0, pg_current_snapshot(), 'infinity')
ON CONFLICT (id) DO UPDATE SET swept_at = excluded.swept_at;

-- For each namespace, how far the search for invalidated entries is.
CREATE UNLOGGED TABLE holdfast.cache_sweeps (
    namespace text COLLATE "C" PRIMARY KEY,
    generation bytea NOT NULL, -- that of the namespace when the search began
    last_key text COLLATE "C", -- NULL when the search has ended
    due timestamptz NOT NULL
) WITH (vacuum_truncate = off);

-- One row with the size of the entries, and how far their eviction is.
CREATE UNLOGGED TABLE holdfast.cache_size (
    id boolean PRIMARY KEY DEFAULT true CHECK (id),
    bytes bigint NOT NULL DEFAULT 0, -- as measured, plus what was written since
    measured_at timestamptz NOT NULL DEFAULT '-infinity',
    most_bytes bigint,
    limited_at timestamptz, -- when a program has last named that limit
    excess bigint NOT NULL DEFAULT 0, -- the bytes that are left to evict
    newest_evicted xid,
    last_key text COLLATE "C"
) WITH (vacuum_truncate = off);
END IF;

-- A name, shortened to what an index takes.
CREATE OR REPLACE FUNCTION holdfast.cache_key_v1(name text) RETURNS text LANGUAGE sql STABLE AS $$
SELECT CASE WHEN length(name) <= 2000 THEN name ELSE left(name, 2000) || encode(sha256(convert_to(name, 'UTF8')), 'hex') END
$$;

-- Answers commands, one on each line, with tabs between the fields. An item is NAME REVISION HEXADECIMAL-VALUE.
--   time                microseconds since 1970
--   get NAME            the item, or nothing
--   scan PREFIX AFTER   the key after which the next page begins, and a line for each item
CREATE OR REPLACE FUNCTION holdfast.cache_read_v1(commands text) RETURNS SETOF text LANGUAGE plpgsql STABLE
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

-- The same, and then whether the bus of a program of version 1 was seen lately. Its loads take locks of the lock store.
CREATE OR REPLACE FUNCTION holdfast.cache_read_v2(commands text) RETURNS SETOF text LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN QUERY SELECT holdfast.cache_read_v1(commands);
    RETURN NEXT EXISTS (SELECT FROM holdfast.cache_topics WHERE topic = 'bus' AND listened_at > now() - interval '1 minute');
END $$;

-- Replaces items that have not changed: NAME REVISION SECONDS HEXADECIMAL-VALUE on each line, without a revision for a
-- new item. Returns t or f for each, and then whether expired items are left, some of which each call removes.
CREATE OR REPLACE FUNCTION holdfast.cache_swap_v1(commands text) RETURNS SETOF text LANGUAGE plpgsql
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
    state.bytes := state.bytes + written;
    IF state.excess = 0 AND (state.bytes > most OR state.measured_at NOT BETWEEN now() - interval '1 minute' AND clock_timestamp()) THEN
        PERFORM holdfast.cache_measure_v2(most);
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
    RETURN QUERY SELECT unnest((state.excess > 0)::text || items);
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

-- The messages of the bus and of the change feed. A reader remembers a snapshot and asks for what was committed since,
-- so that writers need no common counter. Every role can send and read a NOTIFY, so that only says to look here.
-- An empty message of the feed says that changes of its transaction are lost.

-- Adds such a message for each open transaction that has written to a relation. Readers get it when that one ends.
CREATE OR REPLACE FUNCTION holdfast.cache_mark_writers_v2(target regclass) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    own xid8 := pg_current_xact_id();
BEGIN
    WITH locks AS MATERIALIZED (SELECT * FROM pg_locks WHERE granted AND pid IS DISTINCT FROM pg_backend_pid())
    INSERT INTO holdfast.cache_messages (xid, topic, payload)
    SELECT (own::text::bigint + age(own::xid) - max(age(t.transactionid)))::text::xid8, 'changes', ''
    FROM locks AS w JOIN locks AS t USING (virtualtransaction)
    WHERE w.relation = target AND w.mode = 'RowExclusiveLock' AND t.locktype = 'transactionid' AND t.mode = 'ExclusiveLock'
        AND w.database = (SELECT oid FROM pg_database WHERE datname = current_database())
    GROUP BY virtualtransaction;
END $$;

-- Begins the epoch of a topic if it has none, and deletes some old messages if that is due. Returns whether more are left.
CREATE OR REPLACE FUNCTION holdfast.cache_sweep_messages_v2(wanted text) RETURNS boolean LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    step CONSTANT integer := 5000;
    -- A restored dump has the transaction ids of another server. Those just ahead of ours are swept in due course.
    future xid8 := (pg_snapshot_xmax(pg_current_snapshot())::text::bigint + 1000000)::text::xid8;
    state holdfast.cache_topics;
    removed integer;
BEGIN
    SELECT * INTO state FROM holdfast.cache_topics WHERE topic = wanted;
    IF NOT FOUND OR pg_snapshot_xmax(state.seen) > (SELECT pg_snapshot_xmax(pg_current_snapshot()))
        OR EXISTS (SELECT FROM holdfast.cache_messages WHERE xid >= future AND topic = wanted)
    THEN
        DELETE FROM holdfast.cache_topics WHERE topic = wanted AND epoch = state.epoch;
        INSERT INTO holdfast.cache_topics (topic) VALUES (wanted) ON CONFLICT DO NOTHING;
        IF NOT FOUND THEN RETURN false; END IF;
        DELETE FROM holdfast.cache_messages WHERE xid >= future AND topic = wanted;
        IF wanted = 'changes' THEN
            UPDATE holdfast.cache_topics SET dropped = (SELECT last_value FROM holdfast.cache_change_dropped) WHERE topic = wanted;
            PERFORM holdfast.cache_mark_writers_v2('holdfast.cache_messages'::regclass);
        END IF;
        RETURN false;
    END IF;

    IF state.freed IS NULL AND abs(date_part('epoch', now() - state.swept_at)) < 30 THEN RETURN false; END IF;
    SELECT * INTO state FROM holdfast.cache_topics WHERE topic = wanted FOR UPDATE SKIP LOCKED;
    IF NOT FOUND THEN RETURN false; END IF;
    IF abs(date_part('epoch', now() - state.swept_at)) >= 30 THEN
        UPDATE holdfast.cache_topics SET freed = seen, seen = pg_current_snapshot(), swept_at = now(), sweeps = sweeps + 1
        WHERE topic = wanted RETURNING * INTO state;
    END IF;
    DELETE FROM holdfast.cache_messages WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM holdfast.cache_messages
        WHERE xid < pg_snapshot_xmax(state.freed) AND pg_visible_in_snapshot(xid, state.freed) AND topic = wanted
        LIMIT step FOR UPDATE SKIP LOCKED
    ));
    GET DIAGNOSTICS removed = ROW_COUNT;
    UPDATE holdfast.cache_topics SET freed = NULL WHERE topic = wanted AND removed < step;
    RETURN removed = step;
END $$;

-- Lets triggers add 8 MB to the table, and tells all readers of changes that were dropped.
CREATE OR REPLACE FUNCTION holdfast.cache_admit_changes_v2() RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    next_limit bigint := pg_table_size('holdfast.cache_messages') + (8 << 20);
    last_drop bigint;
BEGIN
    PERFORM setval('holdfast.cache_change_limit', next_limit) FROM holdfast.cache_change_limit
    WHERE abs(next_limit - last_value) > 1 << 20;
    SELECT last_value INTO last_drop FROM holdfast.cache_change_dropped;
    UPDATE holdfast.cache_topics SET dropped = last_drop WHERE topic = 'changes' AND dropped <> last_drop;
    IF NOT FOUND THEN RETURN; END IF;
    PERFORM holdfast.cache_mark_writers_v2('holdfast.cache_change_dropped'::regclass);
    -- For the transactions that end before this one.
    INSERT INTO holdfast.cache_messages (topic, payload) VALUES ('changes', '');
END $$;

-- The messages of the transactions that have ended between two snapshots. Those of an open import are not read again.
CREATE OR REPLACE FUNCTION holdfast.cache_between_v2(before pg_snapshot, present pg_snapshot)
RETURNS SETOF holdfast.cache_messages LANGUAGE sql STABLE AS $$
SELECT * FROM holdfast.cache_messages
WHERE xid >= pg_snapshot_xmax(before) AND xid < pg_snapshot_xmax(present) AND pg_visible_in_snapshot(xid, present)
UNION ALL
SELECT * FROM holdfast.cache_messages
WHERE xid = ANY (ARRAY(SELECT open FROM pg_snapshot_xip(before) AS open WHERE pg_visible_in_snapshot(open, present)))
$$;

-- Returns the next cursor, whether no message is missing since the given one, and the messages in hexadecimal digits.
-- A cursor is EPOCH SWEEPS SNAPSHOT. The function is STABLE, so all its statements have one snapshot.
CREATE OR REPLACE FUNCTION holdfast.cache_messages_v2(wanted text, after text) RETURNS text[] LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    most CONSTANT integer := CASE wanted WHEN 'changes' THEN 2000 ELSE 10000 END;
    most_summarized CONSTANT integer := 200000;
    before pg_snapshot := nullif(split_part(after, ' ', 3), '');
    present pg_snapshot := pg_current_snapshot();
    state record;
    messages text[];
    is_complete boolean;
BEGIN
    -- TRUNCATE and a restore give the table another file.
    SELECT concat(epoch, '/', pg_relation_filenode('holdfast.cache_messages')) AS epoch, sweeps INTO state
    FROM holdfast.cache_topics WHERE topic = wanted;
    is_complete := state.epoch = split_part(after, ' ', 1) AND pg_snapshot_xmax(before) <= pg_snapshot_xmax(present)
        AND state.sweeps - nullif(split_part(after, ' ', 2), '')::bigint IN (0, 1);
    IF is_complete THEN
        messages := ARRAY(SELECT encode(payload, 'hex') FROM (
            SELECT * FROM holdfast.cache_between_v2(before, present) WHERE topic = wanted LIMIT most + 1
        ) AS m ORDER BY xid, sent_at);
        is_complete := cardinality(messages) <= most;
        IF wanted = 'changes' AND NOT is_complete THEN
            -- Only the names of the tables.
            SELECT array_agg(encode(name, 'hex')), sum(number) <= most_summarized INTO messages, is_complete FROM (
                SELECT substr(payload, 1, position(decode('00', 'hex') IN payload || decode('00', 'hex')) - 1), count(*) FROM (
                    SELECT payload FROM holdfast.cache_between_v2(before, present) WHERE topic = wanted LIMIT most_summarized + 1
                ) AS m GROUP BY 1
            ) AS tables (name, number);
        END IF;
        is_complete := is_complete AND NOT (wanted = 'changes' AND '' = ANY (messages));
    END IF;
    RETURN ARRAY[concat_ws(' ', state.epoch, state.sweeps, present), (is_complete IS TRUE)::text]
        || CASE WHEN is_complete THEN messages END;
END $$;

-- Sends a message of the bus. While nobody reads, senders sweep.
CREATE OR REPLACE FUNCTION holdfast.cache_send_v1(topic text, payload bytea) RETURNS text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET lock_timeout = '5s' AS $$
BEGIN
    -- The other topic comes from a trigger that began before the migration.
    IF topic = 'bus' THEN PERFORM holdfast.cache_sweep_messages_v2(topic); END IF;
    INSERT INTO holdfast.cache_messages (topic, payload) VALUES ($1, $2);
    PERFORM pg_notify('holdfast' || ' ' || $1, '');
    RETURN '';
END $$;

-- Does the upkeep of a topic, and returns the rows of cache_messages_v2.
CREATE OR REPLACE FUNCTION holdfast.cache_receive_v2(wanted text, after text) RETURNS SETOF text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET lock_timeout = '5s' AS $$
DECLARE
    is_sweeping boolean := holdfast.cache_sweep_messages_v2(wanted);
    reply text[];
BEGIN
    PERFORM set_config('synchronous_commit', 'off', true);
    IF wanted = 'changes' THEN PERFORM holdfast.cache_admit_changes_v2(); END IF;
    SELECT holdfast.cache_messages_v2(wanted, after) INTO reply;
    -- Feeds of version 1 wait for the notification that triggers no longer send, or else for 5 s.
    IF wanted = 'changes' AND (is_sweeping OR cardinality(reply) > 2) THEN
        PERFORM pg_notify('holdfast' || ' ' || wanted, '') FROM holdfast.cache_topics
        WHERE topic = wanted AND listened_at > now() - interval '1 minute';
    END IF;
    RETURN QUERY SELECT unnest(reply);
END $$;

-- The same for programs of version 1.
CREATE OR REPLACE FUNCTION holdfast.cache_receive_v1(wanted text, after text) RETURNS SETOF text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET lock_timeout = '5s' AS $$
BEGIN
    RETURN QUERY SELECT holdfast.cache_receive_v2(wanted, after);
    UPDATE holdfast.cache_topics SET listened_at = now()
    WHERE topic = wanted AND listened_at < now() - interval '20 seconds';
END $$;

-- Inserts a change, in the transaction of a writer and with the search path of the trigger. If the table is full, it
-- notes the time instead. It must not call nextval, which would change the result of the writer's lastval().
CREATE OR REPLACE FUNCTION holdfast.cache_record_v2(change bytea) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO holdfast.cache_messages (topic, payload) SELECT 'changes', change FROM holdfast.cache_change_limit
    -- Only a long change goes into the TOAST table, which takes longer to measure.
    WHERE last_value >= CASE WHEN octet_length(change) < 1900 THEN pg_relation_size('holdfast.cache_messages')
        ELSE pg_table_size('holdfast.cache_messages') END;
    IF NOT FOUND THEN
        PERFORM pg_current_xact_id();
        PERFORM setval('holdfast.cache_change_dropped', (date_part('epoch', clock_timestamp()) * 1e6)::bigint);
    END IF;
END $$;

-- The trigger of the change feed. Its message has the name of the table and the keys of the changed rows, with NUL
-- between them; without keys, any row may have changed. A trigger that has the changed rows passes an argument.
--
-- It runs with the rights of its owner, so writers need none here. It must therefore run no code of the caller, who
-- controls the trigger, the table and the temporary schema, and whose snapshot can show the catalog as it was earlier:
--   - The names of the changed rows must not be those of a temporary relation, which can be a view. to_regclass
--     ignores the snapshot.
--   - Keys become text by concat, and not by a cast, which the owner of a type can define.
--   - Arguments have exactly the types of the parameters, so that no overload can be a better match.
CREATE OR REPLACE FUNCTION holdfast.cache_changed_v1() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    by_name CONSTANT text := 'SELECT ARRAY(SELECT concat(%I) FROM %s LIMIT 65)';
    key_number smallint;
    key_name name;
    key_type regtype;
    key text COLLATE "C";
    keys text[] COLLATE "C" := '{}';
    new_keys text[] COLLATE "C" := '{}';
    encoding name := getdatabaseencoding(); -- UTF8, or SQL_ASCII, whose bytes a conversion can refuse
    root regclass := pg_partition_root(TG_RELID);
    message bytea := convert_to(TG_TABLE_NAME, encoding);
BEGIN
    IF root <> TG_RELID THEN
        message := coalesce((SELECT convert_to(relname, encoding) FROM pg_class WHERE oid = root), message);
    END IF;
    -- Looked up each time, so that no change of the table can make its writers fail. Other types have several spellings.
    -- Unlike attname, pg_get_indexdef ignores the snapshot, and so has the present name of the column.
    SELECT indkey[0], (parse_ident(pg_get_indexdef(indexrelid, 1, false)))[1] INTO key_number, key_name FROM pg_index
    WHERE indrelid = TG_RELID AND indisprimary AND indnkeyatts = 1;
    SELECT atttypid INTO key_type FROM pg_attribute WHERE attrelid = TG_RELID AND attnum = key_number;
    IF key_name IS NOT NULL AND key_type = ANY ('{smallint,integer,bigint,text,varchar,uuid}'::regtype[]) AND TG_NARGS > 0
        AND to_regclass('old_rows') IS NULL AND to_regclass('new_rows') IS NULL
    THEN
        -- The first column is read without its name, so that the plans are kept. It has no rights if it was just dropped.
        IF key_number = 1 AND has_column_privilege(TG_RELID, key_number, 'SELECT') IS NOT NULL THEN
            IF TG_OP <> 'INSERT' THEN keys := ARRAY(SELECT concat(r."holdfast key") FROM old_rows AS r ("holdfast key") LIMIT 65); END IF;
            IF TG_OP <> 'DELETE' THEN new_keys := ARRAY(SELECT concat(r."holdfast key") FROM new_rows AS r ("holdfast key") LIMIT 65); END IF;
        ELSE
            IF TG_OP <> 'INSERT' THEN EXECUTE format(by_name, key_name, 'old_rows') INTO keys; END IF;
            IF TG_OP <> 'DELETE' THEN EXECUTE format(by_name, key_name, 'new_rows') INTO new_keys; END IF;
        END IF;
        FOREACH key IN ARRAY new_keys LOOP
            IF key <> ALL (keys) THEN keys := keys || key; END IF;
        END LOOP;
        IF keys = '{}' THEN RETURN NULL; END IF;
        IF cardinality(new_keys) <= 64 AND cardinality(keys) <= (CASE key_type WHEN 'uuid'::regtype THEN 32 ELSE 64 END) THEN
            FOREACH key IN ARRAY keys LOOP
                message := message || decode('00', 'hex') || convert_to(key, encoding);
                -- Swift writes a UUID in upper case, and most other languages in lower case.
                IF key_type = 'uuid'::regtype THEN message := message || decode('00', 'hex') || convert_to(upper(key), encoding); END IF;
            END LOOP;
        END IF;
    END IF;
    PERFORM holdfast.cache_record_v2(message);
    -- A statement fires only the triggers of the table that it names.
    IF root IS NULL AND EXISTS (SELECT FROM pg_inherits WHERE TG_RELID IN (inhrelid, inhparent)) THEN
        PERFORM holdfast.cache_record_v2(convert_to(relname, encoding))
        FROM holdfast.cache_relatives_v1(TG_RELID::regclass) AS part JOIN pg_class ON oid = part WHERE part <> TG_RELID;
    END IF;
    RETURN NULL;
END $$;

-- Whoever can create a trigger with this function can send messages, so only roles that can send them anyway may.
-- A trigger that exists fires for all writers.
REVOKE EXECUTE ON FUNCTION holdfast.cache_changed_v1 FROM PUBLIC;
DECLARE
    sender text;
BEGIN
    FOR sender IN
        SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END FROM pg_class, aclexplode(relacl)
        WHERE oid = 'holdfast.cache_messages'::regclass AND privilege_type = 'INSERT'
    LOOP
        EXECUTE 'GRANT EXECUTE ON FUNCTION holdfast.cache_changed_v1 TO ' || sender;
    END LOOP;
END;

-- The tables that can share rows with a table, by partitioning or inheritance. Unlike pg_partition_tree, it locks none.
CREATE OR REPLACE FUNCTION holdfast.cache_relatives_v1(target regclass) RETURNS SETOF oid LANGUAGE sql STABLE ROWS 1
SET search_path = pg_catalog, pg_temp SET jit = off AS $$
WITH RECURSIVE below (part) AS (
    SELECT coalesce(pg_partition_root(target), target)::oid UNION SELECT inhrelid FROM below JOIN pg_inherits ON inhparent = part
), above (part) AS (
    TABLE below UNION SELECT inhparent FROM above JOIN pg_inherits ON inhrelid = part
)
TABLE above
$$;

-- The triggers that a table and its relatives lack, or have in another form.
CREATE OR REPLACE FUNCTION holdfast.cache_missing_triggers_v2(target regclass)
RETURNS TABLE (relation regclass, title text, operation text, changed_rows text, is_replaced boolean) LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp SET jit = off AS $$
SELECT part::regclass, 'holdfast' || '_' || event, event, CASE WHEN has_rows THEN transition END, tgnargs IS NOT NULL
FROM holdfast.cache_relatives_v1(target) AS part JOIN pg_class AS c ON c.oid = part CROSS JOIN (VALUES
    ('insert', 'NEW TABLE AS new_rows'), ('delete', 'OLD TABLE AS old_rows'),
    ('update', 'OLD TABLE AS old_rows NEW TABLE AS new_rows'), ('truncate', '')
) AS events (event, transition) CROSS JOIN LATERAL (
    -- A statement fails if it has to collect the rows of a foreign table.
    SELECT CASE WHEN event = 'truncate' THEN false WHEN NOT relhassubclass THEN relkind <> 'f' ELSE NOT EXISTS (
        SELECT FROM holdfast.cache_relatives_v1(part::regclass) AS other JOIN pg_foreign_table ON ftrelid = other
    ) END
) AS form (has_rows) LEFT JOIN pg_trigger ON tgrelid = part AND tgname = 'holdfast' || '_' || event
    AND tgfoid = 'holdfast.cache_changed_v1()'::regprocedure
WHERE tgnargs IS DISTINCT FROM has_rows::integer AND NOT (relkind = 'f' AND event = 'truncate') ORDER BY part
$$;

-- The advisory lock of those who add triggers to a table or its relatives. The upper half is "Feed" in ASCII.
CREATE OR REPLACE FUNCTION holdfast.cache_watch_lock_v2(target regclass) RETURNS bigint LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
SELECT (1181050212::bigint << 32) + min(part::bigint) FROM holdfast.cache_relatives_v1(target) AS part
$$;

-- Makes the change feed report a table with all its present relatives, and returns whether triggers were missing.
-- The owner of the table calls this, as often as it likes.
CREATE OR REPLACE FUNCTION holdfast.watch_table(target regclass, OUT has_added boolean) LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    t record;
BEGIN
    has_added := false;
    IF (SELECT relkind NOT IN ('r', 'p') FROM pg_class WHERE oid = target) THEN
        RAISE wrong_object_type USING MESSAGE = format('%s is not a table; watch the tables that it is made from', target);
    END IF;
    IF NOT EXISTS (SELECT FROM holdfast.cache_missing_triggers_v2(target)) THEN RETURN; END IF;
    PERFORM pg_advisory_xact_lock(holdfast.cache_watch_lock_v2(target));
    FOR t IN SELECT * FROM holdfast.cache_missing_triggers_v2(target) LOOP
        IF t.is_replaced THEN EXECUTE format('DROP TRIGGER %I ON %s', t.title, t.relation); END IF;
        EXECUTE format('CREATE TRIGGER %I AFTER %s ON %s %s EXECUTE FUNCTION holdfast.cache_changed_v1(%s)', t.title, t.operation,
            t.relation, 'REFERENCING ' || t.changed_rows, CASE WHEN t.changed_rows IS NOT NULL THEN 'with_rows' END);
        has_added := true;
    END LOOP;
    -- Any row may have changed while triggers were missing.
    IF has_added AND has_table_privilege('holdfast.cache_messages', 'INSERT') THEN
        INSERT INTO holdfast.cache_messages (topic, payload) SELECT 'changes', convert_to(relname, getdatabaseencoding())
        FROM holdfast.cache_relatives_v1(target) AS part JOIN pg_class ON oid = part WHERE NOT relispartition;
    END IF;
END $$;

-- The same for a running feed. While it waits for the table, all writers wait behind it, so it gives up soon.
-- Returns a digest of the relatives, since no trigger tells that one has gone, and after a tab the name of the table.
CREATE OR REPLACE FUNCTION holdfast.cache_watch_v1(target regclass) RETURNS text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET lock_timeout = '200ms' AS $$
DECLARE
    root text := (SELECT relname FROM pg_class WHERE oid = coalesce(pg_partition_root(target), target));
BEGIN
    -- If another session is adding the triggers, it reports the table when it has done so.
    IF pg_try_advisory_xact_lock(holdfast.cache_watch_lock_v2(target)) THEN PERFORM holdfast.watch_table(target); END IF;
    RETURN concat(hash_array_extended(ARRAY(SELECT holdfast.cache_relatives_v1(target) ORDER BY 1), 0), E'\t', root);
END $$;

-- Removes the triggers of watch_table.
CREATE OR REPLACE FUNCTION holdfast.unwatch_table(target regclass) RETURNS void LANGUAGE plpgsql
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

        -- What a migration adds gets the owner, the writers and the readers of what was there; a dump needs all tables.
        EXIT WHEN part_owner IS NULL;
        FOR part_object IN
            SELECT 'FUNCTION ' || oid::regprocedure AS title, 'EXECUTE' AS rights, NULL AS reading FROM pg_proc
            WHERE pronamespace = part_schema AND proname = ANY ('{cache_key_v1, cache_read_v1, cache_read_v2, cache_swap_v1, cache_weight_v2, cache_is_kept_v2, cache_measure_v2, cache_evict_v2, cache_plan_sweeps_v2, cache_claim_sweep_v2, cache_heads_v2, cache_advance_sweep_v2, cache_mark_writers_v2, cache_sweep_messages_v2, cache_admit_changes_v2, cache_between_v2, cache_messages_v2, cache_send_v1, cache_receive_v2, cache_receive_v1, cache_record_v2, cache_changed_v1, cache_relatives_v1, cache_missing_triggers_v2, cache_watch_lock_v2, watch_table, cache_watch_v1, unwatch_table}'::name[]) AND proname <> ALL (old_functions)
            UNION ALL
            SELECT CASE relkind WHEN 'c' THEN 'TYPE ' WHEN 'S' THEN 'SEQUENCE ' ELSE 'TABLE ' END || oid::regclass,
                CASE relkind WHEN 'c' THEN 'USAGE' WHEN 'S' THEN 'ALL' ELSE 'SELECT, INSERT, UPDATE, DELETE' END,
                CASE WHEN relkind <> 'c' THEN 'SELECT' END
            FROM pg_class WHERE relnamespace = part_schema AND relname = ANY ('{cache_entries, cache_messages, cache_state, cache_topics, cache_change_limit, cache_change_dropped, cache_sweeps, cache_size}'::name[]) AND relname <> ALL (old_relations)
        LOOP
            EXECUTE format('ALTER %s OWNER TO %s', part_object.title, part_owner);
            FOR part_user, part_rights IN
                SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
                    CASE privilege_type WHEN 'INSERT' THEN part_object.rights WHEN 'SELECT' THEN part_object.reading END
                FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
                WHERE relnamespace = part_schema AND relname = 'cache_messages'
            LOOP
                CONTINUE WHEN part_rights IS NULL;
                EXECUTE format('GRANT %s ON %s TO %s', part_rights, part_object.title, part_user);
            END LOOP;
        END LOOP;
        EXIT;
    EXCEPTION WHEN lock_not_available THEN
        EXIT WHEN is_optional;
        attempts_left := attempts_left - 1;
        IF attempts_left = 0 THEN
            RAISE lock_not_available USING MESSAGE = 'a long transaction, such as a dump, uses the tables of Holdfast',
                HINT = 'This statement has changed nothing. Run it again later.';
        END IF;
        PERFORM pg_sleep(0.4);
    END; END LOOP;
    PERFORM set_config('lock_timeout', callers_timeout, true);
    PERFORM set_config('search_path', callers_path, true);
END
$install$;

