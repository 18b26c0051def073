-- SPDX-License-Identifier: Apache-2.0
-- The records of completed work. Each is inserted without a read, which at SERIALIZABLE would lock a page of an index.

-- Runs the command `record NAME MICROSECONDS OWNER...`, and returns whether the record is new.
CREATE OR REPLACE FUNCTION holdfast.lock_record_v3(command text) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    f text[] := string_to_array(command, E'\t');
    moment timestamptz := clock_timestamp();
BEGIN
    INSERT INTO holdfast.once_records AS known
    VALUES (f[2], array_to_string(f[4:], E'\t'), moment, moment + holdfast.lock_interval_v1(f[3]))
    ON CONFLICT (name) DO UPDATE SET owner = excluded.owner, written = excluded.written, expires = excluded.expires
    WHERE known.expires <= moment;
    RETURN FOUND;
END $$;

-- The record of a name as the line of a holder, which is how programs of all versions read it; NULL if there is none.
CREATE OR REPLACE FUNCTION holdfast.lock_recorded_v3(resource text, moment timestamptz) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN (
        SELECT E'\n' || concat_ws(E'\t', 'holder', left(owner, 8), 'exclusive',
            greatest(0, holdfast.lock_microseconds_v1(moment - written)), (date_part('epoch', written) * 1e6)::bigint,
            holdfast.lock_microseconds_v1(expires - moment), true, owner)
        FROM holdfast.once_records WHERE name = resource COLLATE "C" AND (expires > moment) IS TRUE
    );
END $$;

-- Fences the transaction of the caller, writes a record in it, and makes its commit wait for the disk. Raises HF002 if
-- the record is there. The commands:
--   record NAME MICROSECONDS OWNER...                     that of `once`
--   job NAME MICROSECONDS                                 that of a schedule, which is the content
--   value KEY MICROSECONDS NAMESPACE VERSION REPLACED     the response to a request, which is the content
CREATE OR REPLACE FUNCTION holdfast.lock_complete_v3(resource text, token bigint, command text, content bytea) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    f text[] := string_to_array(command, E'\t');
    moment timestamptz := clock_timestamp();
    retention interval := holdfast.lock_interval_v1(f[3]);
BEGIN
    PERFORM holdfast.check(resource, token), holdfast.lock_durable_v2();
    CASE f[1]
    WHEN 'record' THEN PERFORM WHERE holdfast.lock_record_v3(command);
    WHEN 'job' THEN
        INSERT INTO holdfast.job_records AS known VALUES (f[2], convert_from(content, 'UTF8'), moment + retention)
        ON CONFLICT (name) DO UPDATE SET record = excluded.record, expires = excluded.expires
        WHERE left(known.record, 32) COLLATE "C" < left(excluded.record, 32);
    WHEN 'value' THEN
        INSERT INTO holdfast.value_records AS known
        VALUES (decode(f[4], 'hex'), decode(f[2], 'hex'), f[5]::bigint, moment, moment + retention, content)
        ON CONFLICT (namespace, key) DO UPDATE
        SET version = excluded.version, written = excluded.written, expires = excluded.expires, payload = excluded.payload
        WHERE known.version = f[6]::bigint OR known.payload IS NULL OR known.expires <= moment;
    END CASE;
    IF NOT FOUND THEN
        RAISE SQLSTATE 'HF002' USING MESSAGE = 'this or an earlier transaction has completed this work';
    END IF;
END $$;

-- Describes the sessions whose transactions have locked or changed a row of a name a second ago or more; empty if there
-- are none. A session of another role shows no age.
CREATE OR REPLACE FUNCTION holdfast.lock_blockers_v3(resource text) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
SELECT coalesce(string_agg(DISTINCT holdfast.lock_session_v3(pid, usename, application_name), '; '), '')
FROM pg_locks LEFT JOIN pg_stat_activity USING (pid)
WHERE mode = 'ExclusiveLock' AND (xact_start > now() - interval '1 second') IS NOT TRUE AND transactionid::text IN (
    SELECT xmax::text FROM holdfast.lock_resources WHERE name = resource COLLATE "C"
    UNION SELECT xmax::text FROM holdfast.lock_requests WHERE name = resource COLLATE "C"
    UNION SELECT xmax::text FROM holdfast.job_records WHERE name = resource COLLATE "C"
    UNION SELECT xmax::text FROM holdfast.once_records WHERE name = resource || '/done' COLLATE "C"
)
$$;
