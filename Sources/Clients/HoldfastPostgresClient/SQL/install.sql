-- SPDX-License-Identifier: Apache-2.0
-- One statement that installs a part of Holdfast, or repairs it if it is there. It does all of that or nothing.
DO $install$
DECLARE
    callers_path text := pg_catalog.current_setting('search_path');
BEGIN
    -- Other roles may be able to create functions and operators in a schema of the caller's path.
    PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
    -- Sessions that create the same objects at once would fail. The number is "Holdfast" in ASCII.
    PERFORM pg_advisory_xact_lock(5219509671615886196);
    IF NOT EXISTS (
        SELECT FROM pg_proc AS p JOIN pg_namespace AS n ON n.oid = p.pronamespace
        WHERE n.nspname = 'holdfast' AND p.proname = '@FUNCTION@'
    ) THEN
        IF current_setting('server_version_num')::integer < 130000 THEN
            RAISE feature_not_supported USING MESSAGE = 'Holdfast needs PostgreSQL 13 or later';
        END IF;
        IF current_setting('server_encoding') NOT IN ('UTF8', 'SQL_ASCII') THEN
            RAISE feature_not_supported USING MESSAGE = 'Holdfast needs a database with the encoding UTF8';
        END IF;
        -- IF NOT EXISTS would need the right to create schemas even if this one exists.
        IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = 'holdfast') THEN
            EXECUTE format('CREATE SCHEMA %I', 'holdfast');
        END IF;

@DEFINITIONS@
    END IF;
    PERFORM set_config('search_path', callers_path, true);
END
$install$;
