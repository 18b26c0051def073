-- SPDX-License-Identifier: Apache-2.0
-- Programs take this function for the sign that the locks are installed. Only 0.2 calls it.

CREATE OR REPLACE FUNCTION holdfast.lock_run_v1(sender text, lowest bigint, patience text, commands text) RETURNS SETOF text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RAISE feature_not_supported USING MESSAGE = 'these tables need a later version of Holdfast';
END $$;
