-- Returns the value of a key up to a byte, or a tombstone if its entry has ended, and lets the key keep its version for
-- some ms. A key without a value gets a placeholder then. If the server accepts no writes, this still succeeds, and the
-- write of the load fails.
local function reserve(key, entry, last_byte, ttl, minimum)
  if entry.version > 0 and entry.version < minimum then
    -- The server may have lost a removal of this record, so writes need a version that they can be based on.
    local replacement = tombstone(math.max(now, minimum))
    local is_stored = pcall(store, key, replacement, math.max(ttl, entry.remaining, 60000))
    return is_stored and replacement or tombstone(entry.version)
  end
  if ttl > 0 and (entry.kind == 'N' or entry.kind == 'P') then
    local version = entry.kind == 'P' and entry.text or digits(math.max(now, minimum))
    if entry.kind == 'P' then ttl = math.max(ttl, redis.call('PTTL', key)) end
    local placeholder = sealed('HFC2P ' .. version .. ' ' .. ZERO .. ' ' .. digits(now + ttl * 1000))
    redis.pcall('SET', key, placeholder, 'PX', ttl)
    return placeholder
  end
  if entry.kind == 'N' or entry.kind == 'F' then return '' end
  if ttl > 0 and redis.call('PTTL', key) < ttl and redis.pcall('PEXPIRE', key, ttl) ~= 1 then
    -- For a user without the right to PEXPIRE.
    redis.pcall('SET', key, redis.call('GETRANGE', key, 0, -1), 'PX', ttl)
  end
  return entry.kind == 'T' and tombstone(entry.version) or redis.call('GETRANGE', key, 0, last_byte)
end
