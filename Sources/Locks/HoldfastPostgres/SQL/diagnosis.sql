-- SPDX-License-Identifier: Apache-2.0
-- What `holdfast doctor` shows: rows of a name, a value, a severity and advice, with tabs between them.
WITH facts AS (
    SELECT
        (SELECT oid FROM pg_catalog.pg_namespace WHERE nspname = 'holdfast') AS schema,
        '^(lock_(resources|requests|ended|signals|state|no_rows)|(job|once|value)_records|cache_(entries|tags|messages|state|topics|sweeps|size))$'
            AS own_tables,
        current_setting('synchronous_standby_names') AS standbys,
        current_setting('max_connections')::integer AS most_connections,
        (SELECT count(*) FROM pg_catalog.pg_stat_activity WHERE datid IS NOT NULL) AS connections,
        (SELECT count(*) FROM pg_stat_replication) AS replicas
), horizon AS (
    -- What keeps dead rows longest. A standby reports its queries through a session without a database, or through a slot.
    SELECT * FROM (
        SELECT greatest(age(backend_xmin), age(backend_xid)), CASE WHEN datid IS NULL
            THEN 'A query on a standby keeps dead rows, which slows locks down; find the standby by backend_xmin in '
                || 'pg_stat_replication, and end the query there.'
            ELSE 'It keeps dead rows, which slows locks down; find it by backend_xmin in pg_stat_activity.' END
        FROM pg_stat_activity WHERE datname = current_database() OR datid IS NULL
        UNION ALL
        SELECT age(xmin), format('The replication slot %s keeps dead rows, which slows locks down; end the oldest query on its '
            || 'standby, or drop the slot if that standby is gone.', slot_name) FROM pg_replication_slots
        UNION ALL
        SELECT age(transaction) + 1, format('The prepared transaction %L keeps dead rows, which slows locks down; commit it or '
            || 'roll it back.', translate(gid, E'\t', ' ')) FROM pg_prepared_xacts
    ) AS keepers (oldest, oldest_advice) ORDER BY oldest DESC NULLS LAST LIMIT 1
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
        (SELECT string_agg(DISTINCT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, ', ') FROM (
            SELECT (aclexplode(coalesce(nspacl, acldefault('n', nspowner)))).* FROM pg_namespace WHERE oid = schema
            UNION ALL SELECT (aclexplode(relacl)).* FROM pg_class WHERE relnamespace = schema AND relname ~ own_tables
        ) AS grants WHERE privilege_type IN ('CREATE', 'TRIGGER') AND EXISTS (
            SELECT FROM pg_proc WHERE pronamespace = schema AND prosecdef
                AND (grantee = 0 OR NOT pg_has_role(nullif(grantee, 0), proowner, 'MEMBER'))
        )
        ) AS trusted_roles,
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
        ) AND NOT EXISTS (
            SELECT FROM pg_catalog.pg_proc WHERE pronamespace = schema AND prorettype <> 'trigger'::regtype
                AND proname ~ '^(check|(lock|job|cache|value)_.*_v[0-9]+)$' AND NOT has_function_privilege(oid, 'EXECUTE')
                AND proowner IN (SELECT relowner FROM pg_catalog.pg_class WHERE relnamespace = schema AND relname ~ own_tables)
        ) AS may_use
    FROM facts
)
SELECT concat_ws(E'\t', name, value, CASE WHEN is_well THEN 'ok' ELSE severity END, CASE WHEN is_well THEN '' ELSE advice END)
FROM facts, horizon, rights, LATERAL (SELECT CASE
    WHEN NOT has_locks THEN 'has another table named ' || tables[1]
    WHEN cardinality(tables) < 5 OR NOT has_fence THEN 'has lost a table of locks, or the function check'
END AS defect, concat_ws(' and ',
    CASE WHEN has_locks AND NOT functions @> '{lock_run_v2, job_run_v1}' THEN 'locks' END,
    CASE WHEN has_caches AND NOT functions @> '{cache_receive_v2}' THEN 'caches' END
) AS outdated, has_locks AND NOT functions @> '{lock_complete_v3}' AS lacks_completion,
    may_install AND @INSTALLS@ AND publications IS NULL AS installs) AS conclusions, LATERAL (VALUES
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
    ('version of the SQL', CASE WHEN outdated <> '' THEN 'version 1 of ' || outdated
        WHEN lacks_completion THEN 'version 2 of locks'
        WHEN has_locks OR functions @> '{cache_claim_v3}' THEN 'version 3' WHEN has_caches THEN 'version 2'
        ELSE 'none yet' END,
        outdated = '' AND NOT lacks_completion, 'problem',
        format('This version needs newer tables. To migrate while programs run, run the output of '
            || '`holdfast sql --schema %s` as %s.', 'holdfast', owners)),
    -- A comparison of the functions has to wait for the migration.
    ('SQL of locks', CASE WHEN functions @> '{lock_run_v2}' AND lacks_completion AND NOT functions @> '{lock_revision}'
        THEN 'the functions of 0.3.0 are outdated' END,
        false, 'problem',
        format('The guarantees do not hold. Run the output of `holdfast sql --schema %s` as %s.', 'holdfast', owners)),
    ('rights of the role ' || current_user, CASE WHEN NOT (has_locks OR has_caches) THEN 'none needed yet'
        WHEN may_use THEN 'sufficient' ELSE 'missing' END,
        NOT (has_locks OR has_caches) OR may_use, 'problem',
        format('Run the output of `holdfast sql --schema %s --grant %s` as the owner of the tables.', 'holdfast', current_user)),
    ('other roles with CREATE or TRIGGER', coalesce(trusted_roles, 'none'),
        trusted_roles IS NULL, 'warning',
        'They can run code as the owner of Holdfast''s functions, and as every role that uses them. Revoke CREATE on the '
        || 'schema and TRIGGER on its tables, and give the schema and the functions one owner.'),
    ('fsync', current_setting('fsync'),
        current_setting('fsync')::boolean, 'warning', 'A crash of the machine can lose grants; set fsync = on.'),
    ('standbys', format('%s connected; synchronous: %s', replicas, coalesce(nullif(standbys, ''), 'none')),
        (replicas = 0) = (standbys = ''), 'warning',
        CASE WHEN replicas = 0 THEN 'Commits wait for a standby that is not connected, and so do locks.'
        ELSE 'A failover can lose the most recent grants; set synchronous_standby_names, or check fencing tokens.' END),
    ('connections', format('%s of %s', connections, most_connections),
        connections < 0.8 * most_connections,
        CASE WHEN connections >= most_connections - current_setting('superuser_reserved_connections')::integer
        THEN 'problem' ELSE 'warning' END, 'Raise max_connections, or use a pooler.'),
    ('oldest open transaction', format('%s transactions ago', oldest),
        oldest < 50000, 'warning', oldest_advice),
    ('autovacuum', current_setting('autovacuum'),
        current_setting('autovacuum')::boolean, 'warning', 'The tables grow without it; set autovacuum = on.')
) AS checks (name, value, is_well, severity, advice)
WHERE value IS NOT NULL
