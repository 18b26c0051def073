-- SPDX-License-Identifier: Apache-2.0
-- The commands that change locks. `f` has the fields of a command, which begin with its verb and the name.
-- `most` limits the holders that a reply lists.

-- The reply to a request that waits: its position, and the time until the holders can change.
CREATE FUNCTION holdfast.lock_waiting_v1(r holdfast.lock_resources, q holdfast.lock_requests, most integer) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    first_end timestamptz := (
        SELECT min(expires) FROM holdfast.lock_requests WHERE name = r.name AND rank IS NULL AND id <> q.id
    );
BEGIN
    RETURN concat_ws(E'\t', 'waiting',
        (SELECT count(*) FROM holdfast.lock_requests WHERE name = r.name AND rank < q.rank),
        holdfast.lock_microseconds_v1(greatest(first_end, r.delay_end, r.fenced_at + interval '50 ms', r.now) - r.now)
    ) || holdfast.lock_holders_v1(r, q.id, most);
END $$;

-- acquire NAME ID MODE LEASE QUEUES WAIT-LIMIT CLAIM-TIMEOUT LOCK-DELAY PRIORITY BARGING HOLDING OWNER…
CREATE FUNCTION holdfast.lock_acquire_v1(INOUT r holdfast.lock_resources, f text[], most integer, OUT reply text)
LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
    was_queued boolean := false;
    is_granted boolean;
BEGIN
    IF r.holders + r.waiters > 0 THEN
        SELECT * INTO q FROM holdfast.lock_requests WHERE name = r.name AND id = f[3]::uuid;
        was_queued := FOUND;
    END IF;
    -- A grant that is over is still here only because of a fence.
    IF q.expires <= r.now OR NOT was_queued AND EXISTS (SELECT FROM holdfast.lock_ended WHERE id = f[3]::uuid) THEN
        reply := 'finished';
        RETURN;
    END IF;
    IF NOT was_queued THEN
        q := ROW(r.name, f[3], f[4], NULL, r.now - f[10]::integer * interval '1 second', NULL, NULL, r.now, false, false,
            holdfast.lock_interval_v1(f[8]), holdfast.lock_interval_v1(f[9]), f[10], f[11], f[12], r.client, f[13],
            array_to_string(f[14:], E'\t'));
    END IF;
    is_granted := q.token IS NOT NULL OR holdfast.lock_fits_v1(r, q.mode);
    IF is_granted AND q.token IS NULL AND r.waiters > 0 AND NOT q.barging THEN
        is_granted := NOT EXISTS (
            SELECT FROM holdfast.lock_requests WHERE name = r.name AND rank < q.rank AND NOT barging
        );
    END IF;

    IF is_granted THEN
        IF q.token IS NULL THEN
            r := holdfast.lock_count_v1(r, q.mode, 1);
            r.waiters := r.waiters - was_queued::integer;
            r.token := holdfast.lock_next_token_v1(r);
            q.token := r.token;
            q.rank := NULL;
            q.held_since := r.now;
            q.waiting_since := NULL;
        END IF;
        q.claimed := true;
        reply := E'granted\t' || q.token;
    ELSIF NOT was_queued THEN
        IF NOT f[6]::boolean THEN
            reply := 'busy' || holdfast.lock_holders_v1(r, NULL, most);
            RETURN;
        ELSIF r.waiters >= 10000 THEN
            reply := 'full';
            RETURN;
        END IF;
        r.waiters := r.waiters + 1;
    END IF;
    q.expires := r.now + holdfast.lock_interval_v1(CASE WHEN is_granted THEN f[5] ELSE f[7] END);
    r.due := least(r.due, q.expires);

    IF was_queued THEN
        UPDATE holdfast.lock_requests SET token = q.token, rank = q.rank, held_since = q.held_since,
            waiting_since = q.waiting_since, claimed = q.claimed, expires = q.expires, client = r.client
        WHERE name = r.name AND id = q.id;
        -- It has left the queue just now.
        IF q.held_since = r.now THEN r := holdfast.lock_promote_v1(r); END IF;
    ELSE
        INSERT INTO holdfast.lock_requests VALUES (q.*);
    END IF;
    IF NOT is_granted THEN reply := holdfast.lock_waiting_v1(r, q, most); END IF;
END $$;

-- release NAME ID, and withdraw NAME ID, which also ends a request that is queued or has not arrived.
CREATE FUNCTION holdfast.lock_end_v1(INOUT r holdfast.lock_resources, f text[], OUT reply text) LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
BEGIN
    DELETE FROM holdfast.lock_requests WHERE ctid = (
        SELECT ctid FROM holdfast.lock_requests
        WHERE name = r.name AND id = f[3]::uuid AND expires > r.now AND (token IS NOT NULL OR f[1] = 'withdraw')
        FOR UPDATE SKIP LOCKED
    ) RETURNING * INTO q;
    IF FOUND THEN
        IF q.token IS NULL THEN r.waiters := r.waiters - 1; ELSE r := holdfast.lock_count_v1(r, q.mode, -1); END IF;
        IF r.upgrading = q.id THEN r.upgrading := NULL; END IF;
        IF r.holders + r.waiters > 0 THEN r := holdfast.lock_promote_v1(r); END IF;
    ELSE
        -- A fence may keep the row.
        UPDATE holdfast.lock_requests SET expires = r.now, lock_delay = '0'
        WHERE name = r.name AND id = f[3]::uuid AND expires > r.now AND token IS NOT NULL RETURNING * INTO q;
        IF FOUND THEN r := holdfast.lock_settle_v1(r); END IF;
    END IF;
    reply := CASE WHEN q.id IS NULL THEN 'unknown' WHEN q.token IS NULL THEN 'withdrawn' ELSE 'released' END;
    IF q.id IS NOT NULL OR f[1] = 'withdraw' THEN
        INSERT INTO holdfast.lock_ended VALUES (f[3]::uuid, r.now + interval '1 minute') ON CONFLICT DO NOTHING;
    END IF;
END $$;

-- convert NAME ID MODE QUEUES HOLDING
CREATE FUNCTION holdfast.lock_convert_v1(INOUT r holdfast.lock_resources, f text[], most integer, OUT reply text)
LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
BEGIN
    SELECT * INTO q FROM holdfast.lock_requests
    WHERE name = r.name AND id = f[3]::uuid AND token IS NOT NULL AND expires > r.now;
    IF NOT FOUND THEN
        reply := 'lost';
        RETURN;
    END IF;
    IF q.mode <> f[4] THEN
        -- A holder that vanished can still be active, so an upgrade waits for the lock delay like a new request.
        IF f[4] = 'exclusive' AND r.delay_end IS NOT NULL
            OR NOT holdfast.lock_admits_v1(holdfast.lock_count_v1(r, q.mode, -1), f[4]) THEN
            IF f[5]::boolean AND f[4] = 'exclusive' AND q.mode = 'update' THEN
                UPDATE holdfast.lock_requests SET waiting_since = coalesce(waiting_since, r.now), holding = f[6]
                WHERE name = r.name AND id = q.id;
                r.upgrading := q.id;
                reply := holdfast.lock_waiting_v1(r, q, most);
            ELSE
                reply := 'busy' || holdfast.lock_holders_v1(r, q.id, most);
            END IF;
            RETURN;
        ELSIF f[4] = 'exclusive' THEN
            r.token := holdfast.lock_next_token_v1(r);
            q.token := r.token;
        ELSE
            -- A downgrade lets others in, which a fence forbids.
            PERFORM FROM holdfast.lock_requests WHERE name = r.name AND id = q.id FOR UPDATE SKIP LOCKED;
            IF NOT FOUND THEN
                reply := 'fenced';
                RETURN;
            END IF;
        END IF;
        r := holdfast.lock_count_v1(holdfast.lock_count_v1(r, q.mode, -1), f[4], 1);
    END IF;
    UPDATE holdfast.lock_requests SET mode = f[4], token = q.token, waiting_since = NULL
    WHERE name = r.name AND id = q.id;
    IF r.upgrading = q.id THEN r.upgrading := NULL; END IF;
    r := holdfast.lock_promote_v1(r);
    reply := E'converted\t' || q.token;
END $$;

-- revoke NAME, and force NAME, which ends the grants.
CREATE FUNCTION holdfast.lock_revoke_v1(INOUT r holdfast.lock_resources, f text[], OUT reply text) LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
BEGIN
    -- The reply shows the grants that a fence will keep as over.
    UPDATE holdfast.lock_requests SET expires = r.now
    WHERE f[1] = 'force' AND name = r.name AND rank IS NULL AND expires > r.now AND id NOT IN (
        SELECT id FROM holdfast.lock_requests WHERE name = r.name AND rank IS NULL FOR UPDATE SKIP LOCKED
    );
    reply := 'holders' || holdfast.lock_holders_v1(r, NULL, NULL);
    FOR q IN
        UPDATE holdfast.lock_requests SET revoked = true, expires = CASE f[1] WHEN 'force' THEN r.now ELSE expires END
        WHERE name = r.name AND rank IS NULL AND expires >= r.now RETURNING *
    LOOP
        PERFORM holdfast.lock_signal_v1(r, q, f[1]);
        INSERT INTO holdfast.lock_ended SELECT q.id, r.now + interval '1 minute' WHERE f[1] = 'force'
        ON CONFLICT DO NOTHING;
    END LOOP;
    IF f[1] = 'force' THEN r := holdfast.lock_settle_v1(r); END IF;
END $$;

-- Applies any command to its locked row. `lowest` is a token that new ones must exceed.
CREATE FUNCTION holdfast.lock_apply_v1(f text[], sender text, lowest bigint, most integer, OUT reply text)
LANGUAGE plpgsql AS $$
DECLARE
    r holdfast.lock_resources;
    outcome record;
    used bigint;
BEGIN
    SELECT * INTO r FROM holdfast.lock_resources WHERE name = f[2];
    r.now := clock_timestamp();
    r.client := sender;
    r.token := greatest(r.token, lowest);
    IF r.due <= r.now THEN r := holdfast.lock_settle_v1(r); END IF;
    CASE f[1]
    WHEN 'renew' THEN -- renew NAME ID LEASE
        UPDATE holdfast.lock_requests
        SET expires = r.now + holdfast.lock_interval_v1(f[4]), claimed = true, client = sender
        WHERE name = r.name AND id = f[3]::uuid AND token IS NOT NULL AND expires > r.now
        RETURNING CASE WHEN revoked THEN 'revoked' ELSE 'renewed' END INTO reply;
        IF FOUND THEN r.due := least(r.due, r.now + holdfast.lock_interval_v1(f[4])); ELSE reply := 'lost'; END IF;
    WHEN 'permits' THEN -- permits NAME WANTED ALL, as the nanoseconds in which they become free
        used := least(greatest(0, r.arrival - (date_part('epoch', r.now) * 1e6)::bigint * 1000), f[4]::bigint);
        reply := CASE WHEN used + f[3]::bigint <= f[4]::bigint THEN 'allowed' ELSE 'refused' END;
        IF reply = 'allowed' THEN used := used + f[3]::bigint; END IF;
        r.arrival := (date_part('epoch', r.now) * 1e6)::bigint * 1000 + nullif(used, 0);
        reply := reply || E'\t' || used;
    ELSE
        CASE f[1]
        WHEN 'acquire' THEN outcome := holdfast.lock_acquire_v1(r, f, most);
        WHEN 'release', 'withdraw' THEN outcome := holdfast.lock_end_v1(r, f);
        WHEN 'convert' THEN outcome := holdfast.lock_convert_v1(r, f, most);
        WHEN 'revoke', 'force' THEN outcome := holdfast.lock_revoke_v1(r, f);
        END CASE;
        r := outcome.r;
        reply := outcome.reply;
    END CASE;
    PERFORM holdfast.lock_save_v1(r);
END $$;
