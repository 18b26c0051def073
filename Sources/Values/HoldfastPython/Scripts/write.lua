-- SPDX-License-Identifier: Apache-2.0
-- Writes an entry.
--
-- KEYS: the value, the note, the generations. ARGV: 'always' or the expected version (20 digits), the token (20 digits),
-- the TTL in ms, the invalidation generation (20 digits), the head of the envelope, what to store, the value,
-- the id of the write (20 digits, all 0 for none), how long the write counts as a removal in ms, the start of the first
-- window if an unconditional write must not be applied twice or else 0, the window.
-- What to store is 'none', 'value', or 'dated' for a value after the metadata of dogpile.cache, which contain the time.
--
-- Returns { 1, new version }, or 0 and the version, token and base of the entry if the condition is not met, or if
-- something was invalidated after the value was loaded: the partner does not know generations and would read it. Without
-- a head and a value, the write is a removal that has to be remembered for its TTL.
local entry = read_entry()
local condition, token, ttl, head = ARGV[1], ARGV[2], tonumber(ARGV[3]), ARGV[5]
local has_value, base = ARGV[6] ~= 'none', condition
local is_refused = ARGV[10] ~= '0' and entry.version >= tonumber(ARGV[10])
if condition ~= 'always' and entry.version > 0 then
  local have_tokens = entry.token ~= ZERO and token ~= ZERO
  if have_tokens and entry.token > token then
    is_refused = true
  elseif digits(entry.version) ~= condition then
    -- The writer of this entry had lost the lock.
    is_refused = not (have_tokens and entry.token < token and entry.base <= condition)
    base = entry.base
  end
end
local current = redis.call('HGET', KEYS[3], 'current')
if has_value and ARGV[4] < (current or ZERO) then is_refused = true end
-- The note or the generations that the writer has read are gone. The server may have evicted a removal or an invalidation.
local is_lost = (condition ~= 'always' and condition ~= ZERO and entry.version == 0) or (ARGV[4] ~= ZERO and not current)
if is_lost and head ~= '' and tonumber(ARGV[4]) < 2 ^ 53 then
  -- This reports a server that could not store the note.
  redis.call('SET', KEYS[2], '', 'XX')
  is_refused, entry.is_changed = true, true
end
if is_refused then
  if entry.is_changed then save(entry) end
  return { 0, entry.version, entry.token, entry.base }
end
entry.version = math.max(entry.version + 1, now)
entry.base = ARGV[8] ~= ZERO and ARGV[8] or condition == 'always' and digits(entry.version) or base
entry.token, entry.head, entry.ends, entry.digest = token, head, now + ttl * 1000, NO_VALUE
if ARGV[9] ~= '0' then entry.removed = math.max(entry.removed, now + tonumber(ARGV[9]) * 1000) end
if has_value then
  local value = ARGV[7]
  if ARGV[6] == 'dated' then value = string.format('{"ct": %.6f, "v": 2}|', now / 1000000) .. value end
  local reply = redis.pcall('SET', KEYS[1], value, 'PX', ttl)
  if reply.err then
    -- A server without free memory must not keep the value that the writer has declared outdated.
    if condition == 'always' then redis.pcall('DEL', KEYS[1]) end
    return reply
  end
  entry.digest = digest_of_value(#value, entry.ends)
else
  redis.call('DEL', KEYS[1])
  if head == '' then entry.removed, entry.ends = math.max(entry.removed, entry.ends), 0 end
end
save(entry)
return { 1, entry.version }
