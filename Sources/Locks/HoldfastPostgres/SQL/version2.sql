-- SPDX-License-Identifier: Apache-2.0
-- Version 2 keeps a plain hold in the row of its name; see plain.sql. An open fence of version 1 has locked
-- lock_requests, so that table stays as it is. No row is rewritten.

-- A command with the fields that its verb has; see lock_parse_v2.
CREATE TYPE holdfast.lock_command AS (
    verb text, name text COLLATE "C", id uuid, mode text, lease interval, queues boolean, wait_limit interval,
    claim_timeout interval, lock_delay interval, priority integer, barging boolean, holding text, owner_id text, owner text,
    wanted bigint, capacity bigint
);

@LOCK holdfast.lock_resources@
ALTER TABLE holdfast.lock_resources
    ADD plain uuid, -- the request of a plain hold, whose lease ends at `due`
    ADD plain_since timestamptz,
    ADD plain_command text, -- the line that acquired it
    ADD ended uuid[], -- the last plain holds, which are not in lock_ended yet
    ADD pinned uuid, -- the grant in lock_requests that began as a plain hold, and can have a fence on this row
    ADD fenced_by text; -- the sessions that were found to keep a grant that is over

IF 'lock_run_v1' = ANY (old_functions) THEN
    DROP FUNCTION holdfast.lock_acquire_v1(holdfast.lock_resources, text[], integer),
        holdfast.lock_convert_v1(holdfast.lock_resources, text[], integer),
        holdfast.lock_end_v1(holdfast.lock_resources, text[]), holdfast.lock_revoke_v1(holdfast.lock_resources, text[]),
        holdfast.lock_apply_v1(text[], text, bigint, integer), holdfast.lock_status_v1(text, timestamptz),
        holdfast.lock_read_v1(text);
END IF;
