-- SPDX-License-Identifier: Apache-2.0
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
