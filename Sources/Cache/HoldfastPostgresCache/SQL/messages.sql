-- SPDX-License-Identifier: Apache-2.0
-- The messages of the bus and of the change feed. A reader remembers a snapshot and asks for what was committed since,
-- so that writers need no common counter. Every role can send and read a NOTIFY, so that only says to look here.
-- An empty message of the feed says that changes of its transaction are lost.

-- Adds such a message for each open transaction that has written to a relation. Readers get it when that one ends.
CREATE OR REPLACE FUNCTION holdfast.cache_mark_writers_v2(target regclass) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    own xid8 := pg_current_xact_id();
BEGIN
    WITH locks AS MATERIALIZED (SELECT * FROM pg_locks WHERE granted AND pid IS DISTINCT FROM pg_backend_pid())
    INSERT INTO holdfast.cache_messages (xid, topic, payload)
    SELECT (own::text::bigint + age(own::xid) - max(age(t.transactionid)))::text::xid8, 'changes', ''
    FROM locks AS w JOIN locks AS t USING (virtualtransaction)
    WHERE w.relation = target AND w.mode = 'RowExclusiveLock' AND t.locktype = 'transactionid' AND t.mode = 'ExclusiveLock'
        AND w.database = (SELECT oid FROM pg_database WHERE datname = current_database())
    GROUP BY virtualtransaction;
END $$;

-- Begins the epoch of a topic if it has none, and deletes some old messages if that is due. Returns whether more are left.
CREATE OR REPLACE FUNCTION holdfast.cache_sweep_messages_v2(wanted text) RETURNS boolean LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    step CONSTANT integer := 5000;
    -- A restored dump has the transaction ids of another server. Those just ahead of ours are swept in due course.
    future xid8 := (pg_snapshot_xmax(pg_current_snapshot())::text::bigint + 1000000)::text::xid8;
    state holdfast.cache_topics;
    removed integer;
BEGIN
    SELECT * INTO state FROM holdfast.cache_topics WHERE topic = wanted;
    IF NOT FOUND OR pg_snapshot_xmax(state.seen) > (SELECT pg_snapshot_xmax(pg_current_snapshot()))
        OR EXISTS (SELECT FROM holdfast.cache_messages WHERE xid >= future AND topic = wanted)
    THEN
        DELETE FROM holdfast.cache_topics WHERE topic = wanted AND epoch = state.epoch;
        INSERT INTO holdfast.cache_topics (topic) VALUES (wanted) ON CONFLICT DO NOTHING;
        IF NOT FOUND THEN RETURN false; END IF;
        DELETE FROM holdfast.cache_messages WHERE xid >= future AND topic = wanted;
        IF wanted = 'changes' THEN
            UPDATE holdfast.cache_topics SET dropped = (SELECT last_value FROM holdfast.cache_change_dropped) WHERE topic = wanted;
            PERFORM holdfast.cache_mark_writers_v2('holdfast.cache_messages'::regclass);
        END IF;
        RETURN false;
    END IF;

    IF state.freed IS NULL AND abs(date_part('epoch', now() - state.swept_at)) < 30 THEN RETURN false; END IF;
    SELECT * INTO state FROM holdfast.cache_topics WHERE topic = wanted FOR UPDATE SKIP LOCKED;
    IF NOT FOUND THEN RETURN false; END IF;
    IF abs(date_part('epoch', now() - state.swept_at)) >= 30 THEN
        UPDATE holdfast.cache_topics SET freed = seen, seen = pg_current_snapshot(), swept_at = now(), sweeps = sweeps + 1
        WHERE topic = wanted RETURNING * INTO state;
    END IF;
    DELETE FROM holdfast.cache_messages WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM holdfast.cache_messages
        WHERE xid < pg_snapshot_xmax(state.freed) AND pg_visible_in_snapshot(xid, state.freed) AND topic = wanted
        LIMIT step FOR UPDATE SKIP LOCKED
    ));
    GET DIAGNOSTICS removed = ROW_COUNT;
    UPDATE holdfast.cache_topics SET freed = NULL WHERE topic = wanted AND removed < step;
    RETURN removed = step;
END $$;

-- Lets triggers add 8 MB to the table, and tells all readers of changes that were dropped.
CREATE OR REPLACE FUNCTION holdfast.cache_admit_changes_v2() RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    next_limit bigint := pg_table_size('holdfast.cache_messages') + (8 << 20);
    last_drop bigint;
BEGIN
    PERFORM setval('holdfast.cache_change_limit', next_limit) FROM holdfast.cache_change_limit
    WHERE abs(next_limit - last_value) > 1 << 20;
    SELECT last_value INTO last_drop FROM holdfast.cache_change_dropped;
    UPDATE holdfast.cache_topics SET dropped = last_drop WHERE topic = 'changes' AND dropped <> last_drop;
    IF NOT FOUND THEN RETURN; END IF;
    PERFORM holdfast.cache_mark_writers_v2('holdfast.cache_change_dropped'::regclass);
    -- For the transactions that end before this one.
    INSERT INTO holdfast.cache_messages (topic, payload) VALUES ('changes', '');
END $$;

-- The messages of the transactions that have ended between two snapshots. Those of an open import are not read again.
CREATE OR REPLACE FUNCTION holdfast.cache_between_v2(before pg_snapshot, present pg_snapshot)
RETURNS SETOF holdfast.cache_messages LANGUAGE sql STABLE AS $$
SELECT * FROM holdfast.cache_messages
WHERE xid >= pg_snapshot_xmax(before) AND xid < pg_snapshot_xmax(present) AND pg_visible_in_snapshot(xid, present)
UNION ALL
SELECT * FROM holdfast.cache_messages
WHERE xid = ANY (ARRAY(SELECT open FROM pg_snapshot_xip(before) AS open WHERE pg_visible_in_snapshot(open, present)))
$$;

-- Returns the next cursor, whether no message is missing since the given one, and the messages in hexadecimal digits.
-- A cursor is EPOCH SWEEPS SNAPSHOT. The function is STABLE, so all its statements have one snapshot.
CREATE OR REPLACE FUNCTION holdfast.cache_messages_v2(wanted text, after text) RETURNS text[] LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    most CONSTANT integer := CASE wanted WHEN 'changes' THEN 2000 ELSE 10000 END;
    most_summarized CONSTANT integer := 200000;
    before pg_snapshot := nullif(split_part(after, ' ', 3), '');
    present pg_snapshot := pg_current_snapshot();
    state record;
    messages text[];
    is_complete boolean;
BEGIN
    -- TRUNCATE and a restore give the table another file.
    SELECT concat(epoch, '/', pg_relation_filenode('holdfast.cache_messages')) AS epoch, sweeps INTO state
    FROM holdfast.cache_topics WHERE topic = wanted;
    is_complete := state.epoch = split_part(after, ' ', 1) AND pg_snapshot_xmax(before) <= pg_snapshot_xmax(present)
        AND state.sweeps - nullif(split_part(after, ' ', 2), '')::bigint IN (0, 1);
    IF is_complete THEN
        messages := ARRAY(SELECT encode(payload, 'hex') FROM (
            SELECT * FROM holdfast.cache_between_v2(before, present) WHERE topic = wanted LIMIT most + 1
        ) AS m ORDER BY xid, sent_at);
        is_complete := cardinality(messages) <= most;
        IF wanted = 'changes' AND NOT is_complete THEN
            -- Of a busy table, only the name.
            WITH changes AS MATERIALIZED (
                SELECT payload, substr(payload, 1, position(decode('00', 'hex') IN payload || decode('00', 'hex')) - 1) AS name
                FROM holdfast.cache_between_v2(before, present) WHERE topic = wanted LIMIT most_summarized + 1
            ), busy AS MATERIALIZED (
                SELECT name FROM changes GROUP BY name HAVING count(*) > most / 4
            )
            SELECT ARRAY(
                SELECT encode(name, 'hex') FROM busy UNION ALL SELECT encode(payload, 'hex') FROM changes WHERE name NOT IN (TABLE busy)
            ), (SELECT count(*) FROM changes) <= most_summarized INTO messages, is_complete;
        END IF;
        is_complete := is_complete AND NOT (wanted = 'changes' AND '' = ANY (messages));
    END IF;
    RETURN ARRAY[concat_ws(' ', state.epoch, state.sweeps, present), (is_complete IS TRUE)::text]
        || CASE WHEN is_complete THEN messages END;
END $$;

-- Sends a message of the bus. While nobody reads, senders sweep.
CREATE OR REPLACE FUNCTION holdfast.cache_send_v1(topic text, payload bytea) RETURNS text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET lock_timeout = '5s' AS $$
BEGIN
    -- The other topic comes from a trigger that began before the migration.
    IF topic = 'bus' THEN PERFORM holdfast.cache_sweep_messages_v2(topic); END IF;
    INSERT INTO holdfast.cache_messages (topic, payload) VALUES ($1, $2);
    PERFORM pg_notify('holdfast' || ' ' || $1, '');
    RETURN '';
END $$;

-- Returns the present snapshot if a reader has missed nothing since its cursor and no sweep is under way, or else NULL.
CREATE OR REPLACE FUNCTION holdfast.cache_quiet_snapshot_v3(wanted text, after text) RETURNS text LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    before pg_snapshot := split_part(after, ' ', 3);
    present pg_snapshot := pg_current_snapshot();
BEGIN
    PERFORM FROM holdfast.cache_topics WHERE topic = wanted AND freed IS NULL
        AND starts_with(after, concat(epoch, '/', pg_relation_filenode('holdfast.cache_messages'), ' ', sweeps, ' '))
        AND (wanted <> 'changes' OR dropped = coalesce(pg_sequence_last_value('holdfast.cache_change_dropped'), 1))
        AND NOT EXISTS (SELECT FROM holdfast.cache_between_v2(before, present) WHERE topic = wanted);
    RETURN CASE WHEN FOUND AND pg_snapshot_xmax(before) <= pg_snapshot_xmax(present) THEN present END;
END $$;

-- Returns the rows of cache_messages_v2. It does the upkeep of the topic when there are messages, and otherwise once a
-- second for each reader. For that, it adds the second of the last upkeep to the cursor.
CREATE OR REPLACE FUNCTION holdfast.cache_receive_v2(wanted text, after text) RETURNS SETOF text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET lock_timeout = '5s' AS $$
DECLARE
    this_second text := floor(date_part('epoch', now()))::bigint;
    quiet text := pg_current_snapshot();
    is_sweeping boolean;
    reply text[];
BEGIN
    IF split_part(after, ' ', 4) = this_second THEN
        -- If no transaction at all has ended, no table needs to be read.
        IF quiet <> split_part(after, ' ', 3) THEN quiet := holdfast.cache_quiet_snapshot_v3(wanted, after); END IF;
        IF quiet IS NOT NULL THEN
            RETURN NEXT concat_ws(' ', split_part(after, ' ', 1), split_part(after, ' ', 2), quiet, this_second);
            RETURN NEXT 'true';
            RETURN;
        END IF;
    END IF;

    is_sweeping := holdfast.cache_sweep_messages_v2(wanted);
    PERFORM set_config('synchronous_commit', 'off', true);
    IF wanted = 'changes' THEN PERFORM holdfast.cache_admit_changes_v2(); END IF;
    SELECT holdfast.cache_messages_v2(wanted, after) INTO reply;
    -- A topic without an epoch, or with a sweep that has more to delete, needs its upkeep at the next call too.
    IF NOT is_sweeping AND split_part(reply[1], ' ', 3) <> '' THEN reply[1] := reply[1] || ' ' || this_second; END IF;
    RETURN QUERY SELECT unnest(reply);
END $$;
