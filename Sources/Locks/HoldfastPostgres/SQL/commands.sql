-- SPDX-License-Identifier: Apache-2.0
-- The general rules of the commands that change locks.
-- `most` limits the holders that a reply lists.

-- The reply to a request that waits: its position, and the time until the holders can change.
CREATE OR REPLACE FUNCTION holdfast.lock_waiting_v1(r holdfast.lock_resources, q holdfast.lock_requests, most integer)
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    first_end timestamptz := (
        SELECT min(expires) FROM holdfast.lock_requests WHERE name = r.name AND rank IS NULL AND id <> q.id
    );
    ahead bigint := (SELECT count(*) FROM holdfast.lock_requests WHERE name = r.name AND rank < q.rank);
    -- The end of a fence signals nothing. The first waiter polls for it, less often as the fence gets older.
    pause interval := CASE WHEN r.fenced_at IS NULL THEN '0' WHEN ahead > 0 THEN interval '1 second' * ahead
        ELSE least(interval '50 ms' + (r.now - r.fenced_at) / 8, '500 ms') END;
BEGIN
    RETURN concat_ws(E'\t', 'waiting', ahead,
        holdfast.lock_microseconds_v1(greatest(first_end, r.delay_end, r.now + pause) - r.now)
    ) || holdfast.lock_holders_v1(r, q.id, most);
END $$;

CREATE OR REPLACE FUNCTION holdfast.lock_acquire_v2(
    INOUT r holdfast.lock_resources, c holdfast.lock_command, most integer, OUT reply text
) LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
    was_queued boolean := false;
    is_granted boolean;
    arrived timestamptz := r.now;
BEGIN
    IF strpos(c.holding, ' @') > 0 THEN
        arrived := r.now - holdfast.lock_interval_v1(coalesce(substring(c.holding FROM ' @([0-9]{1,15})$'), '0'));
        c.holding := split_part(c.holding, ' @', 1);
    END IF;
    IF r.holders + r.waiters > 0 THEN
        SELECT * INTO q FROM holdfast.lock_requests WHERE name = r.name AND id = c.id;
        was_queued := FOUND;
    END IF;
    -- A grant that is over is still here only because of a fence.
    IF q.expires <= r.now OR NOT was_queued AND EXISTS (SELECT FROM holdfast.lock_ended WHERE id = c.id) THEN
        reply := 'finished';
        RETURN;
    END IF;
    IF NOT was_queued THEN
        q := ROW(r.name, c.id, c.mode, NULL, arrived - c.priority * interval '1 second', NULL, NULL, arrived, false, false,
            c.claim_timeout, c.lock_delay, c.priority, c.barging, c.holding, r.client, c.owner_id, c.owner);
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
        IF NOT c.queues THEN
            reply := 'busy' || holdfast.lock_holders_v1(r, NULL::uuid, most);
            RETURN;
        ELSIF r.waiters >= 10000 THEN
            reply := 'full';
            RETURN;
        END IF;
        r.waiters := r.waiters + 1;
    ELSIF r.fenced_at IS NOT NULL THEN
        -- Waiters poll behind a fence, whose transaction keeps every dead row. So one write serves many polls.
        IF q.client = r.client AND q.expires - r.now BETWEEN c.wait_limit AND 2 * c.wait_limit THEN
            reply := holdfast.lock_waiting_v1(r, q, most);
            RETURN;
        END IF;
        c.wait_limit := 1.5 * c.wait_limit;
    END IF;
    q.expires := r.now + CASE WHEN is_granted THEN c.lease ELSE c.wait_limit END;
    r.due := least(r.due, q.expires);

    IF was_queued THEN
        UPDATE holdfast.lock_requests SET token = q.token, rank = q.rank, held_since = q.held_since,
            waiting_since = q.waiting_since, claimed = q.claimed, expires = q.expires, client = r.client,
            holding = CASE WHEN is_granted THEN holding ELSE c.holding END
        WHERE name = r.name AND id = q.id;
        -- It has left the queue just now.
        IF q.held_since = r.now THEN r := holdfast.lock_promote_v1(r); END IF;
    ELSE
        INSERT INTO holdfast.lock_requests VALUES (q.*);
    END IF;
    IF NOT is_granted THEN reply := holdfast.lock_waiting_v1(r, q, most); END IF;
END $$;

-- release, and withdraw, which also ends a request that is queued or has not arrived.
CREATE OR REPLACE FUNCTION holdfast.lock_end_v2(
    INOUT r holdfast.lock_resources, c holdfast.lock_command, OUT reply text
) LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
BEGIN
    SELECT * INTO q FROM holdfast.lock_requests
    WHERE name = r.name AND id = c.id AND expires > r.now AND (token IS NOT NULL OR c.verb = 'withdraw');
    IF FOUND THEN
        IF holdfast.lock_remove_v2(r, q.id) THEN
            IF q.token IS NULL THEN r.waiters := r.waiters - 1; ELSE r := holdfast.lock_count_v1(r, q.mode, -1); END IF;
            IF r.upgrading = q.id THEN r.upgrading := NULL; END IF;
            IF r.holders + r.waiters > 0 THEN r := holdfast.lock_promote_v1(r); END IF;
        ELSE
            -- A fence keeps the row.
            UPDATE holdfast.lock_requests SET expires = r.now, lock_delay = '0' WHERE name = r.name AND id = q.id;
            r := holdfast.lock_settle_v1(r);
        END IF;
    END IF;
    reply := CASE WHEN q.id IS NULL THEN 'unknown' WHEN q.token IS NULL THEN 'withdrawn' ELSE 'released' END;
    IF q.id IS NOT NULL OR c.verb = 'withdraw' THEN
        PERFORM holdfast.lock_remember_v2(ARRAY[c.id], r.now);
    END IF;
END $$;

CREATE OR REPLACE FUNCTION holdfast.lock_convert_v2(
    INOUT r holdfast.lock_resources, c holdfast.lock_command, most integer, OUT reply text
) LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
BEGIN
    SELECT * INTO q FROM holdfast.lock_requests
    WHERE name = r.name AND id = c.id AND token = coalesce(c.wanted, token) AND expires > r.now;
    IF NOT FOUND THEN
        reply := 'lost';
        RETURN;
    END IF;
    IF q.mode <> c.mode THEN
        -- A holder that vanished can still be active, so an upgrade waits for the lock delay like a new request.
        IF c.mode = 'exclusive' AND r.delay_end IS NOT NULL
            OR NOT holdfast.lock_admits_v1(holdfast.lock_count_v1(r, q.mode, -1), c.mode) THEN
            IF c.queues AND c.mode = 'exclusive' AND q.mode = 'update' THEN
                UPDATE holdfast.lock_requests SET waiting_since = coalesce(waiting_since, r.now), holding = c.holding
                WHERE name = r.name AND id = q.id AND (waiting_since IS NULL OR holding <> c.holding);
                r.upgrading := q.id;
                reply := holdfast.lock_waiting_v1(r, q, most);
            ELSE
                reply := 'busy' || holdfast.lock_holders_v1(r, q.id, most);
            END IF;
            RETURN;
        ELSIF c.mode = 'exclusive' THEN
            r.token := holdfast.lock_next_token_v1(r);
            q.token := r.token;
        ELSIF NOT holdfast.lock_may_end_v2(r, q.id) THEN
            -- A downgrade lets others in, which a fence forbids.
            reply := concat_ws(E'\t', 'fenced', holdfast.lock_fences_v2(r, q.id));
            RETURN;
        END IF;
        r := holdfast.lock_count_v1(holdfast.lock_count_v1(r, q.mode, -1), c.mode, 1);
    END IF;
    UPDATE holdfast.lock_requests SET mode = c.mode, token = q.token, waiting_since = NULL
    WHERE name = r.name AND id = q.id;
    IF r.upgrading = q.id THEN r.upgrading := NULL; END IF;
    r := holdfast.lock_promote_v1(r);
    reply := E'converted\t' || q.token;
END $$;

-- revoke, and force, which ends the grants.
CREATE OR REPLACE FUNCTION holdfast.lock_revoke_v2(
    INOUT r holdfast.lock_resources, c holdfast.lock_command, OUT reply text
) LANGUAGE plpgsql AS $$
DECLARE
    q holdfast.lock_requests;
BEGIN
    -- The reply shows the grants that a fence will keep as over.
    FOR q IN SELECT * FROM holdfast.lock_requests WHERE c.verb = 'force' AND name = r.name AND rank IS NULL AND expires > r.now LOOP
        CONTINUE WHEN holdfast.lock_may_end_v2(r, q.id);
        UPDATE holdfast.lock_requests SET expires = r.now WHERE name = r.name AND id = q.id;
    END LOOP;
    reply := 'holders' || holdfast.lock_holders_v1(r, NULL::uuid, NULL::integer);
    FOR q IN
        UPDATE holdfast.lock_requests SET revoked = true, expires = CASE c.verb WHEN 'force' THEN r.now ELSE expires END
        WHERE name = r.name AND rank IS NULL AND expires >= r.now RETURNING *
    LOOP
        PERFORM holdfast.lock_signal_v1(r, q, c.verb);
        IF c.verb = 'force' THEN PERFORM holdfast.lock_remember_v2(ARRAY[q.id], r.now); END IF;
    END LOOP;
    IF c.verb = 'force' THEN
        reply := concat(reply, holdfast.lock_recorded_v3(r.name, r.now));
        DELETE FROM holdfast.once_records WHERE name = r.name;
        r := holdfast.lock_settle_v1(r);
    END IF;
END $$;

-- Locks the row of a name, reads the clock after that, and applies any command. `lowest` is a token that new ones must exceed.
CREATE OR REPLACE FUNCTION holdfast.lock_apply_v2(command text, sender text, lowest bigint, most integer, OUT reply text)
LANGUAGE plpgsql AS $$
DECLARE
    c holdfast.lock_command := holdfast.lock_parse_v2(command);
    r holdfast.lock_resources;
    before holdfast.lock_resources;
    outcome record;
    used bigint;
BEGIN
    IF c.verb = 'record' THEN
        PERFORM holdfast.lock_record_v3(command);
        reply := 'recorded';
        RETURN;
    END IF;
    SELECT * INTO r FROM holdfast.lock_resources WHERE name = c.name FOR NO KEY UPDATE;
    IF NOT FOUND THEN
        INSERT INTO holdfast.lock_resources AS known (name, sweep_at) VALUES (c.name, now() + interval '10 seconds')
        ON CONFLICT (name) DO UPDATE SET token = known.token RETURNING * INTO r;
        lowest := greatest(lowest, (SELECT token FROM holdfast.lock_state WHERE id));
    END IF;
    IF r.plain IS NOT NULL OR r.ended IS NOT NULL THEN r := holdfast.lock_expand_v2(r); END IF;
    r.now := clock_timestamp();
    r.client := sender;
    r.token := greatest(r.token, lowest);
    IF r.due <= r.now THEN
        before := r;
        r := holdfast.lock_settle_v1(r);
    END IF;
    CASE c.verb
    WHEN 'renew' THEN
        UPDATE holdfast.lock_requests
        SET expires = r.now + c.lease, claimed = true, client = sender
        WHERE name = r.name AND id = c.id AND token >= coalesce(c.wanted, 0) AND expires > r.now
            AND (mode IN (coalesce(c.mode, mode), 'exclusive') OR mode = 'update' AND c.mode = 'shared')
        RETURNING CASE WHEN revoked THEN 'revoked' ELSE 'renewed' END INTO reply;
        IF FOUND THEN r.due := least(r.due, r.now + c.lease); ELSE reply := 'lost'; END IF;
    WHEN 'permits' THEN
        used := least(greatest(0, r.arrival - (date_part('epoch', r.now) * 1e6)::bigint * 1000), c.capacity);
        reply := CASE WHEN used + c.wanted <= c.capacity THEN 'allowed' ELSE 'refused' END;
        IF reply = 'allowed' THEN used := used + c.wanted; END IF;
        r.arrival := (date_part('epoch', r.now) * 1e6)::bigint * 1000 + nullif(used, 0);
        reply := reply || E'\t' || used;
    ELSE
        CASE c.verb
        WHEN 'acquire' THEN outcome := holdfast.lock_acquire_v2(r, c, most);
        WHEN 'release', 'withdraw' THEN outcome := holdfast.lock_end_v2(r, c);
        WHEN 'convert' THEN outcome := holdfast.lock_convert_v2(r, c, most);
        WHEN 'revoke', 'force' THEN outcome := holdfast.lock_revoke_v2(r, c);
        END CASE;
        r := outcome.r;
        reply := outcome.reply;
    END CASE;
    -- A poll behind a fence leaves no dead row.
    IF before.fenced_at IS NOT NULL AND c.verb IN ('acquire', 'convert') AND r = before THEN RETURN; END IF;
    PERFORM holdfast.lock_save_v1(r);
END $$;
