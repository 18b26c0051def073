-- SPDX-License-Identifier: Apache-2.0
-- Writes an entry.
--
-- KEYS: the entry, and the claim of a load, which ends with the write.
-- ARGV: 'always' or the expected version (16 digits), the token (20 digits), the time to live in ms,
-- the payload, and what it is: a 'fresh' or an 'expired' entry of a cache, or 'other' bytes; the id of the write (16
-- digits) or 0; the minimum of the namespace; how long the write counts as a removal, in ms; the start of the first
-- window, if an unconditional write with an id must not be applied twice, or 0; 1 to leave a tenth of the memory to
-- locks, or 0; the window.
--
-- Returns 1, the new version, the bytes that entries may still take (-1 if unknown or unlimited) and whether a process
-- waits for the claim, or 0 and the version, token and base of the entry if the condition is not met.
-- An entry that ends before the tombstone it replaces leaves the tombstone for the remaining time. A writer with a higher token
-- may replace an entry with the same or an older base version, because the writer of that entry had lost the lock.
local entry, failure = read_entry(KEYS[1])
if failure then return failure end
local base, content, id, minimum = ARGV[1], ARGV[5], ARGV[6], tonumber(ARGV[7])
local refusal = { 0, entry.version, entry.token, entry.base == '' and '0' or entry.base }
local is_empty = entry.kind == 'N' or entry.kind == 'P'
local first_window = tonumber(ARGV[9])
if first_window > 0 and not is_empty and entry.version >= first_window then return refusal end
if base ~= 'always' and is_empty then
  -- What the writer has read is gone. The server may have evicted a tombstone or a newer entry.
  if content ~= 'other' and tonumber(base) ~= 0 and base ~= entry.text then
    -- This changes nothing, and reports a server that could not store the placeholder.
    if entry.kind == 'N' then redis.call('SET', KEYS[1], '', 'XX') end
    return { 0, 0, '0', '0' }
  end
elseif base ~= 'always' then
  local have_tokens = entry.token ~= ZERO and ARGV[2] ~= ZERO
  if have_tokens and entry.token > ARGV[2] then return refusal end
  if entry.text ~= base then
    local is_outdated = have_tokens and entry.token < ARGV[2] and entry.base <= base
    if not is_outdated then return refusal end
    base = entry.base
  end
end
local ttl = tonumber(ARGV[3])
entry.remaining = math.max(entry.remaining, tonumber(ARGV[8]))
local version = math.max(entry.version + 1, now, minimum)
-- The version is odd if the tombstone may be needed again, when an entry with a shorter TTL replaces this one.
if entry.remaining <= ttl and (version % 2 == 1) ~= (entry.remaining > 0) then version = version + 1 end
if base == 'always' then base = digits(version) end
if id ~= '0' then base = id end
local head = ' ' .. digits(version) .. ' ' .. ARGV[2] .. ' ' .. base
if entry.remaining > ttl then
  head, ttl = sealed('HFC2G' .. head .. ' ' .. digits(now + ttl * 1000)), entry.remaining
else
  head = sealed('HFC2V' .. head)
end
local value = head .. ARGV[4]

-- Returns the bytes up to nine tenths of the memory of a server that evicts nothing; nil for any other server.
local function read_room()
  local info = redis.pcall('INFO', 'memory')
  if type(info) ~= 'string' or not string.find(info, '\nmaxmemory_policy:noeviction\r', 1, true) then return nil end
  local function number(name) return tonumber(string.match(info, '\n' .. name .. ':(%d+)') or '0') end
  if number('maxmemory') == 0 then return nil end
  return math.floor(number('maxmemory') * 0.9) - number('used_memory') + number('mem_not_counted_for_evict') - #value
end

local room = ARGV[10] == '1' and read_room() or nil
local is_crowded = room and room < 0
local reply = { err = 'OOM caches leave a tenth of maxmemory to locks' }
if not is_crowded then reply = redis.pcall('SET', KEYS[1], value, 'PX', ttl) end
if not reply.err then
  if not KEYS[2] then return { 1, version, room or -1, false } end
  local token, mark = read_claim(KEYS[2])
  if tonumber(token) == tonumber(ARGV[2]) then delete_claim(KEYS[2]) end
  return { 1, version, room or -1, mark == '!' }
end
-- A server without free memory must not keep the value that the writer has declared outdated.
if is_full(reply) and entry.kind ~= 'N' then
  if content == 'expired' then
    store(KEYS[1], value, ttl)
    return { 1, version }
  elseif content == 'fresh' and ARGV[1] == 'always' then
    store(KEYS[1], tombstone(version), math.max(TOMBSTONE_TTL, entry.remaining))
    return reply
  end
end
if is_crowded then
  -- The placeholders of further misses would take the rest.
  if entry.kind == 'P' then redis.pcall('DEL', KEYS[1]) end
  return reply
end
-- Raises the error.
redis.call('SET', KEYS[1], value, 'PX', ttl)
return { 1, version }
