-- SPDX-License-Identifier: Apache-2.0
-- The fence: a transaction keeps a grant by locking its row FOR KEY SHARE, and a grant ends only by a DELETE of that row.
--
-- This rests on the manual of PostgreSQL, "Explicit Locking: Row-Level Locks" and "Transaction Isolation", as foreign
-- keys do:
--   1. FOR KEY SHARE and DELETE conflict. So no grant ends while a transaction that has checked it is open. A command
--      first tries FOR UPDATE, the lock of a DELETE, with SKIP LOCKED; if that fails, the grant still counts as a holder.
--   2. A check that comes after the DELETE waits for its commit. Then READ COMMITTED ignores the row, and the higher
--      levels fail with 40001. So no check passes once the grant has ended, however old its snapshot is.
--   3. FOR KEY SHARE does not conflict with an UPDATE that changes no key, so renewals go on. For the same reason no such
--      UPDATE may end a grant, not even after FOR UPDATE: that lock is gone with its commit.
--
-- A plain hold has the row of its name. When it moves to lock_requests, it is `pinned`: fences and snapshots from before
-- still have the first row, so its end deletes both. The row of a name is inserted again by the statement that deletes it.
-- An upgrade or a downgrade continues a grant, in the same row.

-- Keeps the grant with this token or this id until the transaction ends, and returns its id; NULL if it is over.
-- A hold moves only from the first table to the second, so this order cannot miss it.
CREATE OR REPLACE FUNCTION holdfast.lock_keep_v2(resource text, granted bigint, request uuid, OUT kept uuid)
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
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

-- Ends a request unless a fence keeps it, and returns whether it has. The caller saves the row of the name.
CREATE OR REPLACE FUNCTION holdfast.lock_remove_v2(r holdfast.lock_resources, request uuid) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    IF NOT holdfast.lock_may_end_v2(r, request) THEN RETURN false; END IF;
    DELETE FROM holdfast.lock_requests WHERE name = r.name AND id = request;
    IF r.pinned = request THEN
        WITH deleted AS (DELETE FROM holdfast.lock_resources WHERE name = r.name RETURNING *)
        INSERT INTO holdfast.lock_resources SELECT * FROM deleted;
    END IF;
    RETURN true;
END $$;

-- pg_locks shows no row locks, so a fence also takes a shared advisory lock with this key, for which nobody waits.
CREATE OR REPLACE FUNCTION holdfast.lock_fence_key_v2(resource text, request uuid) RETURNS integer LANGUAGE sql IMMUTABLE
SET search_path = pg_catalog, pg_temp AS $$ SELECT hashtext(resource COLLATE "C" || left(request::text, 8)) & 2147483647 $$;

-- Raises HF001 unless the grant with this token holds the lock, and otherwise keeps the lock from passing on until the
-- transaction of the caller ends.
--
-- It runs with the rights of its owner, so the caller must have no say in a name. Each function that it reaches has its
-- own search path, because a session keeps a function as it was compiled for its first caller. Arguments have exactly
-- the types of the parameters, so that no overload is a better match.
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

-- Describes a session for an operator.
CREATE OR REPLACE FUNCTION holdfast.lock_session_v3(pid integer, role name, application text) RETURNS text LANGUAGE sql STABLE
AS $$ SELECT concat_ws(', ', coalesce('pid ' || pid, 'prepared'), 'role ' || role, 'application ' || nullif(application, '')) $$;

-- Describes the sessions whose transactions keep a grant; NULL if there are none. Once a command has met a fence, it
-- also counts those that may lack the key: fences of version 1, and those that have used up their keys.
CREATE OR REPLACE FUNCTION holdfast.lock_fences_v2(r holdfast.lock_resources, request uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
        SELECT regexp_replace(string_agg(concat_ws(', ', holdfast.lock_session_v3(pid, usename, application_name),
            CASE WHEN has_key IS NOT TRUE THEN 'possibly for another lock' END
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
