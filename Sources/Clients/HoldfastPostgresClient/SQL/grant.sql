-- SPDX-License-Identifier: Apache-2.0
-- The rights of a role that uses locks and caches. A role that only calls the fence needs the first line alone.
GRANT USAGE ON SCHEMA @SCHEMA@ TO @ROLE@;
GRANT SELECT, INSERT, UPDATE, DELETE ON
    @TABLES@
TO @ROLE@;
GRANT ALL ON SEQUENCE
    @SEQUENCES@
TO @ROLE@;
-- Everybody has this right, except for the trigger of the change feed, or where default privileges say otherwise.
GRANT EXECUTE ON FUNCTION
    @FUNCTIONS@
TO @ROLE@;
