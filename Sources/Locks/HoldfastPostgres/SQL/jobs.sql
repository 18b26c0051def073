-- SPDX-License-Identifier: Apache-2.0
-- Runs commands, one on each line, and returns a row for each:
--   list                               a line `NAME RECORD` for each schedule
--   read NAME                          the same for one
--   write NAME ID MICROSECONDS RECORD  `held` if the request holds the lock; a record with a higher version stays
CREATE OR REPLACE FUNCTION holdfast.job_run_v1(commands text) RETURNS SETOF text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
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
