-- SPDX-License-Identifier: Apache-2.0
-- The items of the cache tier. The table is unlogged: a crash or a failover empties it, and so can never bring back an
-- entry without its removal.
CREATE UNLOGGED TABLE holdfast.cache_entries (
    key text COLLATE "C",
    name text NOT NULL,
    value bytea NOT NULL,
    revision uuid NOT NULL,
    expires timestamptz NOT NULL,
    PRIMARY KEY (key)
) WITH (vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.05);
CREATE INDEX ON holdfast.cache_entries (expires);

-- The messages of the bus and of the change feed.
CREATE UNLOGGED TABLE holdfast.cache_messages (
    xid xid8 NOT NULL DEFAULT pg_current_xact_id(),
    -- No identity: its sequence would be unlogged too, and can be unreadable on a standby that has taken over.
    sent_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    topic text NOT NULL,
    payload bytea NOT NULL
) WITH (vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.05);
CREATE INDEX ON holdfast.cache_messages (xid);

-- Only the functions of version 1 use this table. Its programs name it when they check and grant rights.
CREATE UNLOGGED TABLE holdfast.cache_state (
    id boolean CHECK (id),
    epoch uuid NOT NULL,
    sweeps bigint NOT NULL,
    seen pg_snapshot NOT NULL,
    swept_at timestamptz NOT NULL,
    PRIMARY KEY (id)
) WITH (vacuum_truncate = off);
