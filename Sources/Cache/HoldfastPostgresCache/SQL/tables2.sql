-- SPDX-License-Identifier: Apache-2.0
-- Version 2 alters no table and no trigger, so that it waits for no transaction of the application.

-- A row for the bus and one for the feed. A sweep frees the messages that the sweep before it saw, so a reader that has
-- missed two has lost some. The rows go with the messages in a crash or a failover, and the next ones have another epoch.
CREATE UNLOGGED TABLE holdfast.cache_topics (
    topic text,
    epoch uuid NOT NULL DEFAULT gen_random_uuid(),
    sweeps bigint NOT NULL DEFAULT 0,
    seen pg_snapshot NOT NULL DEFAULT pg_current_snapshot(),
    swept_at timestamptz NOT NULL DEFAULT now(),
    freed pg_snapshot, -- the messages that are being deleted
    dropped bigint NOT NULL DEFAULT 1, -- the last value of cache_change_dropped that readers were told of
    listened_at timestamptz NOT NULL DEFAULT '-infinity', -- when a program of version 1 has read
    PRIMARY KEY (topic)
) WITH (vacuum_truncate = off);

-- Two numbers that triggers and readers share. Unlike rows, sequences make nobody wait, and ignore snapshots.
-- The size of cache_messages in bytes above which triggers drop changes, and when one last did, in microseconds.
CREATE SEQUENCE holdfast.cache_change_limit START 8388608;
CREATE SEQUENCE holdfast.cache_change_dropped START 1;

-- Programs of version 1 may be running if it was installed.
INSERT INTO holdfast.cache_topics (topic, listened_at) SELECT 'bus', clock_timestamp()
WHERE to_regprocedure('holdfast.cache_swap_v1(text)') IS NOT NULL;
-- Triggers of version 1 can have deleted changes. If there are any, the feed begins without a row, as after a crash.
INSERT INTO holdfast.cache_topics (topic) SELECT 'changes'
WHERE NOT EXISTS (SELECT FROM pg_trigger WHERE tgfoid = to_regprocedure('holdfast.cache_changed_v1()'));
-- Those that still run delete nothing while this time is recent.
INSERT INTO holdfast.cache_state VALUES (true, gen_random_uuid(), 0, pg_current_snapshot(), 'infinity')
ON CONFLICT (id) DO UPDATE SET swept_at = excluded.swept_at;

-- For each namespace, how far the search for invalidated entries is.
CREATE UNLOGGED TABLE holdfast.cache_sweeps (
    namespace text COLLATE "C",
    generation bytea NOT NULL, -- that of the namespace when the search began
    last_key text COLLATE "C", -- NULL when the search has ended
    due timestamptz NOT NULL,
    PRIMARY KEY (namespace)
) WITH (vacuum_truncate = off);

-- One row with the size of the entries, and how far their eviction is.
CREATE UNLOGGED TABLE holdfast.cache_size (
    id boolean DEFAULT true CHECK (id),
    bytes bigint NOT NULL DEFAULT 0, -- as measured, plus what was written since
    measured_at timestamptz NOT NULL DEFAULT '-infinity',
    most_bytes bigint,
    limited_at timestamptz, -- when a program has last named that limit
    excess bigint NOT NULL DEFAULT 0, -- the bytes that are left to evict
    newest_evicted xid,
    last_key text COLLATE "C",
    PRIMARY KEY (id)
) WITH (vacuum_truncate = off);
