-- SPDX-License-Identifier: Apache-2.0
-- Returns the generations of tags. For a tag without a key, this is the highest generation that the server may have
-- lost.
--
-- KEYS: the generations of the namespace, the index of its tags, and for each tag its generation and its group. ARGV: 1
-- if the caller has read the generations of the namespace before, otherwise 0; then the script changes nothing.
local has_read = ARGV[1] == '1'
local lowest = has_read and not generations.exists and generations.current or index.minimum
local found = {}
for at = 3, #KEYS, 2 do
  local generation = read(KEYS[at])
  if generation == '' then
    local others, list = read_group(KEYS[at + 1])
    local _, last = string.find(list, name_of(KEYS[at]), 1, true)
    local listed = last and (tonumber(string.sub(list, last + 1, last + 16)) or generations.current) or 0
    if not last and #list > LISTED * LENGTH / 2 then
      -- The group may have dropped the tag at a time when the server evicted nothing, so that its key was enough.
      local oldest = tonumber(string.sub(list, LENGTH - 15, LENGTH)) or generations.current
      if oldest > lowest and may_evict() then listed = oldest - 1 end
    end
    generation = digits(math.max(lowest, others, listed))
  end
  found[#found + 1] = string.sub(generation, 1, 17)
end
if has_read and is_changed and not generations.is_damaged then pcall(save, 0) end
return found
