-- SPDX-License-Identifier: Apache-2.0
-- A trigger function of the feed that reads the changed rows with the rights of its owner, so that a role can run code
-- as that one. Programs that use only locks look for it too.
SELECT p.proowner FROM pg_proc AS p JOIN pg_namespace AS n ON n.oid = p.pronamespace
WHERE n.nspname = 'holdfast' AND p.proname = 'cache_changed_v1' AND strpos(p.prosrc, 'new_rows') > 0
