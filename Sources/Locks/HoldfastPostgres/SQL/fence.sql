-- SPDX-License-Identifier: Apache-2.0
-- The fence. Raises HF001 unless the grant with this token holds the lock, and otherwise keeps the lock from passing on
-- until the transaction of the caller ends. FOR KEY SHARE lets renewals pass, and sees a removal at any isolation level.
CREATE FUNCTION holdfast.check(name text, token bigint) RETURNS void LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    PERFORM FROM holdfast.lock_requests AS q
    WHERE q.name = $1 COLLATE "C" AND q.rank IS NULL AND q.token = $2 AND q.expires > clock_timestamp() FOR KEY SHARE;
    IF NOT FOUND THEN
        RAISE SQLSTATE 'HF001' USING MESSAGE = format('the lock %L is not held with the fencing token %s', $1, $2);
    END IF;
END $$;
