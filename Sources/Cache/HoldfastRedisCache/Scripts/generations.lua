-- SPDX-License-Identifier: Apache-2.0
-- Reads the generations of a namespace at the first key and the index of its tags at the second, and replaces what the
-- server has lost by generations that are at least as high. GenerationRecord describes the formats.
local NUMBER = '(' .. string.rep('%d', 16) .. ')'
local HEAD = 40
-- The most tags that a group lists, and the bytes of each. A full group drops its older half.
local LISTED, LENGTH = 128, 24

-- Returns the value of a key or a range of it: '' if there is none, and 'foreign' for a value of another type.
local function read(key, first, last)
  local command = first and { 'GETRANGE', key, first, last } or { 'GET', key }
  local reply = redis.pcall(unpack(command))
  if is_foreign(reply) or (reply == '' and not first) then return 'foreign' end
  if type(reply) == 'table' then return redis.call(unpack(command)) end
  return reply or ''
end

local function reports(section, line)
  local info = redis.pcall('INFO', section)
  return type(info) == 'string' and string.find(info, '\n' .. line .. '\r', 1, true) ~= nil
end

-- A server that does not answer counts as one that evicts keys.
local function has_evicted() return not reports('stats', 'evicted_keys:0') end
local evicts
local function may_evict()
  if evicts == nil then evicts = not reports('memory', 'maxmemory_policy:noeviction') or has_evicted() end
  return evicts
end

local function parse(text)
  local generations = { current = 0, all = 0, minimum = 0, prefixes = {}, exists = text ~= '', is_damaged = text ~= '' }
  local current, all = string.match(text, '^HFC1M ' .. NUMBER .. ' ' .. NUMBER .. '\n')
  if not current or tonumber(current) >= HIGHEST_VERSION then return generations end
  generations.current, generations.all = tonumber(current), tonumber(all)
  generations.is_damaged = generations.all > generations.current
  local at = HEAD + 1
  while at <= #text and not generations.is_damaged do
    local generation, ends, length = string.match(text, '^' .. NUMBER .. ' ' .. NUMBER .. ' (%d%d%d%d) ', at)
    local next = at + 40 + tonumber(length or '0')
    local prefix = string.sub(text, at + 39, next - 2)
    local is_whole = generation and string.sub(text, next - 1, next - 1) == '\n'
    if not is_whole or tonumber(generation) > generations.current then
      generations.is_damaged = true
    elseif prefix == EPOCH then
      generations.epoch = tonumber(generation)
    elseif prefix == MINIMUM then
      generations.minimum = tonumber(generation)
    elseif tonumber(ends) > now then
      local prefixes = generations.prefixes
      prefixes[#prefixes + 1] = { generation = tonumber(generation), ends = tonumber(ends), text = prefix }
    end
    at = next
  end
  return generations
end

local generations = parse(read(KEYS[1]))
local index_text = read(KEYS[2], 0, HEAD + 256 * 16 - 1)
local minimum, indexed = string.match(index_text, '^HFC1G ' .. NUMBER .. ' ' .. NUMBER .. '\n')
local index = { exists = minimum ~= nil, minimum = tonumber(minimum or '0'), current = tonumber(indexed or '0') }
local is_changed = not generations.epoch or not index.exists or generations.current > index.current

if generations.is_damaged or (not generations.epoch and generations.all == 0 and (index.exists or has_evicted())) then
  -- Any invalidation may be lost.
  generations.current = math.max(generations.current + 1, math.min(index.current, now + FURTHEST_AHEAD) + 1, now)
  generations.all, generations.epoch, generations.prefixes = generations.current, generations.current, {}
  generations.minimum = math.min(generations.minimum, generations.current)
  index.minimum = generations.current
elseif not generations.exists then
  generations.current, generations.epoch = now, now
elseif generations.epoch and not index.exists then
  index.minimum = generations.current
elseif generations.current > index.current and may_evict() then
  -- A program that keeps no index has invalidated something, perhaps a tag.
  index.minimum = generations.current
end
generations.epoch = generations.epoch or 0

local function encoded()
  local lines = { 'HFC1M ' .. digits(generations.current) .. ' ' .. digits(generations.all) .. '\n' }
  local function add(generation, ends, text)
    lines[#lines + 1] = digits(generation) .. ' ' .. digits(ends) .. string.format(' %04d ', #text) .. text .. '\n'
  end
  add(generations.epoch, now + GENERATION_TTL * 1000, EPOCH)
  if generations.minimum > 0 then add(generations.minimum, now + GENERATION_TTL * 1000, MINIMUM) end
  for _, prefix in ipairs(generations.prefixes) do add(prefix.generation, prefix.ends, prefix.text) end
  return table.concat(lines)
end

local function read_slots() return index.exists and string.sub(index_text, HEAD + 1) or '' end

-- Writes the generations and the index, for at least a time in ms.
local function save(ttl, slots)
  ttl = math.max(ttl, GENERATION_TTL, redis.call('PTTL', KEYS[1]))
  slots = slots or read_slots()
  store(KEYS[1], encoded(), ttl)
  store(KEYS[2], 'HFC1G ' .. digits(index.minimum) .. ' ' .. digits(generations.current) .. '\n' .. slots, ttl)
end

-- Returns the offset of the slot of a group of tags, after the head of the index.
local function slot_of(group) return 16 * tonumber(string.sub(group, -2), 16) end

-- Returns the digest that identifies a tag in its group.
local function name_of(tag) return '#' .. string.sub(redis.sha1hex(tag), 1, 7) end

-- Returns the generation of the tags that a group does not list, and its list. Pass its slot if that is not saved yet.
local function read_group(key, unsaved)
  local at = HEAD + slot_of(key)
  local slot = unsaved or index.exists and string.sub(index_text, at + 1, at + 16) or ''
  local highest = slot == '' and 0 or tonumber(string.match(slot, '^' .. NUMBER .. '$') or generations.current)
  if highest == 0 then return 0, '' end
  local group = read(key)
  local others = string.match(group, '^' .. NUMBER)
  -- The list ends with its highest generation, unless the group is lost or damaged.
  if not others or string.sub(group, -16) ~= slot then return highest, '' end
  return tonumber(others), string.sub(group, 17)
end
