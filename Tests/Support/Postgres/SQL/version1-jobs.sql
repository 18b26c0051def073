-- SPDX-License-Identifier: Apache-2.0
-- What later programs with version 1 have added for schedules. Do not change it.
-- The records of schedules. Each begins with a version of 32 digits.
CREATE TABLE holdfast.job_records (name text COLLATE "C" PRIMARY KEY, record text NOT NULL, expires timestamptz NOT NULL)
    WITH (vacuum_truncate = off);
CREATE INDEX ON holdfast.job_records (expires);

-- Runs commands, one on each line, and returns a row for each:
--   list                               a line `NAME RECORD` for each schedule
--   read NAME                          the same for one
--   write NAME ID MICROSECONDS RECORD  `held` if the request holds the lock; a record with a higher version stays
CREATE FUNCTION holdfast.job_run_v1(commands text) RETURNS SETOF text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '5s' AS $$
DECLARE
    command text;
    f text[];
    has_written boolean := false;
BEGIN
    FOREACH command IN ARRAY string_to_array(commands, E'\n') LOOP
        f := string_to_array(command, E'\t');
        CASE f[1]
        WHEN 'list' THEN
            RETURN NEXT coalesce(
                (SELECT string_agg(name || E'\t' || record, E'\n') FROM holdfast.job_records WHERE expires > now()), '');
        WHEN 'read' THEN
            RETURN NEXT coalesce(
                (SELECT name || E'\t' || record FROM holdfast.job_records WHERE name = f[2] AND expires > now()), '');
        WHEN 'write' THEN
            -- As with the fence, the lock cannot pass on before the commit.
            PERFORM FROM holdfast.lock_requests
            WHERE name = f[2] AND id = f[3]::uuid AND rank IS NULL AND expires > clock_timestamp() FOR KEY SHARE;
            IF NOT FOUND THEN
                RETURN NEXT 'lost';
                CONTINUE;
            END IF;
            INSERT INTO holdfast.job_records AS known
            VALUES (f[2], array_to_string(f[5:], E'\t'), now() + holdfast.lock_interval_v1(f[4]))
            ON CONFLICT (name) DO UPDATE SET record = excluded.record, expires = excluded.expires
            WHERE known.expires <= now() OR known.record !~ '^[0-9]{32}'
                OR left(known.record, 32) COLLATE "C" <= left(excluded.record, 32);
            has_written := true;
            RETURN NEXT 'held';
        END CASE;
    END LOOP;
    IF NOT has_written THEN RETURN; END IF;
    IF current_setting('synchronous_commit') IN ('off', 'local') THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;
    DELETE FROM holdfast.job_records WHERE name = ANY (ARRAY(
        SELECT name FROM holdfast.job_records WHERE expires <= now() LIMIT 100 FOR UPDATE SKIP LOCKED
    ));
END $$;
