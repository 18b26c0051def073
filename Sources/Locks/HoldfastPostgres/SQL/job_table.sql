-- SPDX-License-Identifier: Apache-2.0
-- The records of schedules. Each begins with a version of 32 digits.
CREATE TABLE holdfast.job_records (
    name text COLLATE "C",
    record text NOT NULL,
    expires timestamptz NOT NULL,
    PRIMARY KEY (name)
) WITH (vacuum_truncate = off);
CREATE INDEX ON holdfast.job_records (expires);
