-- SPDX-License-Identifier: Apache-2.0
-- One statement that installs a part of Holdfast, or migrates and repairs it while programs use it. It defines all tables
-- and functions or none.
DO $install$
DECLARE
    -- A program goes on with the version that is there, so it does not insist on a migration.
    is_optional CONSTANT boolean := @OPTIONAL@;
    -- These types are looked up in the caller's path.
    callers_path pg_catalog.text := pg_catalog.current_setting('search_path');
    callers_timeout pg_catalog.text := pg_catalog.current_setting('lock_timeout');
    attempts_left integer;
    is_current boolean;
    repair_end pg_catalog.timestamptz;
    obstacle pg_catalog.text;
    part_schema pg_catalog.oid;
    part_owner pg_catalog.regrole;
    old_functions pg_catalog.name[];
    old_relations pg_catalog.name[];
    part_object pg_catalog.record;
    part_user pg_catalog.text;
    part_rights pg_catalog.text;
    part_defects CURSOR FOR
@DEFECTS@;
BEGIN
    -- Other roles may be able to create functions and operators in a schema of the caller's path.
    PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
    IF current_setting('server_version_num')::integer < 130000 THEN
        RAISE config_file_error USING MESSAGE = 'Holdfast needs PostgreSQL 13 or later';
    END IF;
    IF current_setting('server_encoding') NOT IN ('UTF8', 'SQL_ASCII') THEN
        RAISE config_file_error USING MESSAGE = 'the database must have the encoding UTF8 or SQL_ASCII';
    END IF;
    -- A transaction that has written may hold locks for which others wait.
    attempts_left := CASE WHEN is_optional OR pg_current_xact_id_if_assigned() IS NOT NULL THEN 1 ELSE 20 END;
    LOOP BEGIN
        -- Sessions that create the same objects at once would fail. The numbers are "Holdfast" and "Hold" in ASCII.
        IF is_optional THEN
            PERFORM set_config('lock_timeout', '500ms', true);
        ELSE
            PERFORM pg_advisory_xact_lock(5219509671615886196);
        END IF;
        PERFORM pg_advisory_xact_lock(1215261796, hashtext('holdfast'));
        -- IF NOT EXISTS would need the right to create schemas even if this one exists.
        IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = 'holdfast') THEN
            EXECUTE format('CREATE SCHEMA %I', 'holdfast');
        END IF;
        part_schema := (SELECT oid FROM pg_namespace WHERE nspname = 'holdfast');
        old_functions := ARRAY(SELECT proname FROM pg_proc WHERE pronamespace = part_schema);
        is_current := old_functions @> @MARKERS@;
        FOR defect IN part_defects LOOP
            is_current := is_current AND defect.remedy IS NOT NULL;
        END LOOP;
        EXIT WHEN is_current;
        old_relations := ARRAY(SELECT relname FROM pg_class WHERE relnamespace = part_schema);
        SELECT proowner INTO part_owner FROM pg_proc WHERE pronamespace = part_schema AND proname = (@MARKERS@)[1]
        ORDER BY oid;
        -- A function that is replaced keeps its owner, so that of another role must not be adopted.
        FOR part_object IN
            SELECT proname FROM pg_proc WHERE pronamespace = part_schema AND proname = ANY (@FUNCTIONS@)
            GROUP BY proname HAVING bool_or(pg_has_role(proowner, part_owner, 'MEMBER')) IS NOT TRUE
        LOOP
            RAISE duplicate_function USING MESSAGE = format('function "%s" already exists', part_object.proname);
        END LOOP;
        -- While this waits for a table, all its users wait too.
        IF part_owner IS NOT NULL THEN PERFORM set_config('lock_timeout', '100ms', true); END IF;

@DEFINITIONS@
        -- Whoever owns the schema or its other part could run code as the owner of this one, so a new part goes to that role.
        IF part_owner IS NULL THEN
            SELECT heir INTO part_owner FROM pg_namespace, coalesce((
                SELECT proowner FROM pg_proc WHERE pronamespace = part_schema AND proname = ANY (old_functions)
                    AND proname IN ('lock_run_v1', 'cache_swap_v1') ORDER BY oid LIMIT 1
            ), nspowner) AS heir
            WHERE oid = part_schema AND pg_get_userbyid(heir) <> current_user AND pg_has_role(heir, 'USAGE')
                AND (has_schema_privilege(heir, part_schema, 'CREATE') OR current_setting('is_superuser')::boolean);
        END IF;
        -- What a migration adds gets the owner, the writers and the readers of what was there; a dump needs all tables.
        FOR part_object IN
            SELECT 'FUNCTION ' || oid::regprocedure AS title, 'EXECUTE' AS rights, NULL AS reading FROM pg_proc
            WHERE pronamespace = part_schema AND proname = ANY (@FUNCTIONS@) AND proname <> ALL (old_functions)
            UNION ALL
            SELECT CASE relkind WHEN 'c' THEN 'TYPE ' WHEN 'S' THEN 'SEQUENCE ' ELSE 'TABLE ' END || oid::regclass,
                CASE relkind WHEN 'c' THEN 'USAGE' WHEN 'S' THEN 'ALL' ELSE 'SELECT, INSERT, UPDATE, DELETE' END,
                CASE WHEN relkind <> 'c' THEN 'SELECT' END
            FROM pg_class WHERE relnamespace = part_schema AND relname = ANY (@RELATIONS@) AND relname <> ALL (old_relations)
            UNION ALL
            SELECT 'DOMAIN ' || oid::regtype, 'USAGE', NULL FROM pg_type
            WHERE typnamespace = part_schema AND typtype = 'd' AND typname = ANY (@RELATIONS@)
        LOOP
            IF part_owner IS NOT NULL THEN EXECUTE format('ALTER %s OWNER TO %s', part_object.title, part_owner); END IF;
            FOR part_user, part_rights IN
                SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
                    CASE privilege_type WHEN 'INSERT' THEN part_object.rights WHEN 'SELECT' THEN part_object.reading END
                FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
                WHERE relnamespace = part_schema AND relname = '@MAIN_TABLE@'
            LOOP
                CONTINUE WHEN part_rights IS NULL;
                EXECUTE format('GRANT %s ON %s TO %s', part_rights, part_object.title, part_user);
            END LOOP;
        END LOOP;
        EXIT;
    EXCEPTION WHEN lock_not_available THEN
        EXIT WHEN is_optional;
        attempts_left := attempts_left - 1;
        IF attempts_left = 0 THEN
            RAISE lock_not_available USING MESSAGE = 'a long transaction, such as a dump, uses the tables of Holdfast',
                HINT = 'This statement has changed nothing. Run it again later.';
        END IF;
        PERFORM pg_sleep(0.4);
    END; END LOOP;

    -- A table that is in use must not keep the functions from being replaced. The writers of a mended table wait until
    -- the commit, so this ends well before the usual deadlock_timeout, and leaves the rest to the next time.
    PERFORM set_config('lock_timeout', '100ms', true);
    FOR defect IN part_defects LOOP
        CONTINUE WHEN defect.remedy IS NULL OR is_optional AND NOT defect.may_mend;
        repair_end := coalesce(repair_end, clock_timestamp() + interval '400 ms');
        BEGIN
            EXECUTE defect.remedy;
        EXCEPTION WHEN OTHERS THEN
            -- One table in use must not take the time of the others.
            PERFORM set_config('lock_timeout', '1ms', true);
            obstacle := coalesce(obstacle, ' (' || SQLERRM || ')');
        END;
        EXIT WHEN clock_timestamp() > repair_end;
    END LOOP;
    FOR defect IN part_defects LOOP
        EXIT WHEN is_optional;
        RAISE WARNING 'the repair is not complete: %', concat(defect.description, obstacle)
            USING HINT = 'Run this statement again, as the owner of that table.';
        EXIT;
    END LOOP;
    PERFORM set_config('lock_timeout', callers_timeout, true);
    PERFORM set_config('search_path', callers_path, true);
END
$install$;
