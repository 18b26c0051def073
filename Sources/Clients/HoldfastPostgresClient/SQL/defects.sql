-- SPDX-License-Identifier: Apache-2.0
-- How an installed part differs from what this version expects; nothing, if it is of a later revision. The query only
-- reads the catalog. A row has a description, whether a guarantee depends on it, the statement that mends it, and whether
-- a program of this role should run that. Without a statement, the functions have to be defined again.
WITH installed AS (
    SELECT p.* FROM pg_proc AS p JOIN pg_namespace AS n ON n.oid = pronamespace WHERE nspname = 'holdfast'
), tables AS (
    SELECT c.* FROM pg_class AS c JOIN pg_namespace AS n ON n.oid = relnamespace WHERE nspname = 'holdfast' AND relkind = 'r'
), different AS (
    SELECT title FROM (VALUES
        @BODIES@
    ) AS expected (title, is_definer, has_path, digest) WHERE NOT EXISTS (
        SELECT FROM installed WHERE proname = title::name AND prosecdef = is_definer
            AND (NOT has_path OR 'search_path=pg_catalog, pg_temp' = ANY (proconfig))
            -- A file of migrations can have other line ends and another indentation.
            AND digest = left(encode(sha256(convert_to(
                replace(replace(replace(prosrc, ' ', ''), E'\t', ''), E'\r', ''), getdatabaseencoding()
            )), 'hex'), 16)
    )
), defects (description, is_grave, remedy, may_mend) AS (
    SELECT CASE count(*) WHEN 1 THEN format('the function %s is', min(title)) ELSE format('%s functions are', count(*)) END
        || ' outdated, changed or missing', true, NULL, false
    FROM different HAVING count(*) > 0
    UNION ALL
    -- As after a restore without rights.
    SELECT format('every role may use the function %s', proname), true, NULL, false FROM installed, tables
    WHERE proname = ANY (@FUNCTIONS@) AND prosecdef AND prorettype = 'trigger'::regtype AND relname = '@MAIN_TABLE@'
        AND has_function_privilege('public', installed.oid, 'EXECUTE') AND NOT has_table_privilege('public', tables.oid, 'INSERT')
    UNION ALL
    -- Writers wait while an index is built, so a program leaves a large table to the administrator.
    SELECT format('%s has no %s on (%s)', relname, CASE WHEN is_key THEN 'primary key' ELSE 'index' END, columns), is_key,
        format(CASE WHEN is_key THEN 'ALTER TABLE %s ADD PRIMARY KEY (%s)' ELSE 'CREATE INDEX ON %s (%s)%s' END,
            tables.oid::regclass, columns, condition),
        pg_has_role(relowner, 'USAGE') AND has_schema_privilege(relnamespace, 'CREATE') AND pg_relation_size(tables.oid) < 16 << 20
    FROM (VALUES
        @INDEXES@
    ) AS expected (title, is_key, columns, condition) JOIN tables ON relname = title::name WHERE NOT EXISTS (
        SELECT FROM pg_index WHERE indrelid = tables.oid AND indisvalid AND (indisprimary OR NOT is_key) AND columns = (
            SELECT string_agg(attname, ', ' ORDER BY place) FROM unnest(indkey::smallint[]) WITH ORDINALITY AS k (number, place)
            JOIN pg_attribute ON attrelid = indrelid AND attnum = number
        )
    )
@OWN_DEFECTS@)
SELECT * FROM defects WHERE NOT EXISTS (
    SELECT FROM installed AS revision JOIN installed AS marker USING (proowner)
    WHERE revision.proname = '@REVISION_FUNCTION@' AND marker.proname = (@MARKERS@)[1]
        AND substring(revision.prosrc FROM '[0-9]{1,9}')::integer > @REVISION@
)
