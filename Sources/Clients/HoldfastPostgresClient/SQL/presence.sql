-- SPDX-License-Identifier: Apache-2.0
-- What is installed of a part: a row for each marker, `unsafe` if it needs a repair, and `foreign` if this role may not change it.
WITH functions AS (
    SELECT proname, proowner, pronamespace FROM pg_catalog.pg_proc AS p JOIN pg_catalog.pg_namespace AS n ON n.oid = pronamespace
    WHERE nspname = 'holdfast' AND proname = ANY (@FUNCTIONS@)
)
SELECT proname::text FROM functions WHERE proname = ANY (@MARKERS@)
UNION SELECT 'unsafe' WHERE @IS_UNSAFE@
UNION SELECT 'foreign' FROM functions GROUP BY proname
HAVING NOT pg_catalog.bool_or(pg_catalog.pg_has_role(proowner, 'USAGE') AND pg_catalog.has_schema_privilege(pronamespace, 'CREATE'))
