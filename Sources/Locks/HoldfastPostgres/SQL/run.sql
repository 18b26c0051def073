-- SPDX-License-Identifier: Apache-2.0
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
