-- SPDX-License-Identifier: Apache-2.0
-- Runs a script for one lock, or for each of several locks in one command.
--
-- Each lock gets the same reply as for a separate command, including errors. The fixed cost of a call, such as finding
-- the script and reading the clock, is paid once. This is not used on a cluster, where locks are in different slots.
--   run  receives the names of the lock and its record, on a cluster a third one, and the arguments
local function for_each_lock(run)
  if #KEYS < 4 then return run(KEYS[1], KEYS[2], KEYS[3], unpack(ARGV)) end
  local answers, count = {}, #KEYS / 2
  local size = #ARGV / count
  for i = 1, count do
    local ok, answer = pcall(run, KEYS[2 * i - 1], KEYS[2 * i], nil, unpack(ARGV, (i - 1) * size + 1, i * size))
    -- Before Redis 7, an error is a string that starts with the position in the script.
    if not ok and type(answer) ~= 'table' then
      answer = { err = 'ERR Error running script (one of several): ' .. tostring(answer) }
    end
    answers[i] = answer
  end
  return answers
end
