-- SPDX-License-Identifier: Apache-2.0
-- The first version of the feed's trigger function, through which a role can run code as the owner of the function.
SELECT p.proowner, p.pronamespace FROM pg_catalog.pg_proc AS p JOIN pg_catalog.pg_namespace AS n ON n.oid = p.pronamespace
WHERE n.nspname = 'holdfast' AND p.proname = 'cache_changed_v1' AND pg_catalog.strpos(p.prosrc, 'DISTINCT k::text') > 0
