-- SPDX-License-Identifier: Apache-2.0
-- The tables of locks, to which version2.sql adds. All times are those of the server's clock.

-- One row for each name in use. A command locks this row first, and sums up the requests of the name in it.
CREATE TABLE holdfast.lock_resources (
    name text COLLATE "C",
    token bigint NOT NULL DEFAULT 0, -- the last fencing token
    holders integer NOT NULL DEFAULT 0,
    readers integer NOT NULL DEFAULT 0,
    updaters integer NOT NULL DEFAULT 0,
    permits integer NOT NULL DEFAULT 0,
    waiters integer NOT NULL DEFAULT 0,
    upgrading uuid, -- the holder that waits for an upgrade
    delay_end timestamptz, -- the end of the lock delay
    due timestamptz, -- no request and no lock delay ends before this time
    fenced_at timestamptz, -- since when an open transaction is known to keep a grant that is over
    arrival bigint, -- when all permits of the rate limit are free, in nanoseconds since 1970
    now timestamptz, -- the time of the last command
    client text, -- who sent it
    sweep_at timestamptz NOT NULL,
    PRIMARY KEY (name)
) WITH (fillfactor = 70, vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX ON holdfast.lock_resources (sweep_at);

-- Grants, which have a token, and queued requests, which have a rank. The expiry has no index, so that a renewal
-- changes none.
CREATE TABLE holdfast.lock_requests (
    name text COLLATE "C" REFERENCES holdfast.lock_resources,
    id uuid,
    mode text NOT NULL,
    token bigint,
    rank timestamptz,
    expires timestamptz NOT NULL,
    held_since timestamptz,
    waiting_since timestamptz, -- also of a holder that waits for an upgrade
    claimed boolean NOT NULL,
    revoked boolean NOT NULL,
    claim_timeout interval NOT NULL,
    lock_delay interval NOT NULL,
    priority integer NOT NULL,
    barging boolean NOT NULL,
    holding text NOT NULL,
    client text NOT NULL,
    owner_id text COLLATE "C" NOT NULL,
    owner text NOT NULL,
    PRIMARY KEY (name, id)
) WITH (fillfactor = 70, vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX ON holdfast.lock_requests (name, rank) WHERE rank IS NOT NULL;
CREATE INDEX ON holdfast.lock_requests (owner_id) WHERE waiting_since IS NOT NULL;

-- Requests that have ended, so that a late copy of one is not granted.
CREATE TABLE holdfast.lock_ended (
    id uuid,
    sweep_at timestamptz NOT NULL,
    PRIMARY KEY (id)
) WITH (vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX ON holdfast.lock_ended (sweep_at);

-- What clients have yet to learn. Every role can send and read a NOTIFY, so that only says to look here.
CREATE TABLE holdfast.lock_signals (
    client text COLLATE "C",
    number bigint GENERATED ALWAYS AS IDENTITY,
    signal text NOT NULL,
    sweep_at timestamptz NOT NULL,
    PRIMARY KEY (client, number)
) WITH (vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX ON holdfast.lock_signals (sweep_at);

-- One row: the highest token of the names that were swept, and the time of the next sweep.
CREATE TABLE holdfast.lock_state (
    id boolean CHECK (id),
    token bigint NOT NULL,
    sweep_at timestamptz NOT NULL,
    PRIMARY KEY (id)
) WITH (vacuum_truncate = off);
