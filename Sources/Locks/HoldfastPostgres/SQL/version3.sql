-- SPDX-License-Identifier: Apache-2.0
-- The records of `once`, under their names NAME/done. In a table that the fence reads, their inserts would make
-- unrelated SERIALIZABLE transactions conflict.
CREATE TABLE holdfast.once_records (
    name text COLLATE "C",
    owner text NOT NULL,
    written timestamptz NOT NULL,
    expires timestamptz NOT NULL,
    PRIMARY KEY (name)
) WITH (vacuum_truncate = off, autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX ON holdfast.once_records (expires);
