-- SPDX-License-Identifier: Apache-2.0
-- Finds the locks that an owner waits for, and those that their holders and waiters wait for, to detect deadlocks.
--
-- Records that the owner waits for the lock, and follows the records of other owners. Outdated records are removed. The
-- script reads keys that are not in KEYS, which works only if one server has all keys.
--
-- KEYS: lock, record of the lock that the owner waits for. ARGV: short id of the owner; prefix of the locks; maximum
-- number of locks to describe; maximum number of holders and waiters to read.
--
-- Returns { name, description as in status.lua, … }.
local first, prefix, most, budget = ARGV[1], ARGV[2], ARGV[3] + 0, ARGV[4] + 0
local lock = open_lock(KEYS, 0)
-- Names of locks contain no braces, so these keys cannot collide with locks.
call('SADD', 'hf:o:{' .. first .. '}', lock.key)
call('PEXPIRE', 'hf:o:{' .. first .. '}', WAIT_MEMORY)
local answers, seen, owners, next = {}, {}, { [first] = true }, { first }
while #next > 0 and budget > 0 do
  local owner = table.remove(next)
  local index = 'hf:o:{' .. owner .. '}'
  for _, key in ipairs(call('SMEMBERS', index)) do
    if not seen[key] and string.sub(key, 1, #prefix) == prefix and budget > 0 and #answers < 2 * most then
      lock.set_keys(key)
      local status = describe(lock, budget)
      local others, is_waiting = {}, false
      for i = 2, #status[2], 7 do others[#others + 1] = string.match(status[2][i], '^[^\t]*') end
      for i = 3, #status[3], 7 do
        local other = string.match(status[3][i], '^[^\t]*')
        others[#others + 1] = other
        if other == owner then is_waiting = true end
      end
      budget = budget - #others - 1
      -- Beyond the limit, the script does not read all waiters, and relies on the records.
      if is_waiting or budget <= 0 then
        seen[key] = true
        answers[#answers + 1] = key
        answers[#answers + 1] = status
        for _, other in ipairs(others) do
          if other ~= '' and not owners[other] then
            owners[other] = true
            next[#next + 1] = other
          end
        end
      else
        call('SREM', index, key)
      end
    end
  end
end
return answers
