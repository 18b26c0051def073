-- SPDX-License-Identifier: Apache-2.0
-- Invalidates entries by a new generation.
--
-- KEYS: the generations of the namespace, the index of its tags; for a tag also its generation, its group and the
-- invalidated tags. ARGV: 'tag', 'prefix' or 'all'; how long to keep the generation, in ms; the prefix or tag; the window.
--
-- Returns the new generation. The generation of a prefix replaces those of longer prefixes that start with it. 'all'
-- replaces the generations of all prefixes, and is also used when there are too many prefixes. If the generations are
-- damaged, all entries become invalid.
local scope, keep, prefix = ARGV[1], tonumber(ARGV[2]), ARGV[3]
local LISTED, LENGTH = 128, 24

-- Lists a tag in its group, and returns the slots of the index. A full group drops its older half.
local function list_tag(tag, key, generation)
  local others, list = read_group(key)
  local at = string.find(list, name_of(tag), 1, true)
  if at then list = string.sub(list, 1, at - 1) .. string.sub(list, at + LENGTH) end
  if #list >= LISTED * LENGTH then
    local half = LISTED * LENGTH / 2
    if may_evict() then others = tonumber(string.sub(list, half - 15, half)) or generation end
    list = string.sub(list, half + 1)
  end
  store(key, digits(others) .. list .. name_of(tag) .. digits(generation), math.max(keep, redis.call('PTTL', key)))
  local slots, slot = read_slots(), slot_of(key)
  slots = slots .. string.rep('0', slot - #slots)
  return string.sub(slots, 1, slot) .. digits(generation) .. string.sub(slots, slot + 17)
end

local known = scope == 'tag' and tonumber(string.match(read(KEYS[3]), '^' .. NUMBER .. '$') or '0') or 0
local generation = math.max(generations.current + 1, known < HIGHEST_VERSION and known + 1 or 0, now)
local slots
if scope == 'tag' then
  store(KEYS[3], digits(generation), math.max(keep, redis.call('PTTL', KEYS[3])))
  slots = list_tag(KEYS[3], KEYS[4], generation)
  -- For trim.lua. Without the right to these commands, the key of the tag stays until it expires.
  if keep <= GENERATION_TTL then
    redis.pcall('ZADD', KEYS[5], digits(generation), ARGV[3])
    redis.pcall('PEXPIRE', KEYS[5], GENERATION_TTL)
  end
elseif scope == 'prefix' then
  local kept = {}
  for _, other in ipairs(generations.prefixes) do
    if string.sub(other.text, 1, #prefix) ~= prefix then kept[#kept + 1] = other end
  end
  if prefix == '' or prefix == EPOCH or prefix == MINIMUM or #kept >= MAXIMUM_PREFIXES then scope = 'all' end
  kept[#kept + 1] = { generation = generation, ends = now + keep * 1000, text = prefix }
  generations.prefixes = kept
end
if scope == 'all' or generations.is_damaged then generations.all, generations.prefixes = generation, {} end
generations.current = generation
save(keep, slots)
return generation
