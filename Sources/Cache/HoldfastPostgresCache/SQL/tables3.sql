-- SPDX-License-Identifier: Apache-2.0
-- The row of an entry also holds the claim of the process that loads it; see claims.sql. No row is rewritten.
@LOCK holdfast.cache_entries@
ALTER TABLE holdfast.cache_entries
    ADD IF NOT EXISTS claimant text, -- JSON with an id and an owner
    ADD IF NOT EXISTS claimed_until timestamptz,
    ADD IF NOT EXISTS claim_token bigint,
    ADD IF NOT EXISTS is_awaited boolean,
    ADD IF NOT EXISTS outcome text, -- of the last claim that has dismissed its waiters
    ADD IF NOT EXISTS outcome_at timestamptz,
    ADD IF NOT EXISTS tags bigint[]; -- the hashes of the entry's tags, if its writer has named them

-- The invalidated tags; see tags.sql. The row with the tag 0 describes the others of its namespace, and has the lowest
-- generation of all tags. It is in this table, so that none are lost without it.
CREATE UNLOGGED TABLE holdfast.cache_tags (
    tag bigint, -- a hash
    generation bigint NOT NULL,
    archived_at timestamptz NOT NULL DEFAULT now(),
    namespace text COLLATE "C", -- as at the start of the keys of cache_entries, with the dot
    epoch bigint, -- of the table of generations
    highest bigint, -- the generation up to which the rows are complete
    count bigint,
    PRIMARY KEY (namespace, tag)
) WITH (vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.05);
CREATE INDEX ON holdfast.cache_tags (namespace, generation) WHERE tag <> 0;
CREATE INDEX ON holdfast.cache_tags (namespace) WHERE tag = 0;
