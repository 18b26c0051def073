-- SPDX-License-Identifier: Apache-2.0
-- Invalidates scopes in their order, each by a new generation.
--
-- KEYS: the generations of the namespace, the index of its tags; for each tag its generation and its group; with tags,
-- the invalidated tags. ARGV: how long to keep the generations, in ms; for each scope 'tag', 'prefix' or 'all', and its
-- text; the window.
--
-- Returns the new generations. The generation of a prefix replaces those of longer prefixes that start with it. 'all'
-- replaces the generations of all prefixes. One prefix too many is shortened. If the generations are
-- damaged, all entries become invalid.
local keep = tonumber(ARGV[1])
-- The slots of the index that this call has changed, by their offsets, and those offsets.
local changed, offsets = {}, {}
-- The generation and the name of each tag.
local invalidated = {}

-- Lists a tag in its group.
local function list_tag(tag, key, generation)
  local offset = slot_of(key)
  local others, list = read_group(key, changed[offset])
  local at = string.find(list, name_of(tag), 1, true)
  if at then list = string.sub(list, 1, at - 1) .. string.sub(list, at + LENGTH) end
  if #list >= LISTED * LENGTH then
    local half = LISTED * LENGTH / 2
    if may_evict() then others = tonumber(string.sub(list, half - 15, half)) or generation end
    list = string.sub(list, half + 1)
  end
  store(key, digits(others) .. list .. name_of(tag) .. digits(generation), math.max(keep, redis.call('PTTL', key)))
  if not changed[offset] then offsets[#offsets + 1] = offset end
  changed[offset] = digits(generation)
end

local function new_slots()
  table.sort(offsets)
  local slots, parts, start = read_slots(), {}, 1
  slots = slots .. string.rep('0', (offsets[#offsets] or 0) - #slots)
  for _, offset in ipairs(offsets) do
    parts[#parts + 1] = string.sub(slots, start, offset) .. changed[offset]
    start = offset + 17
  end
  return table.concat(parts) .. string.sub(slots, start)
end

-- Returns the generation that the tag gets, which is at least the lowest one.
local function invalidate_tag(tag, key, group, lowest)
  local text = read(key)
  local known = tonumber(string.match(text, '^' .. NUMBER .. '$') or '0')
  local generation = math.max(lowest, known < HIGHEST_VERSION and known + 1 or 0)
  store(key, digits(generation), text == '' and keep or math.max(keep, redis.call('PTTL', key)))
  list_tag(key, group, generation)
  table.insert(invalidated, digits(generation))
  table.insert(invalidated, tag)
  return generation
end

-- Returns the longest beginning of a prefix that replaces another one, in whole characters.
local function widened(prefix)
  local length = 0
  for _, other in ipairs(generations.prefixes) do
    while length < #prefix and string.sub(other.text, 1, length + 1) == string.sub(prefix, 1, length + 1) do length = length + 1 end
  end
  while length > 0 and string.find(prefix, '^[\128-\191]', length + 1) do length = length - 1 end
  return string.sub(prefix, 1, length)
end

-- Returns false if the prefix cannot have a generation of its own.
local function invalidate_prefix(prefix, generation)
  if #generations.prefixes >= MAXIMUM_PREFIXES then prefix = widened(prefix) end
  local kept = {}
  for _, other in ipairs(generations.prefixes) do
    if string.sub(other.text, 1, #prefix) ~= prefix then kept[#kept + 1] = other end
  end
  if prefix == '' or prefix == EPOCH or prefix == MINIMUM then return false end
  kept[#kept + 1] = { generation = generation, ends = now + keep * 1000, text = prefix }
  generations.prefixes = kept
  return true
end

local reply, next_key = {}, 3
for at = 2, #ARGV - 2, 2 do
  local scope, text = ARGV[at], ARGV[at + 1]
  local generation = math.max(generations.current + 1, now)
  if scope == 'tag' then
    generation = invalidate_tag(text, KEYS[next_key], KEYS[next_key + 1], generation)
    next_key = next_key + 2
  elseif scope == 'prefix' and not invalidate_prefix(text, generation) then
    scope = 'all'
  end
  if scope == 'all' or generations.is_damaged then generations.all, generations.prefixes = generation, {} end
  generations.current = generation
  reply[#reply + 1] = generation
end
save(keep, new_slots())
-- For trim.lua. Without the right to these commands, the key of a tag stays until it expires.
if #invalidated > 0 and keep <= GENERATION_TTL then
  redis.pcall('ZADD', KEYS[#KEYS], unpack(invalidated))
  redis.pcall('PEXPIRE', KEYS[#KEYS], GENERATION_TTL)
end
return reply
