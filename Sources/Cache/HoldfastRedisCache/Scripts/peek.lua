-- SPDX-License-Identifier: Apache-2.0
-- Reads an entry that may have ended, which only the server can tell, and reserves its key for a load.
--
-- KEYS: the entry. ARGV: the last byte to read; how long the key must keep its version, in ms, or 0; the minimum
-- of the namespace, or 0.
--
-- Returns the value of the key, or a tombstone if the entry has ended. A reserved key without a value gets a
-- placeholder. If the server accepts no writes, the read still succeeds, and the write of the load fails.
local ttl, minimum = tonumber(ARGV[2]), tonumber(ARGV[3])
if entry.version > 0 and entry.version < minimum then
  -- The server may have lost a removal of this record, so writes need a version that they can be based on.
  local replacement = tombstone(math.max(now, minimum))
  local is_stored = pcall(store, KEYS[1], replacement, math.max(ttl, entry.remaining, 60000))
  return is_stored and replacement or tombstone(entry.version)
end
if ttl > 0 and (entry.kind == 'N' or entry.kind == 'P') then
  local version = entry.kind == 'P' and entry.text or digits(math.max(now, minimum))
  ttl = math.max(ttl, redis.call('PTTL', KEYS[1]))
  local placeholder = sealed('HFC2P ' .. version .. ' ' .. ZERO .. ' ' .. digits(now + ttl * 1000))
  redis.pcall('SET', KEYS[1], placeholder, 'PX', ttl)
  return placeholder
end
if entry.kind == 'N' or entry.kind == 'F' then return '' end
if ttl > 0 and redis.call('PTTL', KEYS[1]) < ttl and redis.pcall('PEXPIRE', KEYS[1], ttl) ~= 1 then
  -- For a user without the right to PEXPIRE.
  redis.pcall('SET', KEYS[1], redis.call('GETRANGE', KEYS[1], 0, -1), 'PX', ttl)
end
return entry.kind == 'T' and tombstone(entry.version) or redis.call('GETRANGE', KEYS[1], 0, ARGV[1])
