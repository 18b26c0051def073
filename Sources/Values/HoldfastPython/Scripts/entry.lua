-- SPDX-License-Identifier: Apache-2.0
-- Reads an entry: the plain value of the partner at the first key, and the note of Holdfast about it at the second.
--
-- The note has five numbers of 20 digits: the version; the fencing token; the base, the version that the writer
-- expected to replace, or the id of its write; when the value ends, 0 for never; and until when a removal rejects older
-- values. Times are in µs. The digest of the value follows, with 40 digits, and the envelope without the value, which
-- is empty for a value of the partner.
local NO_VALUE = string.rep('-', 40)
-- How much the noted end of a value may differ from that of Redis, which counts in ms.
local TOLERANCE = 5000
-- The longest value of which all bytes are hashed.
local LONGEST_HASHED = 512

-- Returns the digest of the value at the first key. Hashing a long value would occupy the server, so its length, its
-- start, its last bytes and its end identify it, because every command that writes a value anew changes its end.
local function digest_of_value(size, ends)
  if size <= LONGEST_HASHED or ends == 0 then return redis.sha1hex(redis.call('GET', KEYS[1])) end
  local half = LONGEST_HASHED / 2
  local first, last = redis.call('GETRANGE', KEYS[1], 0, half - 1), redis.call('GETRANGE', KEYS[1], -half, -1)
  return redis.sha1hex(size .. ':' .. first .. last)
end

-- Compares the value with the note. A value that the note does not know was written by the partner and gets a new
-- version. A value that is missing before its end was removed by the partner, which counts as a removal by Holdfast.
local function read_entry()
  local note = redis.pcall('GET', KEYS[2])
  local entry = { version = 0, token = ZERO, base = ZERO, ends = 0, removed = 0, digest = NO_VALUE, head = '' }
  -- Anything else is damaged or of another program, and is replaced.
  if type(note) == 'string' and #note >= 140 and string.find(note, '^' .. string.rep('%d', 100)) then
    entry.version, entry.token = tonumber(string.sub(note, 1, 20)), string.sub(note, 21, 40)
    entry.base = string.sub(note, 41, 60)
    entry.ends, entry.removed = tonumber(string.sub(note, 61, 80)), tonumber(string.sub(note, 81, 100))
    entry.digest, entry.head = string.sub(note, 101, 140), string.sub(note, 141)
  end
  local size = redis.pcall('STRLEN', KEYS[1])
  if type(size) == 'table' or size > MAXIMUM_VALUE then
    -- No value of a cache. Each look gives it another version, so that no conditional write replaces it.
    entry.version, entry.token, entry.head = math.max(entry.version + 1, now), ZERO, ''
    return entry
  end
  local ttl = redis.call('PTTL', KEYS[1])
  if ttl ~= -2 then
    entry.size, entry.ttl = size, ttl
    local ends = ttl < 0 and 0 or now + ttl * 1000
    local digest = digest_of_value(size, ends)
    local is_moved = math.abs(ends - entry.ends) > TOLERANCE
    -- The partner's `touch` moves the end of a value, which keeps its tags.
    local looks_same = digest == entry.digest or (is_moved and digest_of_value(size, entry.ends) == entry.digest)
    if not looks_same then entry.head = '' end
    if not looks_same or (is_moved and size > LONGEST_HASHED) then
      entry.version = math.max(entry.version + 1, now)
      entry.token, entry.base = ZERO, digits(entry.version)
    end
    if not looks_same or is_moved then entry.ends, entry.digest, entry.is_changed = ends, digest, true end
  elseif entry.digest ~= NO_VALUE then
    if entry.ends == 0 or now < entry.ends - TOLERANCE then
      entry.version = math.max(entry.version + 1, now)
      entry.removed = math.max(entry.removed, now + TOMBSTONE_TTL * 1000)
    end
    entry.token, entry.base, entry.ends = ZERO, digits(entry.version), 0
    entry.digest, entry.head, entry.is_changed = NO_VALUE, '', true
  elseif entry.head ~= '' and entry.ends <= now then
    entry.token, entry.head, entry.is_changed = ZERO, '', true
  end
  if not entry.size and entry.head == '' and entry.removed <= now then entry.version = 0 end
  return entry
end

-- Writes the note for as long as the value lives or a removal has to be remembered.
local function save(entry)
  if entry.version == 0 then return redis.call('DEL', KEYS[2]) end
  local ends = math.max(entry.ends, entry.removed)
  if entry.digest ~= NO_VALUE and entry.ends == 0 then ends = math.max(ends, now + TOMBSTONE_TTL * 1000) end
  local note = digits(entry.version) .. entry.token .. entry.base .. digits(entry.ends) .. digits(entry.removed)
  redis.call('SET', KEYS[2], note .. entry.digest .. entry.head, 'PX', math.max(1, math.ceil((ends - now) / 1000)))
end
