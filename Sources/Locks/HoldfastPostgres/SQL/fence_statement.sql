-- SPDX-License-Identifier: Apache-2.0
-- The one statement that `lease.fence` and `fenceAndComplete` hand to the user's driver:
--
--   INSERT INTO holdfast.lock_no_rows SELECT WHERE holdfast.lock_fence_v4(...)
--
-- Only its constants differ, so pg_stat_statements has one entry for all calls, without their contents. It is an INSERT
-- of nothing, because some drivers refuse a result set where they expect none.
IF to_regclass('holdfast.lock_no_rows') IS NULL THEN
CREATE UNLOGGED TABLE holdfast.lock_no_rows (CHECK (false));
END IF;

-- Raises 25P01 if the present message of the client has begun the transaction, and has only one statement.
CREATE OR REPLACE FUNCTION holdfast.lock_require_transaction_v4() RETURNS boolean LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    -- A semicolon in a comment or between quotes ends no statement.
    ignored constant text := E'/[*]([^*]|[*]+[^*/])*[*]+/|-[-][^\n]*|''[^'']*''|"[^"]*"';
BEGIN
    IF statement_timestamp() <> transaction_timestamp() THEN RETURN true; END IF;
    IF strpos(btrim(regexp_replace(current_query(), ignored, '', 'g'), E'; \t\r\n'), ';') = 0 THEN
        RAISE SQLSTATE '25P01' USING MESSAGE = 'a fence is void outside a transaction';
    END IF;
    RETURN true;
END $$;

-- Most drivers parse and execute a statement in separate messages, so that check has to run in the first one. The parser
-- checks a constant array of this domain when it reads the elements.
IF to_regtype('holdfast.lock_in_transaction') IS NULL THEN
CREATE DOMAIN holdfast.lock_in_transaction AS text CHECK (holdfast.lock_require_transaction_v4());
END IF;

-- Fences the transaction with some grants, and returns false. With a command, it completes the work of the first grant;
-- see lock_complete_v3. Names, command and content are in hexadecimal digits. The nonce keeps a driver from reusing a
-- statement that it has parsed before.
CREATE OR REPLACE FUNCTION holdfast.lock_fence_v4(
    nonce holdfast.lock_in_transaction[], resources text[], tokens bigint[], command text, content text
) RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    resource text;
BEGIN
    -- Makes the server end a long statement of this transaction, and with it the fence, when its client has gone.
    -- The setting needs PostgreSQL 14.
    IF current_setting('client_connection_check_interval', true) = '0' THEN
        BEGIN
            PERFORM set_config('client_connection_check_interval', '250ms', true);
        EXCEPTION WHEN invalid_parameter_value THEN
            -- Windows refuses it.
        END;
    END IF;
    FOR number IN 1..cardinality(resources) LOOP
        resource := convert_from(decode(resources[number], 'hex'), 'UTF8');
        IF number = 1 AND command <> '' THEN
            PERFORM holdfast.lock_complete_v3(resource, tokens[number], convert_from(decode(command, 'hex'), 'UTF8'), decode(content, 'hex'));
        ELSE
            PERFORM holdfast.check(resource, tokens[number]);
        END IF;
    END LOOP;
    RETURN false;
END $$;

-- A role that fences needs only USAGE on the schema. None of these lends it a right.
GRANT INSERT ON holdfast.lock_no_rows TO PUBLIC;
GRANT EXECUTE ON FUNCTION holdfast.lock_require_transaction_v4(),
    holdfast.lock_fence_v4(holdfast.lock_in_transaction[], text[], bigint[], text, text) TO PUBLIC;
