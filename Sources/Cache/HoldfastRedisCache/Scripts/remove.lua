-- SPDX-License-Identifier: Apache-2.0
-- Replaces the value of a key by a tombstone.
--
-- KEYS: the entry. ARGV: how long to keep the tombstone, in ms; the window. A tombstone that is already there is never
-- shortened.
--
-- Returns the version of the tombstone. A server without free memory gets no additional key: a load whose key is
-- missing is not stored anyway.
local entry, failure = read_entry(KEYS[1])
if failure then return failure end
local version, ttl = math.max(entry.version + 1, now), math.max(tonumber(ARGV[1]), entry.remaining)
local reply = redis.pcall('SET', KEYS[1], tombstone(version), 'PX', ttl)
if reply.err and not (is_full(reply) and entry.kind == 'N') then store(KEYS[1], tombstone(version), ttl) end
return version
