-- SPDX-License-Identifier: Apache-2.0
-- A row of defects.sql if the statement of fence_statement.sql would fail, as after a restore without rights.
SELECT 'the table lock_no_rows is missing, or not open to the roles that fence', false, NULL, false
FROM installed WHERE proname = 'lock_fence_v4'
    AND NOT EXISTS (SELECT FROM tables WHERE relname = 'lock_no_rows' AND has_table_privilege('public', tables.oid, 'INSERT'))
