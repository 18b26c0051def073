-- SPDX-License-Identifier: Apache-2.0
-- What `holdfast doctor` shows: rows of a name, a value, a severity and advice, with tabs between them.
WITH facts AS (
    SELECT
        (SELECT oid FROM pg_catalog.pg_namespace WHERE nspname = 'holdfast') AS schema,
        '^(lock_(resources|requests|ended|signals|state)|job_records|cache_(entries|messages|state|topics|sweeps|size))$'
            AS own_tables,
        current_setting('synchronous_standby_names') AS standbys,
        current_setting('max_connections')::integer AS most_connections,
        (SELECT count(*) FROM pg_catalog.pg_stat_activity WHERE datid IS NOT NULL) AS connections,
        (SELECT count(*) FROM pg_catalog.pg_stat_replication) AS replicas,
        (SELECT coalesce(max(age(coalesce(backend_xmin, backend_xid))), 0) FROM pg_catalog.pg_stat_activity
            WHERE datname = current_database()) AS horizon
), rights AS (
    SELECT
        EXISTS (SELECT FROM pg_catalog.pg_proc WHERE pronamespace = schema AND proname = 'lock_run_v1') AS has_locks,
        EXISTS (SELECT FROM pg_catalog.pg_proc WHERE pronamespace = schema AND proname = 'cache_swap_v1') AS has_caches,
        ARRAY(SELECT proname::text FROM pg_catalog.pg_proc WHERE pronamespace = schema) AS functions,
        (SELECT string_agg(DISTINCT proowner::regrole::text, ' and ') FROM pg_catalog.pg_proc
            WHERE pronamespace = schema AND proname IN ('lock_run_v1', 'job_run_v1', 'cache_swap_v1')) AS owners,
        (SELECT string_agg(pubname, ', ' ORDER BY pubname) FROM (@PUBLICATIONS@) AS publications) AS publications,
        ARRAY(SELECT relname FROM pg_catalog.pg_class AS c
            WHERE relnamespace = schema AND relkind IN ('r', 'p', 'v', 'm', 'f') AND relname !~ own_tables ORDER BY 1) AS others,
        ARRAY(SELECT relname FROM pg_catalog.pg_class
            WHERE relnamespace = schema AND relname ~ '^lock_(resources|requests|ended|signals|state)$') AS tables,
        EXISTS (SELECT FROM pg_catalog.pg_proc WHERE pronamespace = schema AND proname = 'check') AS has_fence,
        (SELECT min(proowner::regrole::text) FROM (@UNSAFE@) AS functions) AS exposed_role,
        coalesce(
            has_schema_privilege(schema, 'CREATE') AND has_schema_privilege(schema, 'USAGE'),
            has_database_privilege(current_database(), 'CREATE')
        ) AS may_install,
        has_schema_privilege(schema, 'USAGE') AND NOT EXISTS (
            SELECT FROM pg_catalog.pg_class, unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) AS privilege
            WHERE relnamespace = schema AND relkind = 'r'
                AND relname ~ own_tables
                AND NOT has_table_privilege(oid, privilege)
        ) AND NOT EXISTS (
            SELECT FROM pg_catalog.pg_class, unnest('{SELECT,UPDATE}'::text[]) AS privilege
            WHERE relnamespace = schema AND relname ~ '^cache_change_(limit|dropped)$' AND NOT has_table_privilege(oid, privilege)
        ) AS may_use
    FROM facts
)
SELECT concat_ws(E'\t', name, value, CASE WHEN is_well THEN 'ok' ELSE severity END, CASE WHEN is_well THEN '' ELSE advice END)
FROM facts, rights, LATERAL (SELECT CASE
    WHEN NOT has_locks THEN 'has another table named ' || tables[1]
    WHEN cardinality(tables) < 5 OR NOT has_fence THEN 'has lost a table of locks, or the function check'
END AS defect, concat_ws(' and ',
    CASE WHEN has_locks AND NOT functions @> '{lock_run_v2, job_run_v1}' THEN 'locks' END,
    CASE WHEN has_caches AND NOT functions @> '{cache_receive_v2}' THEN 'caches' END
) AS outdated, may_install AND @INSTALLS@ AND publications IS NULL AS installs) AS conclusions, LATERAL (VALUES
    ('server', 'PostgreSQL ' || current_setting('server_version'),
        current_setting('server_version_num')::integer >= 130000, 'problem', 'Use PostgreSQL 13 or later.'),
    ('accepts writes', CASE WHEN current_setting('transaction_read_only')::boolean THEN 'no' ELSE 'yes' END,
        NOT current_setting('transaction_read_only')::boolean, 'problem', 'Use the primary server.'),
    ('encoding', current_setting('server_encoding'),
        current_setting('server_encoding') IN ('UTF8', 'SQL_ASCII'), 'problem', 'Use a database with the encoding UTF8.'),
    ('schema ' || 'holdfast', coalesce(defect, 'usable'),
        defect IS NULL, 'problem', 'Stop all programs, and give them a new schema with ?schema=NAME.'),
    ('other tables in the schema', coalesce(nullif(array_to_string(others[:3], ', '), ''), 'none')
        || CASE WHEN cardinality(others) > 3 THEN format(' and %s more', cardinality(others) - 3) ELSE '' END,
        others = '{}', 'warning',
        'The migration tool of the application may drop the tables of Holdfast. Give Holdfast a schema of its own with '
        || '?schema=NAME, in all programs at once; the schema=public of a Prisma URL is not meant for it.'),
    ('publications', coalesce(publications, 'none has the tables of Holdfast'),
        publications IS NULL, 'warning',
        format('A subscriber stops at a table or column that it lacks, so no program installs or migrates them here. Run the '
            || 'output of `holdfast sql --schema %s` on each subscriber and then here, or use another database.', 'holdfast')),
    ('tables of locks', CASE WHEN has_locks THEN 'installed' WHEN installs THEN 'the first lock installs them'
        ELSE 'missing' END,
        has_locks OR installs, 'problem',
        format('Run the output of `holdfast sql --schema %s --grant %s` as a role that may create them.', 'holdfast', current_user)),
    ('tables of caches', CASE WHEN exposed_role IS NOT NULL THEN 'their trigger function lets other roles run code as ' || exposed_role
        WHEN has_caches THEN 'installed' ELSE 'not installed' END,
        exposed_role IS NULL, 'problem',
        format('Run the output of `holdfast sql --schema %s` as %s.', 'holdfast', exposed_role)),
    ('version of the SQL', CASE WHEN outdated <> '' THEN 'version 1 of ' || outdated WHEN has_locks OR has_caches THEN 'version 2'
        ELSE 'none yet' END,
        outdated = '', 'warning',
        format('It works, but costs the server more. To migrate while programs run, run the output of '
            || '`holdfast sql --schema %s` as %s.', 'holdfast', owners)),
    ('rights of the role ' || current_user, CASE WHEN NOT (has_locks OR has_caches) THEN 'none needed yet'
        WHEN may_use THEN 'sufficient' ELSE 'missing' END,
        NOT (has_locks OR has_caches) OR may_use, 'problem',
        format('Run the output of `holdfast sql --schema %s --grant %s` as the owner of the tables.', 'holdfast', current_user)),
    ('fsync', current_setting('fsync'),
        current_setting('fsync')::boolean, 'warning', 'A crash of the machine can lose grants; set fsync = on.'),
    ('standbys', format('%s connected; synchronous: %s', replicas, coalesce(nullif(standbys, ''), 'none')),
        (replicas = 0) = (standbys = ''), 'warning',
        CASE WHEN replicas = 0 THEN 'Commits wait for a standby that is not connected, and so do locks.'
        ELSE 'A failover can lose the most recent grants; set synchronous_standby_names, or check fencing tokens.' END),
    ('connections', format('%s of %s', connections, most_connections),
        connections < 0.8 * most_connections, 'warning', 'Raise max_connections, or use a pooler.'),
    ('oldest open transaction', format('%s transactions ago', horizon),
        horizon < 50000, 'warning',
        'It keeps dead rows, which slows locks down; find it by backend_xmin in pg_stat_activity.'),
    ('autovacuum', current_setting('autovacuum'),
        current_setting('autovacuum')::boolean, 'warning', 'The tables grow without it; set autovacuum = on.')
) AS checks (name, value, is_well, severity, advice)
