-- SPDX-License-Identifier: Apache-2.0
-- The messages of the bus and of the change feed. A reader remembers a snapshot and asks for what was committed since,
-- so that writers need no common counter. Every role can send and read a NOTIFY, so that only says to look here.
CREATE UNLOGGED TABLE holdfast.cache_messages (
    xid xid8 NOT NULL DEFAULT pg_current_xact_id(),
    -- No identity: its sequence would be unlogged too, and can be unreadable on a standby that has taken over.
    sent_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    topic text NOT NULL,
    payload bytea NOT NULL
) WITH (vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.05);
CREATE INDEX ON holdfast.cache_messages (xid);

-- One row. A sweep removes the messages that the sweep before it saw, so a reader that has missed two has lost some.
-- The row goes with the messages in a crash or a failover, and the next one has another epoch.
CREATE UNLOGGED TABLE holdfast.cache_state (
    id boolean PRIMARY KEY CHECK (id),
    epoch uuid NOT NULL,
    sweeps bigint NOT NULL,
    seen pg_snapshot NOT NULL,
    swept_at timestamptz NOT NULL
) WITH (vacuum_truncate = off);

CREATE FUNCTION holdfast.cache_send_v1(topic text, payload bytea) RETURNS text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    -- While nobody reads, nobody sweeps. At a higher isolation level this could fail the caller's transaction.
    IF current_setting('transaction_isolation') = 'read committed' THEN
        DELETE FROM holdfast.cache_messages WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM holdfast.cache_messages
            WHERE NOT EXISTS (SELECT FROM holdfast.cache_state WHERE id AND swept_at > now() - interval '10 minutes')
            ORDER BY xid LIMIT 4 FOR UPDATE SKIP LOCKED
        ));
    END IF;
    INSERT INTO holdfast.cache_messages (topic, payload) VALUES ($1, $2);
    PERFORM pg_notify('holdfast' || ' ' || $1, '');
    RETURN '';
END $$;

-- Returns the next cursor, whether no message is missing since the given one, and the messages in hexadecimal digits.
CREATE FUNCTION holdfast.cache_receive_v1(wanted text, after text) RETURNS SETOF text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off SET lock_timeout = '5s' AS $$
DECLARE
    state holdfast.cache_state;
    before pg_snapshot := nullif(split_part(after, ' ', 3), '');
    present pg_snapshot;
    messages text[];
    is_complete boolean;
BEGIN
    INSERT INTO holdfast.cache_state SELECT true, gen_random_uuid(), 0, pg_current_snapshot(), now()
    WHERE NOT EXISTS (SELECT FROM holdfast.cache_state WHERE id) ON CONFLICT DO NOTHING;
    -- A dump that was restored has the transaction ids of another server, which can lie in the future.
    DELETE FROM holdfast.cache_messages WHERE xid >= pg_snapshot_xmax(pg_current_snapshot());
    UPDATE holdfast.cache_state SET epoch = gen_random_uuid(), seen = pg_current_snapshot()
    WHERE id AND (FOUND OR pg_snapshot_xmax(seen) > pg_snapshot_xmax(pg_current_snapshot()));
    SELECT * INTO state FROM holdfast.cache_state
    WHERE id AND swept_at NOT BETWEEN now() - interval '30 seconds' AND now() + interval '30 seconds' FOR UPDATE SKIP LOCKED;
    IF FOUND THEN
        DELETE FROM holdfast.cache_messages WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM holdfast.cache_messages
            WHERE xid < pg_snapshot_xmax(state.seen) AND pg_visible_in_snapshot(xid, state.seen) FOR UPDATE SKIP LOCKED
        ));
        -- After a long time without readers, senders may have removed messages.
        UPDATE holdfast.cache_state SET seen = pg_current_snapshot(), swept_at = now(),
            sweeps = sweeps + CASE WHEN swept_at < now() - interval '5 minutes' THEN 2 ELSE 1 END
        WHERE id;
    END IF;

    SELECT pg_current_snapshot(), s.epoch, s.sweeps, ARRAY(
        SELECT encode(payload, 'hex') FROM (
            SELECT * FROM holdfast.cache_messages WHERE xid >= pg_snapshot_xmax(before)
            UNION ALL
            SELECT * FROM holdfast.cache_messages WHERE xid = ANY (ARRAY(SELECT pg_snapshot_xip(before)))
        ) AS m WHERE topic = wanted ORDER BY xid, sent_at LIMIT 10001
    ) INTO present, state.epoch, state.sweeps, messages FROM holdfast.cache_state AS s WHERE id;
    is_complete := state.epoch::text = split_part(after, ' ', 1) AND cardinality(messages) <= 10000
        AND state.sweeps <= nullif(split_part(after, ' ', 2), '')::bigint + 1;
    RETURN NEXT concat_ws(' ', state.epoch, state.sweeps, present);
    RETURN NEXT is_complete IS TRUE;
    IF is_complete THEN RETURN QUERY SELECT unnest(messages); END IF;
END $$;
