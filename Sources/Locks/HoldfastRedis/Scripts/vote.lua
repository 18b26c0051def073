-- SPDX-License-Identifier: Apache-2.0
-- Goes before acquire.lua on a server of a majority. If the server was emptied lately, the reply for a granted lock
-- is { token, milliseconds since then }.
local run_for_each_lock = for_each_lock

local function for_each_lock(run)
  local emptied = read_time_since_emptied()
  if not emptied then return run_for_each_lock(run) end
  return run_for_each_lock(function(...)
    local reply = run(...)
    return type(reply) == 'number' and reply > 0 and { reply, emptied } or reply
  end)
end
