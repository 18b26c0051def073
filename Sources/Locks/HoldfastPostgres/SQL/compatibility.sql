-- SPDX-License-Identifier: Apache-2.0
-- What programs of version 1 call. They cannot read a line `fence`, and expect every command to be on the disk.

CREATE OR REPLACE FUNCTION holdfast.lock_without_fences_v2(reply text) RETURNS text LANGUAGE sql IMMUTABLE
AS $$ SELECT regexp_replace(reply, E'\nfence\t[^\n]*', '', 'g') $$;

CREATE OR REPLACE FUNCTION holdfast.lock_run_v1(sender text, lowest bigint, patience text, commands text) RETURNS SETOF text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    level text := current_setting('synchronous_commit');
BEGIN
    RETURN QUERY SELECT holdfast.lock_without_fences_v2(holdfast.lock_run_v2(sender, lowest, patience, commands));
    IF commands <> '' THEN
        level := set_config('synchronous_commit', level, true);
        level := holdfast.lock_durable_v2();
    END IF;
END $$;

CREATE OR REPLACE FUNCTION holdfast.lock_read_v1(commands text) RETURNS SETOF text LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$ SELECT holdfast.lock_without_fences_v2(holdfast.lock_read_v2(commands)) $$;

-- A call that has waited for the migration goes on with its earlier body, which needs these two.
CREATE OR REPLACE FUNCTION holdfast.lock_status_v1(resource text, moment timestamptz) RETURNS text LANGUAGE plpgsql STABLE
AS $$ BEGIN RETURN holdfast.lock_without_fences_v2(holdfast.lock_status_v2(resource, moment)); END $$;

CREATE OR REPLACE FUNCTION holdfast.lock_apply_v1(f text[], sender text, lowest bigint, most integer, OUT reply text)
LANGUAGE plpgsql AS $$
BEGIN
    reply := holdfast.lock_without_fences_v2(holdfast.lock_apply_v2(array_to_string(f, E'\t'), sender, lowest, most));
END $$;
