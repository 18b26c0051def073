-- SPDX-License-Identifier: Apache-2.0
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
