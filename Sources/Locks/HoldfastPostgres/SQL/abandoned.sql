-- SPDX-License-Identifier: Apache-2.0
-- Ends the sessions whose transactions keep a grant of the name in the parameter although their holders are gone, and
-- returns a row for each: its pid and its role. This is no installed function, so it needs no migration.
WITH overdue AS MATERIALIZED (
    -- No row has the length of its lease, so the time for which the lock was held stands for that.
    SELECT holdfast.lock_fence_key_v2(name, id)::oid AS key, grace
    FROM holdfast.lock_requests AS q, least(greatest(expires - held_since, '5 seconds'), '30 seconds') AS grace
    WHERE name = $1 COLLATE "C" AND rank IS NULL AND expires + grace <= now()
        -- A holder that has released the lock was alive then, and may be about to commit.
        AND (revoked OR NOT EXISTS (SELECT FROM holdfast.lock_ended WHERE id = q.id AND sweep_at > now()))
), fences AS MATERIALIZED (
    -- Only the key proves that a transaction has checked a grant. Reading pg_locks disturbs the whole server.
    SELECT pid, objid AS key FROM pg_locks
    WHERE EXISTS (SELECT FROM overdue) AND locktype = 'advisory' AND mode = 'ShareLock' AND objsubid = 2 AND granted
        AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
        AND classid = 'holdfast.lock_requests'::regclass
), valid AS MATERIALIZED (
    SELECT holdfast.lock_fence_key_v2(name, id)::oid AS key FROM holdfast.lock_requests WHERE rank IS NULL AND expires > now()
    UNION ALL
    SELECT holdfast.lock_fence_key_v2(name, plain)::oid FROM holdfast.lock_resources WHERE plain IS NOT NULL AND due > now()
), abandoned AS MATERIALIZED (
    -- A session may see and end the others of its login, which the role that it has set may not.
    SELECT pid, max(grace) AS grace, set_config('role', 'none', true) FROM fences JOIN overdue USING (key)
    WHERE pid IS NOT NULL AND NOT EXISTS (SELECT FROM fences AS other JOIN valid USING (key) WHERE other.pid = fences.pid)
    GROUP BY pid
)
SELECT concat(abandoned.pid, ' ', rolname)
FROM abandoned, pg_stat_get_activity(abandoned.pid) AS session JOIN pg_roles ON pg_roles.oid = usesysid
WHERE CASE
    -- A session that the role may not see counts as silent.
    WHEN state_change + grace > now() THEN false
    -- A commit needs its client no more, and one that waits for a standby would count without that standby.
    WHEN state = 'active' AND wait_event IS DISTINCT FROM 'ClientRead'
        AND (wait_event = 'SyncRep' OR query ~* E'(^|;|[*]/)\\s*commit\\M|^\\s*end\\M') THEN false
    WHEN rolsuper AND NOT (SELECT rolsuper FROM pg_roles WHERE rolname = session_user) THEN false
    WHEN pg_has_role(session_user, usesysid, 'USAGE') OR pg_has_role(session_user, 'pg_signal_backend', 'USAGE')
        THEN pg_terminate_backend(abandoned.pid)
END
