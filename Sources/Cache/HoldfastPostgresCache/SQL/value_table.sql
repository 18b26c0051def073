-- SPDX-License-Identifier: Apache-2.0
-- Sessions, responses to idempotency keys and other values that cannot be loaded again. A removed one has no payload.
CREATE TABLE holdfast.value_records (
    namespace bytea,
    key bytea,
    version bigint NOT NULL,
    written timestamptz NOT NULL,
    expires timestamptz NOT NULL,
    payload bytea,
    PRIMARY KEY (namespace, key)
) WITH (vacuum_truncate = off);
CREATE INDEX ON holdfast.value_records (expires);
-- The entries of caches have copies of these values, so the same roles use both tables.
FOR part_user, part_rights IN
    SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, privilege_type
    FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
    WHERE relnamespace = part_schema AND relname = 'cache_entries' AND privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
LOOP
    EXECUTE format('GRANT %s ON holdfast.value_records TO %s', part_rights, part_user);
END LOOP;
