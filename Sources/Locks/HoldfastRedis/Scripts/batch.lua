-- SPDX-License-Identifier: Apache-2.0
-- Runs a script for one lock, or for each of several locks in one command.
--
-- Each lock gets the same reply as for a separate command, including errors. The fixed cost of a call, such as finding
-- the script and reading the clock, is paid once. This is not used on a cluster, where locks are in different slots.

-- The lock to which the rules of lock.lua were last applied, and whether the next call is for the same one.
local lock, is_followed

-- Returns the lock of a call in its present state. Its functions are created once for all calls.
--   record  the record, if the call has read it
local function load_lock(key, record_key, third_key, minimum_token, record)
  if lock then lock.set_keys(key, record_key) else lock = open_lock({ key, record_key, third_key }) end
  lock.minimum_token, lock.is_followed = minimum_token, is_followed
  if not lock.is_unsaved then lock.load(record or call('GET', lock.record_key)) end
  return lock
end

-- Before Redis 7, an error is a string that starts with the position in the script.
local function as_error(failure)
  return type(failure) == 'table' and failure or { err = 'ERR Error running script (one of several): ' .. tostring(failure) }
end

--   run  receives the names of the lock and its record, on a cluster a third one, and the arguments
local function for_each_lock(run)
  if #KEYS < 4 then return run(KEYS[1], KEYS[2], KEYS[3], unpack(ARGV)) end
  local answers, count, first_unsaved = {}, #KEYS / 2, 1
  local size = #ARGV / count
  for i = 1, count do
    is_followed = KEYS[2 * i + 1] == KEYS[2 * i - 1]
    if not (lock and lock.is_unsaved) then first_unsaved = i end
    local ok, answer = pcall(run, KEYS[2 * i - 1], KEYS[2 * i], nil, unpack(ARGV, (i - 1) * size + 1, i * size))
    answers[i] = answer
    if not ok then answers[i] = as_error(answer) end
    -- No further call saves the changes of the earlier ones.
    if lock and lock.is_unsaved and not (ok and is_followed) then
      ok, answer = pcall(lock.save)
      lock.is_unsaved = false
      for j = first_unsaved, ok and 0 or i do answers[j] = as_error(answer) end
    end
  end
  return answers
end
