-- SPDX-License-Identifier: Apache-2.0
-- One statement that installs a part of Holdfast unless it is there. It creates all of the part or nothing.
DO $install$
BEGIN
    -- Sessions that create the same objects at once would fail. The number is "Holdfast" in ASCII.
    PERFORM pg_catalog.pg_advisory_xact_lock(5219509671615886196);
    IF EXISTS (
        SELECT FROM pg_catalog.pg_proc AS p JOIN pg_catalog.pg_namespace AS n ON n.oid = p.pronamespace
        WHERE n.nspname = 'holdfast' AND p.proname = '@FUNCTION@'
    ) THEN
        RETURN;
    END IF;
    IF current_setting('server_version_num')::integer < 130000 THEN
        RAISE feature_not_supported USING MESSAGE = 'Holdfast needs PostgreSQL 13 or later';
    END IF;
    IF current_setting('server_encoding') NOT IN ('UTF8', 'SQL_ASCII') THEN
        RAISE feature_not_supported USING MESSAGE = 'Holdfast needs a database with the encoding UTF8';
    END IF;
    -- IF NOT EXISTS would need the right to create schemas even if this one exists.
    IF NOT EXISTS (SELECT FROM pg_catalog.pg_namespace WHERE nspname = 'holdfast') THEN
        EXECUTE format('CREATE SCHEMA %I', 'holdfast');
    END IF;

@DEFINITIONS@
END
$install$;
