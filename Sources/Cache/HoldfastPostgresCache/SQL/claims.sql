-- SPDX-License-Identifier: Apache-2.0
-- One process claims a key, and loads it for all. A key without a row gets a placeholder, with an empty value and a
-- revision of zeros, which counts as no item. cache_swap_v1 ends the claim when the entry gets a new version.

-- Notifies those who wait for the claim of a row.
CREATE OR REPLACE FUNCTION holdfast.cache_wake_v3(wanted text) RETURNS void LANGUAGE sql
SET search_path = pg_catalog, pg_temp AS $$
UPDATE holdfast.cache_entries SET is_awaited = NULL WHERE key = wanted;
SELECT pg_notify('holdfast' || ' claims', '')
$$;

-- Answers commands, one on each line: NAME VERB MILLISECONDS CLAIMANT OUTCOME, with tabs between the fields.
--   get       reads a table of generations
--   read      reads the item, and claims it unless it has an entry
--   claim     claims the item, and reads its version
--   renew     begins the claimant's lease anew
--   end       ends the claimant's claim
--   status    reads the claim
--   await     reads the claim, and asks for a notification at its end
--   outcome   reads the outcome, if it is no older than the milliseconds
-- A reply is CLAIMANT TOKEN MILLISECONDS-LEFT RESULT, where the first three are empty without a claim, and the claimant is
-- = for that of the command. The result is ? for an item that has to be read with cache_read_v1.
CREATE OR REPLACE FUNCTION holdfast.cache_claim_v3(commands text) RETURNS SETOF text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    micros CONSTANT bigint := date_part('epoch', now()) * 1e6;
    f text[];
    line_number integer;
    wanted text;
    lease_end timestamptz;
    item holdfast.cache_entries;
    reply text;
    replies text[] := '{}';
    bytes bigint := 0;
BEGIN
    -- In the order of cache_swap_v1, so that two calls cannot deadlock. Generations are read before their entries.
    FOR f, line_number IN
        SELECT string_to_array(line, E'\t'), number FROM unnest(string_to_array(commands, E'\n')) WITH ORDINALITY AS c (line, number)
        ORDER BY split_part(line, E'\t', 2) <> 'get', split_part(line, E'\t', 1) COLLATE "C", number
    LOOP
        wanted := holdfast.cache_key_v1(f[1]);
        lease_end := now() + f[3]::bigint * interval '1 millisecond';
        -- entries.sql says how a restored table of generations is recognised.
        SELECT * INTO item FROM holdfast.cache_entries WHERE key = wanted AND (f[2] <> 'get' OR (claim_token = xmin::text::bigint) IS NOT FALSE);
        -- The two commands of a cold miss come first, because each expression that runs is prepared anew in each call.
        IF NOT FOUND AND f[2] IN ('read', 'claim') THEN
            INSERT INTO holdfast.cache_entries VALUES (
                wanted, f[1], '', '00000000-0000-0000-0000-000000000000', lease_end, f[4], lease_end, micros
            ) ON CONFLICT DO NOTHING;
            replies[line_number] := concat(E'=\t', micros, E'\t\t', CASE f[2] WHEN 'claim' THEN '0' END);
            CONTINUE WHEN FOUND;
            -- Another call was faster.
            SELECT * INTO item FROM holdfast.cache_entries WHERE key = wanted;
        ELSIF f[2] = 'get' THEN
            replies[line_number] := E'\t\t\t' || concat_ws(E'\t', item.name, item.revision, encode(item.value, 'hex'));
            bytes := bytes + octet_length(replies[line_number]);
            CONTINUE;
        -- Bytes 45 to 52 of a value are the end of its entry.
        ELSIF f[2] = 'read' AND substr(item.value, 45, 8) > int8send(micros) THEN
            item.claimant := NULL;
        ELSIF f[2] IN ('read', 'claim') THEN
            IF item.claimant IS NULL OR item.claimed_until <= now() THEN
                UPDATE holdfast.cache_entries SET claimant = f[4], claimed_until = lease_end,
                    claim_token = greatest(claim_token + 1, micros), expires = greatest(expires, lease_end)
                WHERE key = wanted AND revision = item.revision AND (claimant IS NULL OR claimed_until <= now())
                RETURNING * INTO item;
            END IF;
            -- Another call was faster.
            IF NOT FOUND THEN SELECT * INTO item FROM holdfast.cache_entries WHERE key = wanted; END IF;
        ELSIF f[2] = 'renew' THEN
            UPDATE holdfast.cache_entries SET claimed_until = lease_end, expires = greatest(expires, lease_end)
            WHERE key = wanted AND claimant = f[4];
        ELSIF f[2] = 'end' THEN
            UPDATE holdfast.cache_entries SET claimant = NULL, outcome = coalesce(f[5], outcome),
                outcome_at = CASE WHEN f[5] IS NULL THEN outcome_at ELSE now() END,
                expires = greatest(now() + interval '5 seconds', CASE WHEN value <> '' THEN expires END)
            WHERE key = wanted AND claimant = f[4] RETURNING * INTO item;
            IF item.is_awaited THEN PERFORM holdfast.cache_wake_v3(wanted); END IF;
        ELSIF f[2] = 'await' AND item.is_awaited IS NULL THEN
            UPDATE holdfast.cache_entries SET is_awaited = true WHERE key = wanted AND claimant IS NOT NULL RETURNING * INTO item;
        END IF;

        reply := E'\t\t\t';
        IF item.claimant = f[4] THEN
            reply := concat(E'=\t', item.claim_token, E'\t\t');
        ELSIF item.claimant IS NOT NULL AND item.claimed_until > now() THEN
            reply := concat_ws(E'\t', item.claimant, item.claim_token, ceil(date_part('epoch', item.claimed_until - now()) * 1000), '');
        END IF;
        IF f[2] = 'read' AND item.value <> '' THEN
            reply := reply || concat_ws(E'\t', item.name, item.revision, encode(item.value, 'hex'),
                holdfast.cache_generations_v3(split_part(wanted, '.', 1) || '.', item.tags));
            bytes := bytes + octet_length(reply);
        ELSIF f[2] = 'claim' THEN
            reply := concat(reply, '0', encode(substr(item.value, 5, 8), 'hex'));
        ELSIF f[2] = 'outcome' AND item.outcome_at + (lease_end - now()) >= now() THEN
            reply := reply || item.outcome;
        END IF;
        replies[line_number] := reply;
    END LOOP;

    FOREACH reply IN ARRAY replies LOOP
        -- Rows stay locked until the reply is sent, so after a write it must not wait for a slow client.
        IF bytes > 65536 THEN
            IF pg_current_xact_id_if_assigned() IS NOT NULL AND split_part(reply, E'\t', 5) <> '' THEN
                reply := array_to_string((string_to_array(reply, E'\t'))[1:3], E'\t') || E'\t?';
            END IF;
        END IF;
        RETURN NEXT reply;
    END LOOP;
END $$;
