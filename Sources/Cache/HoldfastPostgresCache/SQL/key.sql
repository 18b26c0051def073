-- SPDX-License-Identifier: Apache-2.0
-- The arguments of the collectors of a table; no row unless its primary key is one column whose values have one spelling.
-- They are the OIDs of the table and of the key's index, the number of the key's column, its position among the columns
-- that are not dropped, and whether it is a UUID. The last condition refuses a key that only an old snapshot still has.
SELECT ARRAY[
    indrelid::pg_catalog.text, indexrelid::pg_catalog.text, attnum::pg_catalog.text, (
        SELECT pg_catalog.count(pg_catalog.has_column_privilege(indrelid, earlier::smallint, 'SELECT'))
        FROM pg_catalog.generate_series(1, attnum::integer) AS earlier
    )::pg_catalog.text,
    (atttypid OPERATOR(pg_catalog.=) 'pg_catalog.uuid'::pg_catalog.regtype)::pg_catalog.text
]
FROM pg_catalog.pg_index
JOIN pg_catalog.pg_attribute ON attrelid OPERATOR(pg_catalog.=) indrelid AND attnum OPERATOR(pg_catalog.=) indkey[0]
WHERE indrelid OPERATOR(pg_catalog.=) @TABLE@ AND indisprimary AND indnkeyatts OPERATOR(pg_catalog.=) 1
    AND atttypid OPERATOR(pg_catalog.=) ANY ('{smallint,integer,bigint,varchar,pg_catalog.text,pg_catalog.uuid}'::pg_catalog.regtype[])
    AND pg_catalog.pg_index_has_property(indexrelid, 'index_scan')
