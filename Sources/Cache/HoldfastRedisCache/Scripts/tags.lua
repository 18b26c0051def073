-- SPDX-License-Identifier: Apache-2.0
-- Returns the marks of tags. For a tag without a key, this is the highest mark that the server may have lost.
--
-- KEYS: the marks of the namespace, the index of its tags, and for each tag its mark and its group. ARGV: 1 if the
-- caller has read the marks of the namespace before, otherwise 0; then the script changes nothing.
local has_read = ARGV[1] == '1'
local lowest = has_read and not marks.exists and marks.current or index.floor
local found = {}
for at = 3, #KEYS, 2 do
  local mark = read(KEYS[at])
  if mark == '' then
    local others, list = read_group(KEYS[at + 1])
    local _, last = string.find(list, name_of(KEYS[at]), 1, true)
    local listed = last and (tonumber(string.sub(list, last + 1, last + 16)) or marks.current) or 0
    mark = digits(math.max(lowest, others, listed))
  end
  found[#found + 1] = string.sub(mark, 1, 17)
end
if has_read and is_changed and not marks.is_damaged then pcall(save, 0) end
return found
