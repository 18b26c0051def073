-- SPDX-License-Identifier: Apache-2.0
-- Tries commands, one on each line, and undoes them. Returns for each whether it has waited in vain for a row, for
-- `patience` milliseconds. `trial` is an expression that runs the command $1, with the rights of the caller.
CREATE OR REPLACE FUNCTION holdfast.@SUBJECT@_blocked_v1(trial text, patience text, commands text) RETURNS SETOF text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    command text;
BEGIN
    PERFORM set_config('lock_timeout', patience, true), set_config('synchronous_commit', 'off', true);
    FOREACH command IN ARRAY string_to_array(commands, E'\n') LOOP
        BEGIN
            EXECUTE 'SELECT ' || trial USING command;
            RAISE SQLSTATE 'HF000';
        EXCEPTION
            WHEN SQLSTATE 'HF000' THEN RETURN NEXT 'false';
            WHEN lock_not_available THEN RETURN NEXT 'true';
        END;
    END LOOP;
END $$;
