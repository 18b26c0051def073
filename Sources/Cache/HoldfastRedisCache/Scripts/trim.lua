-- SPDX-License-Identifier: Apache-2.0
-- Forgets the generations of tags up to a limit, which becomes the lowest generation of all tags.
--
-- KEYS: the generations of the namespace, the index of its tags, the invalidated tags, and for each tag its generation
-- and its group. ARGV: the limit, and the tags.
--
-- Returns 1, or 0 if the generations are damaged and have to be written by an invalidation first.
if generations.is_damaged then return 0 end
local limit = tonumber(ARGV[1])
-- First, because a script that fails is not undone.
index.minimum = math.max(index.minimum, math.min(limit, generations.current))
local slots = read_slots()
save(0, slots)

local function is_covered(text) return (tonumber(text) or math.huge) <= index.minimum end

for number = 2, #ARGV do
  local key, group = KEYS[2 * number], KEYS[2 * number + 1]
  local generation = read(key)
  if is_covered(generation) then redis.call('DEL', key) end
  if is_covered(string.sub(slots, slot_of(group) + 1, slot_of(group) + 16)) then redis.call('DEL', group) end
  redis.call('ZREM', KEYS[3], ARGV[number])
  -- The tag was invalidated again.
  if (tonumber(generation) or 0) > limit then redis.call('ZADD', KEYS[3], generation, ARGV[number]) end
end
redis.call('PEXPIRE', KEYS[3], GENERATION_TTL)
return 1
