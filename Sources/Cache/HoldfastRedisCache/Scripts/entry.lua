-- SPDX-License-Identifier: Apache-2.0
-- Reads the head of an entry. CacheRecord describes the format.
local function checksum(text) return string.sub(redis.sha1hex(text), 1, 8) end

local function sealed(text) return text .. ' ' .. checksum(text) .. '\n' end

-- Returns kind, version, token, base version of an entry, and for how long its tombstone or the one that it
-- replaced must still reject older values, in ms; or an error as the second value.
-- The kind is N for no entry, F for a damaged value or one of another program, otherwise the letter of the head: V, T,
-- P or G. A G entry that has ended is returned as T.
local function read_entry(key)
  local head = redis.pcall('GETRANGE', key, 0, LONGEST_HEAD - 1)
  local entry = { kind = 'F', version = 0, text = '0000000000000000', token = ZERO, base = '', remaining = 0 }
  if is_foreign(head) then return entry end
  if type(head) == 'table' then return nil, head end
  if head == '' then
    entry.kind = 'N'
    return entry
  end
  local ends
  local text, kind, version, token, base, check = string.match(head,
    '^(HFC2([VTP]) (%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d) (%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d) (%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d)) (%x+)\n')
  if not text then
    text, version, token, base, ends, check = string.match(head,
      '^(HFC2G (%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d) (%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d) (%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d) (%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d)) (%x+)\n')
    kind = 'G'
  end
  if not text or checksum(text) ~= check then return entry end
  if tonumber(version) > math.min(HIGHEST_VERSION, now + FURTHEST_AHEAD) then return entry end
  if kind == 'T' or kind == 'G' then
    entry.remaining = redis.call('PTTL', key)
  elseif kind == 'V' and tonumber(version) % 2 == 1 then
    -- An entry with an odd version replaced a tombstone that ended before it.
    local left = TOMBSTONE_TTL - math.floor((now - tonumber(version)) / 1000)
    entry.remaining = math.max(0, math.min(redis.call('PTTL', key), left))
  end
  if kind == 'G' and tonumber(ends) <= now then kind, token = 'T', ZERO end
  entry.kind, entry.version, entry.text, entry.token, entry.base = kind, tonumber(version), version, token, base
  return entry
end

local function tombstone(version) return sealed('HFC2T ' .. digits(version) .. ' ' .. ZERO .. ' ' .. digits(version)) end
