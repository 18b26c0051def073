-- SPDX-License-Identifier: Apache-2.0
-- What is installed of a part: a row for each marker, `foreign` if this role may not change the functions, `unsafe` if
-- unsafe.sql finds something, `start` if this role may ask for the start of the server, and some rows of defects.sql
-- with tabs between their fields.
WITH functions AS (
    SELECT proname, proowner, pronamespace FROM pg_proc AS p JOIN pg_namespace AS n ON n.oid = pronamespace
    WHERE nspname = 'holdfast' AND proname = ANY (@FUNCTIONS@)
)
SELECT proname::text FROM functions WHERE proname = ANY (@MARKERS@)
UNION SELECT 'foreign' FROM functions GROUP BY proname
HAVING NOT bool_or(pg_has_role(proowner, 'USAGE') AND has_schema_privilege(pronamespace, 'CREATE'))
UNION SELECT 'unsafe' FROM (@UNSAFE@) AS unsafe
UNION SELECT 'start' WHERE has_function_privilege('pg_postmaster_start_time()', 'EXECUTE')
UNION (
    SELECT concat_ws(E'\t', is_grave, remedy IS NULL, may_mend, description) FROM (@DEFECTS@) AS defects
    ORDER BY is_grave DESC, may_mend DESC, description LIMIT 20
)
