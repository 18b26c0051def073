-- SPDX-License-Identifier: Apache-2.0
-- Locks a table for a change. It queues only when the present users have left, so never behind a long transaction.
DECLARE
    present pg_catalog.text[];
BEGIN
    FOR look IN 1..10 LOOP
        present := ARRAY(
            SELECT virtualtransaction FROM pg_locks
            WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database())
                AND relation = '@TABLE@'::regclass AND mode <> 'SIReadLock' AND pid IS DISTINCT FROM pg_backend_pid()
                AND (look = 1 OR virtualtransaction = ANY (present))
        );
        EXIT WHEN present = '{}';
        PERFORM pg_sleep(0.01);
    END LOOP;
    IF present <> '{}' THEN RAISE lock_not_available; END IF;
    LOCK TABLE @TABLE@;
END;
