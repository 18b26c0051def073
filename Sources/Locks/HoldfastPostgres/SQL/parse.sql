-- SPDX-License-Identifier: Apache-2.0
-- Names the fields of a command. Times are microseconds.
--   acquire NAME ID MODE LEASE QUEUES WAIT-LIMIT CLAIM-TIMEOUT LOCK-DELAY PRIORITY BARGING HOLDING OWNER-ID OWNER...
--   release NAME ID, withdraw NAME ID
--   renew NAME ID LEASE [MODE TOKEN]
--   convert NAME ID MODE QUEUES HOLDING [TOKEN]
--   record NAME RETENTION OWNER...
--   revoke NAME, force NAME
--   permits NAME WANTED CAPACITY, as the nanoseconds in which they become free
-- HOLDING of a request can end with ` @WAITED`, the time that it has waited in its process.
-- The field `wanted` has the TOKEN that a command means.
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
        c.mode := nullif(f[5], '');
        c.wanted := nullif(f[6], '')::bigint;
    ELSIF c.verb = 'convert' THEN
        c.id := f[3]::uuid;
        c.mode := f[4];
        c.queues := f[5]::boolean;
        c.holding := f[6];
        c.wanted := nullif(f[7], '')::bigint;
    ELSIF c.verb = 'permits' THEN
        c.wanted := f[3]::bigint;
        c.capacity := f[4]::bigint;
    END IF;
    RETURN c;
END $$;
